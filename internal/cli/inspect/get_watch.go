package inspect

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// watch implements "get -w".
func (g *getter) watch(ctx context.Context) error {
	req := new(coordv1.WatchRequest)
	if len(g.resources) == 1 {
		req.Kind = g.resources[0].Kind
		if !g.names.Prefix {
			req.Name = g.names.Text
		}
	}
	return g.nodes.Watch(ctx, g.action, req, g.handle)
}

// handle prints the changes in a watch message. If restarted is true, it prints the current objects
// first.
func (g *getter) handle(ctx context.Context, r *coordv1.WatchResponse, restarted bool) error {
	if n := r.GetSkipped(); n > 0 {
		if err := g.reportSkipped(n); err != nil {
			return err
		}
	}
	if restarted {
		if err := g.printPresent(ctx, r.GetPresent()); err != nil {
			return err
		}
	}
	for _, c := range r.GetChanges() {
		if err := g.printChange(c); err != nil {
			return err
		}
	}
	return nil
}

// reportSkipped tells the user that up to n changes were missed. The message omits n, which is
// meaninglessly large after a restore.
func (g *getter) reportSkipped(n uint64) error {
	fmt.Fprintf(g.Stderr, "coordctl: %s: some changes were missed; listing the current objects again\n", g.action)
	if g.Output != app.FormatJSON {
		return nil
	}
	return g.PrintJSONLine(changeJSON{Type: "skipped", Skipped: strconv.FormatUint(n, 10)})
}

// printPresent prints the current state of the watched objects. If the "only" argument is non-nil,
// printPresent prints just that object instead of fetching the list from the cluster. The watch starts
// before the list is fetched, so a concurrent change is never missed, although it might be printed
// twice.
func (g *getter) printPresent(ctx context.Context, only *coordv1.Description) error {
	t := newObjectTable(g.App, g.resources)
	printPage := func(page []*coordv1.ObjectSummary, _ uint64) error {
		if g.Output != app.FormatJSON {
			return t.addPage(page)
		}
		for _, o := range page {
			if err := g.PrintJSONLine(changeJSON{Type: "present", Kind: display.Kind(o.GetKind()), Name: o.GetName(), Object: newObjectJSON(o)}); err != nil {
				return err
			}
		}
		return nil
	}
	if g.Output != app.FormatJSON {
		t.addHeader()
	}
	var err error
	if only != nil {
		err = printPage([]*coordv1.ObjectSummary{summaryOf(only)}, 0)
	} else {
		err = g.eachPage(ctx, printPage)
	}
	if err != nil {
		return err
	}
	return t.flush()
}

// summaryOf returns the list entry for a description.
func summaryOf(d *coordv1.Description) *coordv1.ObjectSummary {
	summary := &coordv1.ObjectSummary{
		Kind: d.GetKind(), Name: d.GetName(), Holders: int64(len(d.GetHolders())),
		Waiting: d.GetWaiting(), Limit: d.GetLimit(), Held: d.GetHeld(), State: d.GetState(),
		Bucket: d.GetBucket(), Tokens: d.GetTokens(), Delayed: d.GetDelayed(), SetAside: d.GetSetAside(),
	}
	if summary.Holders > 0 {
		summary.Holder = d.GetHolders()[0]
	}
	return summary
}

func (g *getter) printChange(c *coordv1.ObjectChange) error {
	if !g.names.Matches(c.GetName()) || !slices.ContainsFunc(g.resources, func(t app.Resource) bool { return t.Kind == c.GetKind() }) {
		return nil
	}
	if g.Output == app.FormatJSON {
		return g.PrintJSONLine(newChangeJSON(c))
	}
	return g.PrintText(fmt.Sprintf("#%d %s %s: %s\n", c.GetRevision(), display.Kind(c.GetKind()), g.ShortenName(c.GetName()), changeText(g.App, c)))
}

