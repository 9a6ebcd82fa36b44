package server

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/replica"
)

// Per-request limits.
const (
	pageDefault      = 50
	searchMax        = 200 // objects or sessions
	waitersMax       = 100
	pastHoldsDefault = 30
	pastHoldsMax     = 200
	firstDeadLetters = 20
)

// overview implements coordv1.OverviewServiceServer. Every node serves it from a copy of its local state.
type overview struct {
	coordv1.UnimplementedOverviewServiceServer
	*Server

	surveys surveyCache
}

// currentView returns a view of this node's state, with its clock advanced to the current time.
func (s *Server) currentView() machine.View {
	l, _ := s.cfg.Log.Leadership()
	return s.cfg.Replica.View(l.LeaderID != "")
}

// parseScope returns a scope that selects objects by kind and prefix, excluding those that the caller
// may not see.
func (o *overview) parseScope(ctx context.Context, action string, kind coordv1.Kind, prefix string) (query.Scope, error) {
	s := query.Scope{Prefix: protocol.Clip(prefix, core.MaxName)}
	if kind != coordv1.Kind_KIND_UNSPECIFIED {
		if s.Kind = protocol.ParseKind(kind); s.Kind == protocol.UnknownKind {
			return s, apierror.Invalid(action, fmt.Sprintf("kind %d is not known to this version", kind), "choose another kind")
		}
	}
	s.Hidden = o.admission.HiddenKinds(ctx, s.Prefix)
	return s, nil
}

// parsePage validates a request's offset and limit. The field argument is a prefix for the names "offset" and "limit"
// in error messages.
func parsePage(action, field string, offset, limit, maxLimit int32) (machine.Page, error) {
	if offset < 0 {
		return machine.Page{}, apierror.Invalid(action, fmt.Sprintf("%soffset is %d", field, offset), "choose 0 or more")
	}
	size, err := protocol.ParseLimit(action, field+"limit", limit, pageDefault, maxLimit)
	return machine.Page{Offset: int64(offset), Limit: int64(size)}, err
}

// minBacklogAge is how long a job may be ready before its queue is listed first. It keeps the queues whose workers
// keep up from moving up and down the list.
const minBacklogAge = 2 * time.Second

// SearchObjects implements coordv1.OverviewServiceServer.
func (o *overview) SearchObjects(ctx context.Context, req *coordv1.SearchObjectsRequest) (*coordv1.SearchObjectsResponse, error) {
	const action = "search objects"
	scope, err := o.parseScope(ctx, action, req.GetKind(), req.GetPrefix())
	if err != nil {
		return nil, err
	}
	page, err := parsePage(action, "", req.GetOffset(), req.GetLimit(), searchMax)
	if err != nil {
		return nil, err
	}
	search := &query.ObjectSearch{
		Scope: scope, Page: page, Session: core.SessionID(req.GetSessionId()), MinBacklogAge: minBacklogAge,
		Contains: query.NewSubstring(protocol.Clip(req.GetContains(), core.MaxName)),
	}
	if req.GetGroupShards() {
		search.ShardSets = o.cfg.Replica.ShardSets()
	}
	view := o.currentView()
	found := query.SearchObjects(view, search)
	out := &coordv1.SearchObjectsResponse{Index: view.Index(), Total: found.Total, Contended: found.Contended}
	queues := o.readQueues(view)
	for i := range found.Objects {
		s := &found.Objects[i]
		object := &coordv1.FoundObject{Summary: summaryOf(&s.Summary), SessionHolds: s.SessionHolds, SessionWaits: s.SessionWaits}
		if c := s.Shards; c != nil {
			object.Shards = &coordv1.ShardCounts{Unowned: int64(c.Unowned), Workers: int64(c.Workers), Standbys: int64(c.Standbys)}
		}
		if s.Waiting > 0 {
			object.LongestWait = protocol.Duration(s.LongestWait)
		}
		object.Queue = queues.status(ctx, s.On)
		object.DeadLetter, object.DeadLetters = object.GetQueue().GetDeadLetter(), object.GetQueue().GetDeadLetters()
		out.Objects = append(out.Objects, object)
	}
	return out, nil
}

