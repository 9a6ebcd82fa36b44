package run

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

// A lineage lists the holds of the enclosing coordctl processes, outermost first. It is passed in
// COORD_LINEAGE, and has two uses:
//
//   - With the ids, the cluster finds deadlocks between nested runs. Another cluster ignores ids that
//     are not its own.
//   - With the names, coordctl refuses a run that would wait for its own ancestor. It first asks the
//     cluster whether the ancestor's hold still exists, because a daemon keeps the variable after the coordctl
//     that started it has exited.
//
// The text is a list of entries with spaces between them:
//
//	lock:x:NAME  lock:s:NAME  semaphore:COUNT:NAME  election:x:NAME  channel:x:NAME  once:x:NAME
//
// x is an exclusive lock, s a shared one. NAME is escaped as in the path of a URL. A comma and the id
// of the hold may follow.
type lineage []ancestor

// An ancestor is a hold of an enclosing coordctl process.
type ancestor struct {
	kind client.Kind
	name string
	share
	id client.HoldID // "" if it is not known
}

// A share specifies how much of an object a hold takes. The zero value means the whole object.
type share struct {
	shared bool  // the hold is a shared lock
	count  int64 // permits of a semaphore, or tokens of a limiter
	limit  int64 // the semaphore's limit; not recorded in a lineage
}

// lineageKinds returns the kinds that can appear in a lineage. Nobody can wait for a holder of the other
// kinds.
func lineageKinds() []client.Kind {
	return []client.Kind{client.KindLock, client.KindSemaphore, client.KindElection, client.KindChan, client.KindOnce}
}

func parseLineage(s string) (lineage, error) {
	var l lineage
	for entry := range strings.FieldsSeq(s) {
		c, err := parseAncestor(entry)
		if err != nil {
			return nil, fmt.Errorf("entry %s: %w", display.Quote(entry), err)
		}
		l = append(l, c)
	}
	if len(l) > core.MaxLineage {
		return nil, fmt.Errorf("found %d entries, but the limit is %d", len(l), core.MaxLineage)
	}
	return l, nil
}

func parseAncestor(entry string) (ancestor, error) {
	parts := strings.SplitN(entry, ":", 3)
	if len(parts) != 3 {
		return ancestor{}, errors.New("the format must be kind:mode:name")
	}
	escaped, id, _ := strings.Cut(parts[2], ",")
	name, err := url.PathUnescape(escaped)
	if err != nil || name == "" {
		return ancestor{}, errors.New("the name is invalid")
	}
	known := slices.IndexFunc(lineageKinds(), func(k client.Kind) bool { return k.String() == parts[0] })
	if known < 0 {
		return ancestor{}, errors.New("unknown kind")
	}
	c := ancestor{kind: lineageKinds()[known], name: name, id: client.HoldID(id)}
	switch c.kind {
	case client.KindLock:
		c.shared = parts[1] == "s"
		if !c.shared && parts[1] != "x" {
			return ancestor{}, errors.New("the mode must be x or s")
		}
	case client.KindSemaphore:
		c.count, err = strconv.ParseInt(parts[1], 10, 64)
		if err != nil || c.count < 1 {
			return ancestor{}, errors.New("the count is invalid")
		}
	default:
		if parts[1] != "x" {
			return ancestor{}, errors.New("the mode must be x")
		}
	}
	return c, nil
}

func (l lineage) String() string {
	entries := make([]string, len(l))
	for i, c := range l {
		mode := "x"
		switch {
		case c.kind == client.KindSemaphore:
			mode = strconv.FormatInt(c.count, 10)
		case c.shared:
			mode = "s"
		}
		entries[i] = c.kind.String() + ":" + mode + ":" + url.PathEscape(c.name)
		if c.id != "" {
			entries[i] += "," + string(c.id)
		}
	}
	return strings.Join(entries, " ")
}

// with returns a copy of l with c appended. It returns l unchanged if c's kind cannot appear in a lineage.
func (l lineage) with(c ancestor) lineage {
	if !slices.Contains(lineageKinds(), c.kind) {
		return l
	}
	return append(l[:len(l):len(l)], c)
}

// ids returns the known ids, the innermost first.
func (l lineage) ids() []client.HoldID {
	var ids []client.HoldID
	for _, c := range slices.Backward(l) {
		if c.id != "" {
			ids = append(ids, c.id)
		}
	}
	return ids
}

// withoutIDs returns the ancestors that have no hold ID, and therefore cannot be verified with the cluster.
func (l lineage) withoutIDs() lineage {
	return slices.DeleteFunc(slices.Clone(l), func(c ancestor) bool { return c.id != "" })
}

// checkAncestors rejects a run that would wait for its own ancestor or is nested too deeply. Before it rejects a
// run, it discards any ancestors that have been released and checks again.
func (r *runner) checkAncestors(ctx context.Context, c *client.Client) error {
	if r.checkNesting(r.ancestors, r.ancestors) == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.answerLimit(dialTimeout))
	defer cancel()
	var possible, certain lineage
	for _, a := range r.ancestors {
		switch holds, known := a.stillHolds(ctx, c); {
		case holds:
			possible, certain = append(possible, a), append(certain, a)
		case !known: // leave the decision to the cluster's deadlock detection
			possible = append(possible, a)
		}
	}
	r.ancestors = possible
	return r.checkNesting(possible, certain)
}

// checkNesting performs the checks for checkAncestors. The possible argument lists the ancestors that may still be
// held, and the certain argument lists those that are known to be held.
func (r *runner) checkNesting(possible, certain lineage) error {
	if len(possible) >= core.MaxLineage {
		return r.failure(fmt.Sprintf("too many nested coordctl commands (%d)", len(possible)), "", app.ExitCoordctl)
	}
	if reason := certain.conflict(r.claim.ancestor()); reason != "" {
		return r.failure("would wait for itself: "+reason, "", app.ExitCoordctl)
	}
	return nil
}

// stillHolds asks the cluster whether the ancestor's hold still exists. known is false if that could not be determined.
func (a ancestor) stillHolds(ctx context.Context, c *client.Client) (holds, known bool) {
	if a.id == "" {
		return true, true
	}
	d, err := c.Describe(ctx, a.kind, a.name)
	if err != nil {
		return false, errors.Is(err, client.ErrNotFound)
	}
	holds = slices.ContainsFunc(d.Holders, func(h client.Holder) bool {
		return h.Delayed == 0 && strings.HasSuffix(string(a.id), fmt.Sprintf(".%s.%d", h.Session, h.Seq))
	})
	return holds, holds || !d.MoreHolders
}

// conflict explains why a run that requests c would wait for its own ancestor. It returns "" if the run would not.
// It reports only definite conflicts. For example, it allows two shared holds on a lock, even though a writer that
// queued between them would block the second.
func (l lineage) conflict(c ancestor) string {
	mine := int64(0)
	for _, held := range l {
		if held.kind != c.kind || held.name != c.name {
			continue
		}
		switch {
		case c.kind == client.KindSemaphore:
			mine += held.count
		case c.kind == client.KindChan: // several elements can be held at the same time
		case c.kind == client.KindElection:
			return "an outer coordctl is the leader"
		case !held.shared:
			return "an outer coordctl holds it"
		case !c.shared:
			return "an outer coordctl holds it in shared mode, and a shared lock cannot be upgraded"
		}
	}
	if mine > 0 && c.count > c.limit-mine {
		return fmt.Sprintf("outer coordctl commands hold %d of its %s", mine, display.Plural(int(c.limit), "permit"))
	}
	return ""
}
