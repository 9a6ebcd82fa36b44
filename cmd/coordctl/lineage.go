package main

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/humanize"
)

// A claim is an object that coordctl holds, or wants to hold, while it runs a command.
type claim struct {
	kind   string
	name   string
	shared bool          // only for a lock
	count  int64         // permits of a semaphore or tokens of a limiter, at least 1
	id     client.HoldID // of the hold, once there is one; "" if it is not known

	// These fields are not part of a lineage.

	limit    int64         // of a semaphore; for a channel, its capacity; for a limiter, its burst
	rate     tokenRate     // of a limiter
	group    string        // for a semaphore
	codec    client.Codec  // of a channel
	value    string        // of a candidate
	minHold  time.Duration // of a lock
	keep     time.Duration // of a once
	priority int           // of a candidate
}

const (
	kindLock      = "lock"
	kindSemaphore = "semaphore"
	kindLimiter   = "limiter"
	kindElection  = "election"
	kindChannel   = "channel"
	kindWaitGroup = "waitgroup"
	kindOnce      = "once"
)

// A lineage is what the coordctl processes hold inside which this one runs, the outermost first. It is
// passed on in COORD_LINEAGE, and has two uses:
//
//   - With the ids, the cluster finds deadlocks between nested runs. Another cluster ignores ids that
//     are not its own.
//   - With the names, coordctl refuses a run that would wait for its own ancestor. Names do not say to
//     which cluster they belong. To nest runs on two clusters, unset COORD_LINEAGE in between.
//
// The text is a list of entries with spaces between them:
//
//	lock:x:NAME  lock:s:NAME  semaphore:COUNT:NAME  election:x:NAME  channel:x:NAME  once:x:NAME
//
// x is an exclusive lock, s a shared one. NAME is escaped as in the path of a URL. A comma and the id
// of the hold may follow.
type lineage []claim

func parseLineage(s string) (lineage, error) {
	var l lineage
	for entry := range strings.FieldsSeq(s) {
		c, err := parseClaim(entry)
		if err != nil {
			return nil, fmt.Errorf("entry %s: %w", humanize.Quote(entry), err)
		}
		l = append(l, c)
	}
	if len(l) > core.MaxLineage {
		return nil, fmt.Errorf("it has %d entries, more than %d", len(l), core.MaxLineage)
	}
	return l, nil
}

func parseClaim(entry string) (claim, error) {
	parts := strings.SplitN(entry, ":", 3)
	if len(parts) != 3 {
		return claim{}, errors.New("it must be kind:mode:name")
	}
	escaped, id, _ := strings.Cut(parts[2], ",")
	name, err := url.PathUnescape(escaped)
	if err != nil || name == "" {
		return claim{}, errors.New("the name is invalid")
	}
	c := claim{kind: parts[0], name: name, id: client.HoldID(id)}
	switch c.kind {
	case kindLock:
		c.shared = parts[1] == "s"
		if !c.shared && parts[1] != "x" {
			return claim{}, errors.New("the mode must be x or s")
		}
	case kindElection, kindChannel, kindOnce:
		if parts[1] != "x" {
			return claim{}, errors.New("the mode must be x")
		}
	case kindSemaphore:
		c.count, err = strconv.ParseInt(parts[1], 10, 64)
		if err != nil || c.count < 1 {
			return claim{}, errors.New("the count is invalid")
		}
	default:
		return claim{}, errors.New("unknown kind")
	}
	return c, nil
}

func (l lineage) String() string {
	entries := make([]string, len(l))
	for i, c := range l {
		mode := "x"
		switch {
		case c.kind == kindSemaphore:
			mode = strconv.FormatInt(c.count, 10)
		case c.shared:
			mode = "s"
		}
		entries[i] = c.kind + ":" + mode + ":" + url.PathEscape(c.name)
		if c.id != "" {
			entries[i] += "," + string(c.id)
		}
	}
	return strings.Join(entries, " ")
}

// with returns a copy of l with c at its end.
func (l lineage) with(c claim) lineage {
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

// conflict returns why a run that wants c would wait for its own ancestor, or "" if it would not. It
// only reports what is certain. Two shared locks can be held together, although a writer that queues
// between them would block the second.
func (l lineage) conflict(c claim) string {
	mine := int64(0)
	for _, held := range l {
		if held.kind != c.kind || held.name != c.name {
			continue
		}
		switch {
		case c.kind == kindSemaphore:
			mine += held.count
		case c.kind == kindChannel: // several elements can be held at the same time
		case c.kind == kindElection:
			return "an outer coordctl leads it"
		case !held.shared:
			return "an outer coordctl holds it"
		case !c.shared:
			return "an outer coordctl shares it, and a shared lock cannot become exclusive"
		}
	}
	if mine > 0 && c.count > c.limit-mine {
		return fmt.Sprintf("outer runs of coordctl hold %d of its %s", mine, humanize.Plural(int(c.limit), "permit"))
	}
	return ""
}