// GetObject implements coordv1.OverviewServiceServer.
func (o *overview) GetObject(ctx context.Context, req *coordv1.GetObjectRequest) (*coordv1.GetObjectResponse, error) {
	const action = "get object"
	on, err := protocol.ParseObject(action, req.GetKind(), req.GetName())
	if err != nil {
		return nil, err
	}
	page, err := parsePage(action, "waiter_", req.GetWaiterOffset(), req.GetWaiterLimit(), waitersMax)
	if err != nil {
		return nil, err
	}
	holds, err := protocol.ParseLimit(action, "history_limit", req.GetHistoryLimit(), pastHoldsDefault, pastHoldsMax)
	if err != nil {
		return nil, err
	}
	view := o.currentView()
	if req.GetGroupShards() {
		if owners := o.shardOwners(ctx, view, on); owners != nil {
			return &coordv1.GetObjectResponse{Explanation: explainHolds(view.Describe(on), nil), Shards: owners, Now: timestamppb.Now()}, nil
		}
	}
	past := o.cfg.Replica.Journal.History(on, 0, max(holds, explainedHolds))
	out := &coordv1.GetObjectResponse{
		Explanation: explainPage(view, on, page, past[:min(len(past), explainedHolds)]),
		History:     historyOf(past[:min(len(past), holds)], o.cfg.Replica.EndTime).GetHolds(),
		Now:         timestamppb.Now(),
	}
	out.Explanation.Queue = o.readQueues(view).status(ctx, on)
	if out.DeadLetters = out.GetExplanation().GetQueue().GetDeadLetters(); out.GetDeadLetters() > 0 {
		for _, letter := range view.DeadLetters(on, firstDeadLetters) {
			out.FirstDeadLetters = append(out.FirstDeadLetters, protocol.EncodeDeadLetter(&letter))
		}
	}
	return out, nil
}

// explainPage builds the ExplainObject response for one page of an object's waiters. It first estimates
// each waiting time as if the page were at the head of the queue, and then adds the time needed to serve
// the waiters ahead of the page.
func explainPage(view machine.View, on core.Object, page machine.Page, past []replica.KeptChange) *coordv1.ExplainObjectResponse {
	head, waiters := view.Describe(on), view.Waiters(on, page)
	d := *head
	d.Waiters = waiters.Waiters
	if on.Kind == core.Limiter {
		return explainLimiter(&d, view.Traits(on).Tokens-float64(waiters.Demand))
	}
	out := explainHolds(&d, past)
	if out.ExpectedWaitOfNext == nil {
		return out
	}
	median, turns := out.GetHoldTimes().GetMedian().AsDuration(), float64(waiters.Turns)
	if on.Kind == core.Semaphore {
		turns = float64(waiters.Demand) / float64(max(d.Limit, 1))
	}
	for i, wait := range out.ExpectedWaits {
		out.ExpectedWaits[i] = protocol.Duration(int64(min(float64(wait.AsDuration())+turns*float64(median), math.MaxInt64/2)))
	}
	waits := expectedWaits(head, median) // use the head of the queue, so that every page reports the same estimate
	out.ExpectedWaitOfNext = durationpb.New(waits[len(waits)-1])
	return out
}

// SearchSessions implements coordv1.OverviewServiceServer.
func (o *overview) SearchSessions(ctx context.Context, req *coordv1.SearchSessionsRequest) (*coordv1.SearchSessionsResponse, error) {
	page, err := parsePage("search sessions", "", req.GetOffset(), req.GetLimit(), searchMax)
	if err != nil {
		return nil, err
	}
	view, matches := o.currentView(), protocol.SessionMatcher(protocol.Clip(req.GetContains(), core.MaxMetadata))
	if principal, ok := admission.PrincipalFilter(ctx, req); ok {
		contains := matches
		matches = func(id core.SessionID, who string) bool {
			return protocol.PrincipalOf(who) == principal && (contains == nil || contains(id, who))
		}
	}
	out := &coordv1.SearchSessionsResponse{Index: view.Index()}
	var found []machine.SessionInfo
	if id := core.SessionID(req.GetSessionId()); id == 0 {
		found, out.Total = query.SearchSessions(view, page, matches)
	} else if info, live := view.Session(id); live && (matches == nil || matches(id, info.Metadata)) {
		if out.Total = 1; page.Offset == 0 {
			found = append(found, info)
		}
	}
	for i := range found {
		s := sessionOf(&found[i])
		s.Who = protocol.DecodeWho(found[i].Metadata)
		out.Sessions = append(out.Sessions, s)
	}
	return out, nil
}

