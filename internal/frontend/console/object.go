package console

import (
	"context"
	"fmt"
	"html/template"
	"strconv"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/frontend/console/figure"
	"coordd.dev/internal/server/rights"
)

// An objectPage shows one object.
type objectPage struct {
	Findings []finding
	Facts    []fact
	Set      *shardsPage // set only for a shard set, in which case the following fields are empty
	Holders  []partyRow
	Waiters  []partyRow
	Waiting  int64
	Pager    *pager // paginates Waiters
	Timeline template.HTML
	History  []historyRow

	Queue   *queuePage // set only for a buffered channel
	Letters *letterList
	// Contained lists the dead letters among the channel's first elements, each with its reason and original channel.
	Contained []fact
}

// A fact is a property of an object or a session.
type fact struct {
	Name  string
	Value link
}

// A partyRow is a holder or a waiter.
type partyRow struct {
	ID         string
	Client     link
	Note       string
	Details    string
	For        string
	Lease      string // the state of the lease; holders only
	ReleaseURL string
	Place      int64 // position in the queue, starting at 1; waiters only
	Expected   string
}

type historyRow struct {
	Client           link
	Note             string
	Held, Ended, How string
	Bad              bool
}

// getObject returns the object that the URL's query parameters identify. If groupShards is true and the object is the
// semaphore of a shard set, the response describes the set.
func (c *Console) getObject(ctx context.Context, v *view, groupShards bool) (*coordv1.GetObjectResponse, error) {
	kind, err := v.kind()
	if err != nil {
		return nil, err
	}
	offset, err := v.offset()
	if err != nil {
		return nil, err
	}
	return c.overview.GetObject(ctx, &coordv1.GetObjectRequest{Kind: kind, Name: v.input.Get("name"), WaiterOffset: offset, WaiterLimit: pageSize, GroupShards: groupShards})
}

func (c *Console) loadObject(ctx context.Context, v *view) error {
	r, err := c.getObject(ctx, v, !v.input.Has("plain"))
	if err != nil {
		return err
	}
	if s := display.ShardSetIn(r); s != nil {
		v.Title, v.Content = "shards "+display.Sanitize(s.Name), v.newShardsPage(s)
		return nil
	}
	x := r.GetExplanation()
	d := x.GetDescription()
	v.Title = objectText(d.GetKind(), d.GetName())
	graph, err := c.contentionAround(ctx, v, d)
	if err != nil {
		return err
	}
	page := &objectPage{Findings: append(v.findSet(r), v.diagnose(x, graph)...), Facts: v.factsOf(x), Waiting: d.GetWaiting(), Queue: v.newQueuePage(r)}
	for _, p := range d.GetHolders() {
		page.Holders = append(page.Holders, v.newHolderRow(d, p))
	}
	offset, _ := v.offset() // getObject has already validated the offset
	page.Pager = v.newPager(offset, len(d.GetWaiters()), d.GetWaiting())
	for i, p := range d.GetWaiters() {
		row := v.newPartyRow(d.GetKind(), p)
		row.Place = int64(offset) + int64(i) + 1
		if waits := x.GetExpectedWaits(); i < len(waits) {
			row.Expected = display.Approximately(waits[i].AsDuration())
		}
		page.Waiters = append(page.Waiters, row)
	}
	for _, h := range r.GetHistory() {
		page.History = append(page.History, v.newHistoryRow(d.GetKind(), h))
	}
	if page.Letters, err = c.listLetters(ctx, v, r); err != nil {
		return err
	}
	for _, l := range d.GetDeadLetters() {
		page.Contained = append(page.Contained, fact{excerpt(l.GetReason()), v.objectLink(coordv1.Kind_KIND_CHAN, l.GetChannel())})
	}
	v.Content = page
	page.Timeline, err = figure.Timeline(r, v.figureLinks())
	return err
}

// contentionAround returns the contention graph for the first scope that contains the object and that the user may
// list. It returns nil if there is no such scope, or if the object has no waiters or no holders.
func (c *Console) contentionAround(ctx context.Context, v *view, d *coordv1.Description) (*coordv1.GetContentionResponse, error) {
	if d.GetWaiting() == 0 || len(d.GetHolders()) == 0 {
		return nil, nil
	}
	for _, s := range v.readableParts(scope{}) {
		if both, ok := s.intersect(scope{d.GetKind(), d.GetName()}); ok && both.prefix == d.GetName() {
			v.scope = &s
			return c.overview.GetContention(ctx, &coordv1.GetContentionRequest{Kind: s.kind, Prefix: s.prefix})
		}
	}
	return nil, nil
}

func objectText(kind coordv1.Kind, name string) string {
	return display.Kind(kind) + " " + display.Sanitize(name)
}

