package console

import (
	"context"
	"html/template"
	"math"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/frontend/console/figure"
	"coordd.dev/internal/server/rights"
)

// This file implements the pages that show many objects: the object lists and the contention graph.

// An objectList is one page of a list of objects.
type objectList struct {
	Rows             []objectRow
	Total, Contended int64
	Pager            *pager
	HasProblems      bool // some row is a queue with problems

	Deadlocks int64 // the number of deadlocks within the list's scope
	GraphURL  string
	Warnings  [][]textPart // about limits that are nearly reached
}

// An objectRow is an object in a list. Each list shows some of the fields.
type objectRow struct {
	ID          string
	Name        link
	Kind        string
	Role        string // in the list of a session's objects, what the session does with this one; see display.Role
	Holder      link   // the oldest holder
	Note        string
	HeldFor     string
	State       string // see stateCell
	Waiting     int64
	LongestWait string
	Deadlocked  bool
	Unowned     bool // the object is a shard set in which some shard has no owner

	Rate, Tokens string // limiters only
	Limit, Held  int64  // Limit is a limiter's burst or a channel's capacity; Held counts a channel's elements
	Delayed      int64
	Problems     string // see display.QueueProblems
	Stuck        bool   // one of the problems needs an operator
	OldestJob    string
	DeadLetter   link
	DeadLetters  int64
	RedriveURL   string
}

func (c *Console) loadObjects(ctx context.Context, v *view) error {
	list, err := c.searchObjects(ctx, v, coordv1.Kind_KIND_UNSPECIFIED)
	if err != nil {
		return err
	}
	const maxWarnings = 3 // the usage page shows any further warnings, and reports errors from GetUsage
	usage, _ := coordv1.NewUsageServiceClient(c.cfg.Conn).GetUsage(ctx, &coordv1.GetUsageRequest{Stale: true})
	list.Warnings = warningsOf(usage)[:min(len(usage.GetWarnings()), maxWarnings)]
	graph, err := c.overview.GetContention(ctx, &coordv1.GetContentionRequest{Kind: v.scope.kind, Prefix: v.scope.prefix})
	list.Deadlocks, list.GraphURL = graph.GetCycles(), v.scope.url("graph")
	deadlocked := map[string]bool{}
	for _, e := range graph.GetEdges() {
		if o := graph.GetObjects()[e.GetObject()]; e.GetCycle() != 0 {
			deadlocked[rowID(display.Kind(o.GetKind()), o.GetName())] = true
		}
	}
	for i := range list.Rows {
		list.Rows[i].Deadlocked = deadlocked[list.Rows[i].ID]
	}
	return err
}

func (c *Console) loadLimiters(ctx context.Context, v *view) error {
	_, err := c.searchObjects(ctx, v, coordv1.Kind_KIND_LIMITER)
	return err
}

func (c *Console) loadQueues(ctx context.Context, v *view) error {
	_, err := c.searchObjects(ctx, v, coordv1.Kind_KIND_CHAN)
	return err
}

// searchObjects sets the view's content to the objects that match the query.
func (c *Console) searchObjects(ctx context.Context, v *view, kind coordv1.Kind) (*objectList, error) {
	s, err := v.chooseScope(kind)
	if err != nil {
		return nil, err
	}
	list, err := c.listObjects(ctx, v, &coordv1.SearchObjectsRequest{Kind: s.kind, Prefix: s.prefix, Contains: strings.TrimSpace(v.input.Get("q"))})
	v.Content = list
	return list, err
}

// listObjects runs a search, and returns the page of results that the URL selects.
func (c *Console) listObjects(ctx context.Context, v *view, req *coordv1.SearchObjectsRequest) (*objectList, error) {
	offset, err := v.offset()
	if err != nil {
		return nil, err
	}
	req.Offset, req.Limit, req.GroupShards = offset, pageSize, true
	r, err := c.overview.SearchObjects(ctx, req)
	if err != nil {
		return nil, err
	}
	list := &objectList{Total: r.GetTotal(), Contended: r.GetContended(), Pager: v.newPager(offset, len(r.GetObjects()), r.GetTotal())}
	for _, o := range r.GetObjects() {
		row := v.newObjectRow(o)
		list.Rows, list.HasProblems = append(list.Rows, row), list.HasProblems || row.Problems != ""
	}
	return list, nil
}