// minCycleAge is the minimum age of a highlighted cycle. Every wait and hold in the cycle must be this old.
const minCycleAge = 2 * time.Second

// GetContention implements coordv1.OverviewServiceServer.
func (o *overview) GetContention(ctx context.Context, req *coordv1.GetContentionRequest) (*coordv1.GetContentionResponse, error) {
	scope, err := o.parseScope(ctx, "get contention", req.GetKind(), req.GetPrefix())
	if err != nil {
		return nil, err
	}
	view := o.currentView()
	out := contentionOf(query.FindContention(view, &scope, int64(minCycleAge), protocol.ProcessOf))
	out.Index = view.Index()
	for _, d := range o.cfg.Replica.RefusedDeadlocks() {
		if !touches(d.Cycle, &scope) {
			continue
		}
		refused := &coordv1.RefusedDeadlock{Ago: durationpb.New(time.Since(d.At))}
		for _, w := range o.admission.Redact(admission.CallerOf(ctx), d.Cycle) {
			refused.Waits = append(refused.Waits, protocol.EncodeCycleWait(&w))
		}
		out.Refused = append(out.Refused, refused)
	}
	return out, nil
}

// touches reports whether any waiter in a deadlock cycle wants or holds an object in the given scope.
func touches(cycle []machine.CycleWait, scope *query.Scope) bool {
	inScope := func(r machine.ObjectRef) bool { return scope.Has(r.On) }
	return slices.ContainsFunc(cycle, func(w machine.CycleWait) bool { return inScope(w.Wants) || slices.ContainsFunc(w.Holds, inScope) })
}

func contentionOf(c query.Contention) *coordv1.GetContentionResponse {
	out := &coordv1.GetContentionResponse{Contended: c.Contended, Cycles: c.Cycles, Cut: c.Cut, WorkerWaits: c.WorkerWaits}
	for _, client := range c.Clients {
		out.Clients = append(out.Clients, &coordv1.ContendingClient{
			SessionId: uint64(client.Session), Who: protocol.DecodeWho(client.Metadata), Redis: client.Key,
		})
	}
	for _, object := range c.Objects {
		out.Objects = append(out.Objects, &coordv1.ContendedObject{
			Kind: coordv1.Kind(object.On.Kind), Name: object.On.Name,
			Holders: object.Holders, Waiting: object.Waiting, LongestWait: protocol.Duration(object.LongestWait),
		})
	}
	for _, e := range c.Edges {
		out.Edges = append(out.Edges, &coordv1.ContentionEdge{
			Client: e.Client, Object: e.Object, Holds: e.Holds, Cycle: e.Cycle,
			SessionId: uint64(e.Session), Note: e.Note, For: protocol.Duration(e.Age),
		})
	}
	return out
}

// GetActivity implements coordv1.OverviewServiceServer.
func (o *overview) GetActivity(context.Context, *coordv1.GetActivityRequest) (*coordv1.GetActivityResponse, error) {
	out := &coordv1.GetActivityResponse{Interval: durationpb.New(replica.ActivityInterval)}
	for _, a := range o.cfg.Replica.Activity() {
		out.Intervals = append(out.Intervals, &coordv1.Activity{
			Start: timestamppb.New(a.Start), Covered: durationpb.New(a.Covered), Commits: a.Commits, Grants: a.Grants, Waiting: a.Waiting,
			MeanWait: protocol.Duration(int64(a.TotalWait / float64(max(a.Grants, 1)))), LongestWait: durationpb.New(a.LongestWait),
		})
	}
	return out, nil
}