// factsOf returns the properties to show for an object. They depend on its kind and state.
func (v *view) factsOf(x *coordv1.ExplainObjectResponse) []fact {
	var facts []fact
	add := func(when bool, name, value string) {
		if when {
			facts = append(facts, fact{name, link{Text: value}})
		}
	}
	d, times := x.GetDescription(), x.GetHoldTimes()
	state := display.Condition(&coordv1.Description{ // omits the numbers that are shown as separate facts
		Kind: d.GetKind(), Holders: d.GetHolders(), Limit: d.GetLimit(), Held: d.GetHeld(), State: d.GetState(),
		Stored: d.GetStored(), Bucket: d.GetBucket(), Tokens: d.GetTokens(),
	})
	add(display.Exists(d), "State", state)
	add(len(d.GetHolders()) >= display.MaxHolders, "Held by", display.Holders(int64(len(d.GetHolders()))))
	facts = append(facts, factsOfQueue(d.GetName(), x.GetQueue())...)
	add(x.GetQueue() == nil, "Waiting", display.Count(d.GetWaiting()))
	add(x.GetExpectedWaitOfNext() != nil, "Expected wait for a new call", display.Approximately(x.GetExpectedWaitOfNext().AsDuration()))
	add(times != nil, "Median hold", display.Duration(times.GetMedian().AsDuration()))
	add(times != nil, fmt.Sprintf("Longest of %s", display.Plural(int(times.GetCount()), "hold")), display.Duration(times.GetLongest().AsDuration()))
	add(d.GetReserved() > 0, "Reserved tokens", display.Count(d.GetReserved()))
	add(d.GetBytes() > 0, "Size", byteSize(d.GetBytes()))
	policy := d.GetRetryPolicy()
	add(policy.GetMaxAttempts() > 0, "Maximum attempts", display.Count(policy.GetMaxAttempts()))
	if name := policy.GetDeadLetter(); name != "" {
		facts = append(facts, fact{"Dead-letter channel", v.objectLink(coordv1.Kind_KIND_CHAN, name)})
	}
	return facts
}

func (v *view) newPartyRow(kind coordv1.Kind, p *coordv1.Party) partyRow {
	var details []string
	add := func(when bool, text string) {
		if when {
			details = append(details, shorten(text))
		}
	}
	add(p.GetShared() && kind == coordv1.Kind_KIND_LOCK, "shared")
	add(kind == coordv1.Kind_KIND_SEMAPHORE, display.Plural(int(p.GetCount()), "permit"))
	add(kind == coordv1.Kind_KIND_LIMITER, display.Plural(int(p.GetCount()), "token"))
	add(kind == coordv1.Kind_KIND_CHAN && p.GetSide() == coordv1.Side_SIDE_SEND, "to send")
	add(kind == coordv1.Kind_KIND_CHAN && p.GetSide() == coordv1.Side_SIDE_RECEIVE, "to receive")
	add(p.GetValue() != "", "value "+p.GetValue())
	add(p.GetGroup() != "", "group "+p.GetGroup())
	backingOff := display.IsBackingOff(p)
	add(backingOff, "backing off")
	add(p.GetPriority() != 0 && !backingOff, fmt.Sprint("priority ", p.GetPriority()))
	add(p.GetPolling(), "polling")
	add(p.GetDelegated(), "may already be unlocked locally")
	add(p.GetToken() != 0, fmt.Sprint("token ", p.GetToken()))
	return partyRow{
		ID:     rowID(fmt.Sprint(p.GetSessionId(), p.GetSeq(), p.GetSide())),
		Client: v.clientLink(p.GetSessionId(), p.GetWho()), Note: shorten(p.GetNote()),
		Details: strings.Join(details, ", "), For: display.Duration(p.GetFor().AsDuration()),
	}
}

func (v *view) newHolderRow(d *coordv1.Description, p *coordv1.Party) partyRow {
	row := v.newPartyRow(d.GetKind(), p)
	row.Note = display.Sanitize(p.GetNote()) // not truncated, because the note explains why others have to wait
	switch {
	case p.GetDelayed() != nil:
		row.Lease = "stays locked for " + display.Duration(p.GetDelayed().AsDuration())
	case !display.HasLease(p):
		row.Lease = "never expires"
	default:
		row.Lease = display.Duration(display.LeaseLeft(p)) + " left of " + display.Duration(p.GetTtl().AsDuration())
	}
	if p.GetRevoked() {
		row.Lease += ", revoked"
	}
	if v.may(rights.Admin, objectResource(d.GetKind(), d.GetName())) && p.GetSeq() != 0 {
		row.ReleaseURL = pageURL("release", "kind", display.Kind(d.GetKind()), "name", d.GetName(),
			"session", display.SessionID(p.GetSessionId()), "seq", strconv.FormatUint(p.GetSeq(), 10))
	}
	return row
}

func (v *view) newHistoryRow(kind coordv1.Kind, h *coordv1.PastHold) historyRow {
	how, reason := display.Ending(kind, h.GetEndReason())
	row := historyRow{
		Client: link{Text: shorten(display.Client(h.GetSessionId(), h.GetWho(), ""))}, Note: shorten(h.GetNote()),
		Held: display.Duration(h.GetHeld().AsDuration()), Ended: h.GetEnded().AsTime().Format("Jan 2, 15:04:05"), How: how, Bad: how == "lost" || how == display.Unacknowledged,
	}
	if reason != "" {
		row.How += ": " + reason
	}
	return row
}