func (v *view) newObjectRow(o *coordv1.FoundObject) objectRow {
	s := o.GetSummary()
	row := objectRow{
		ID: rowID(display.Kind(s.GetKind()), s.GetName()), Name: v.objectLink(s.GetKind(), s.GetName()), Kind: display.FoundKind(o),
		Role: display.Role(o), State: stateCell(s), Waiting: s.GetWaiting(), Limit: s.GetLimit(), Held: s.GetHeld(), Delayed: s.GetDelayed(),
		DeadLetter: v.objectLink(coordv1.Kind_KIND_CHAN, o.GetDeadLetter()), DeadLetters: o.GetDeadLetters(),
		Problems: display.QueueProblems(o.GetQueue()), OldestJob: optionalDuration(o.GetQueue().GetOldestAge()),
		LongestWait: optionalDuration(o.GetLongestWait()),
		Stuck:       slices.ContainsFunc(display.DiagnoseQueue(o.GetQueue()), func(f display.QueueFinding) bool { return f.Severity >= display.Warning }),
	}
	if o.GetShards() != nil {
		row.State, row.Unowned = display.FoundShards(o), o.GetShards().GetUnowned() > 0
	} else if p := s.GetHolder(); p != nil {
		row.Holder, row.Note = v.clientLink(p.GetSessionId(), p.GetWho()), shorten(p.GetNote())
		row.HeldFor = display.Duration(p.GetFor().AsDuration())
	}
	if b := s.GetBucket(); b != nil {
		row.Rate, row.Limit, row.Tokens = display.Rate(b.GetRate()), b.GetBurst(), display.Count(int64(math.Floor(s.GetTokens())))
	}
	if o.GetDeadLetters() > 0 {
		row.RedriveURL = v.redriveURL(s.GetName(), o.GetDeadLetter())
	}
	return row
}

// redriveURL returns the URL of the confirmation page for redriving a channel's dead letters, or "" if the user may not
// redrive them.
func (v *view) redriveURL(channel, deadLetter string) string {
	for _, name := range []string{channel, deadLetter} {
		if !v.may(rights.Acquire, objectResource(coordv1.Kind_KIND_CHAN, name)) {
			return ""
		}
	}
	return pageURL("redrive", "name", channel)
}

// stateCell describes an object's state for a list, without the oldest holder, which has its own column. It returns ""
// for a lock with one holder.
func stateCell(s *coordv1.ObjectSummary) string {
	state := display.Summary(s)
	switch {
	case s.GetHolders() < 2:
		return state
	case state == "":
		return display.Holders(s.GetHolders())
	}
	return display.Holders(s.GetHolders()) + ", " + state
}

// maxRefused is the maximum number of refused deadlocks that the Waits page draws.
const maxRefused = 5

// A graphPage shows who waits for whom.
type graphPage struct {
	Drawing          template.HTML
	Shown, Contended int64 // numbers of objects: those drawn, and all that have waiters
	Cut              bool
	WorkerWaits      string
	Refused          []refusedDeadlock
}

type refusedDeadlock struct {
	Ago     string
	Drawing template.HTML
}

func (c *Console) loadGraph(ctx context.Context, v *view) error {
	s, err := v.chooseScope(coordv1.Kind_KIND_UNSPECIFIED)
	if err != nil {
		return err
	}
	r, err := c.overview.GetContention(ctx, &coordv1.GetContentionRequest{Kind: s.kind, Prefix: s.prefix})
	if err != nil {
		return err
	}
	page := &graphPage{Shown: int64(len(r.GetObjects())), Contended: r.GetContended(), Cut: r.GetCut(), WorkerWaits: display.WorkerWaits(r)}
	if page.Drawing, err = figure.Contention(r, v.figureLinks()); err != nil {
		return err
	}
	for _, d := range r.GetRefused()[:min(len(r.GetRefused()), maxRefused)] {
		drawing, err := figure.Refused(d, v.figureLinks())
		if err != nil {
			return err
		}
		page.Refused = append(page.Refused, refusedDeadlock{display.Duration(d.GetAgo().AsDuration()), drawing})
	}
	v.Content = page
	return nil
}