// changeJSON is one line of the output of "get -w -o json".
type changeJSON struct {
	Type      string            `json:"type"`
	Revision  string            `json:"revision,omitempty"`
	Skipped   string            `json:"skipped,omitempty"` // upper bound on the number of missed changes
	Kind      string            `json:"kind,omitempty"`
	Name      string            `json:"name,omitempty"`
	Session   string            `json:"session_id,omitempty"`
	WhoName   string            `json:"who,omitempty"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Principal string            `json:"principal,omitempty"`
	Note      string            `json:"note,omitempty"`
	Value     string            `json:"value,omitempty"`
	Token     string            `json:"token,omitempty"`
	Shared    bool              `json:"shared,omitempty"`
	Count     int64             `json:"count,omitempty"`
	Waited    string            `json:"waited,omitempty"`
	Held      string            `json:"held,omitempty"`
	Reason    string            `json:"reason,omitempty"`
	Key       *string           `json:"key,omitempty"`        // map key
	KeyBase64 string            `json:"key_base64,omitempty"` // set if the key is not UTF-8
	Data      *app.BytesJSON    `json:"data,omitempty"`       // value of the key
	Object    *objectJSON       `json:"object,omitempty"`     // set if Type is "present"
}

func newChangeJSON(c *coordv1.ObjectChange) changeJSON {
	v := changeJSON{
		Type:      enumName(c.GetType().String(), "CHANGE_TYPE_"),
		Revision:  strconv.FormatUint(c.GetRevision(), 10),
		Kind:      display.Kind(c.GetKind()),
		Name:      c.GetName(),
		Session:   display.SessionID(c.GetSessionId()),
		WhoName:   c.GetWho().GetName(),
		Metadata:  c.GetWho().GetMetadata(),
		Principal: c.GetWho().GetPrincipal(),
		Note:      c.GetNote(),
		Value:     c.GetValue(),
		Token:     formatNonZero(c.GetToken()),
		Shared:    c.GetShared(),
		Count:     c.GetCount(),
		Waited:    formatOptional(c.GetWaited()),
		Held:      formatOptional(c.GetHeld()),
	}
	if t := c.GetType(); t == coordv1.ChangeType_CHANGE_TYPE_STORED || t == coordv1.ChangeType_CHANGE_TYPE_DELETED {
		v.Key, v.Data = new(string(c.GetKey())), new(app.NewBytesJSON(c.GetData()))
		v.KeyBase64 = app.NewBytesJSON(c.GetKey()).Base64
	}
	if c.GetEndReason() != 0 {
		v.Reason = enumName(c.GetEndReason().String(), "END_REASON_")
	}
	return v
}

// changeText describes a change.
func changeText(a *app.App, c *coordv1.ObjectChange) string {
	by := clientCell(a, c.GetSessionId(), c.GetWho(), c.GetNote())
	switch c.GetType() {
	case coordv1.ChangeType_CHANGE_TYPE_GRANTED:
		return grantText(c, by)
	case coordv1.ChangeType_CHANGE_TYPE_ENDED, coordv1.ChangeType_CHANGE_TYPE_DELAYED:
		verb, reason := display.Ending(c.GetKind(), c.GetEndReason())
		s := heldPart(c) + verb + " by " + by + " after " + display.Duration(c.GetHeld().AsDuration())
		if reason != "" {
			s += ": " + reason
		}
		return s + delayText(c)
	case coordv1.ChangeType_CHANGE_TYPE_PROCLAIMED:
		return "value set to " + display.Quote(c.GetValue()) + " by " + by
	case coordv1.ChangeType_CHANGE_TYPE_RESIZED:
		return resizeText(c)
	case coordv1.ChangeType_CHANGE_TYPE_STORED:
		return a.KeyText(c.GetKey()) + " set to " + a.ShortenText(app.NewBytesJSON(c.GetData()).String())
	case coordv1.ChangeType_CHANGE_TYPE_DELETED:
		return a.KeyText(c.GetKey()) + " deleted, was " + a.ShortenText(app.NewBytesJSON(c.GetData()).String())
	case coordv1.ChangeType_CHANGE_TYPE_CUT:
		return "cut short: a session ended before its work was done"
	case coordv1.ChangeType_CHANGE_TYPE_CLOSED:
		return "closed"
	case coordv1.ChangeType_CHANGE_TYPE_REMOVED:
		if c.GetKind() == coordv1.Kind_KIND_ONCE {
			return "deleted or expired"
		}
		return "deleted"
	default:
		return enumName(c.GetType().String(), "CHANGE_TYPE_") + " by " + by
	}
}

// delayText explains why an object is still unavailable after its hold has ended. It returns "" if the
// object is free.
func delayText(c *coordv1.ObjectChange) string {
	switch r := c.GetEndReason(); {
	case c.GetType() != coordv1.ChangeType_CHANGE_TYPE_DELAYED:
		return ""
	case r == coordv1.EndReason_END_REASON_RELEASED, r == coordv1.EndReason_END_REASON_LEFT:
		return "; it stays locked until its minimum hold is over"
	}
	return "; it stays locked until its lock-delay or minimum hold is over"
}

func resizeText(c *coordv1.ObjectChange) string {
	n := strconv.FormatInt(c.GetCount(), 10)
	switch c.GetKind() {
	case coordv1.Kind_KIND_CHAN:
		return "capacity set to " + n
	case coordv1.Kind_KIND_LIMITER:
		return "settings changed; the burst is " + n
	default:
		return "limit set to " + n
	}
}

// heldPart describes the part of an object that a hold covers, such as some permits. It returns "" if the
// hold covers the whole object.
func heldPart(c *coordv1.ObjectChange) string {
	switch c.GetKind() {
	case coordv1.Kind_KIND_SEMAPHORE:
		return display.Plural(int(c.GetCount()), "permit") + " "
	case coordv1.Kind_KIND_CHAN:
		return "an element "
	default:
		return ""
	}
}

func grantText(c *coordv1.ObjectChange, by string) string {
	s := heldPart(c) + "granted to " + by
	switch c.GetKind() {
	case coordv1.Kind_KIND_CHAN:
		s = heldPart(c) + "delivered to " + by
	case coordv1.Kind_KIND_ONCE:
		s = "started by " + by
	default:
	}
	if c.GetShared() {
		s += ", shared"
	}
	if c.GetValue() != "" {
		s += ", with value " + display.Quote(c.GetValue())
	}
	if d := c.GetWaited().AsDuration(); d > 0 {
		s += " after " + display.Duration(d)
	}
	if t := c.GetToken(); t != 0 {
		s += ", token " + formatNonZero(t)
	}
	return s
}
