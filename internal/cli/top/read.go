package top

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
)

// A view identifies a kind of page. The views up to viewActivity are the tabs, and each tab's value is the
// number key that selects it.
type view int

const (
	viewObjects view = iota + 1
	viewWaits
	viewLimiters
	viewQueues
	viewSessions
	viewMembers
	viewActivity
	viewObject
	viewSession
)

func (v view) String() string {
	return [...]string{"", "Objects", "Waits", "Limiters", "Queues", "Sessions", "Members", "Activity", "Object", "Session"}[v]
}

func (v view) searchable() bool {
	return v == viewObjects || v == viewLimiters || v == viewQueues || v == viewSessions
}

// A query specifies the data to fetch for a page. Two queries are equal if they request the same page.
type query struct {
	view          view
	kind          coordv1.Kind
	prefix        string
	name          string // for viewObject
	session       uint64 // for viewSession
	search        string
	offset, limit int64 // the range to fetch from the list, or from an object's wait queue
}

// pageSize is the number of rows that one read fetches. It is the maximum that GetObject allows.
const pageSize = 100

// newQuery returns the query for the first page of view v, filtered by c.Kind and c.Prefix.
func (c *Config) newQuery(v view) query {
	q := query{view: v, kind: c.Kind, prefix: c.Prefix, limit: pageSize}
	switch v {
	case viewLimiters:
		q.kind = coordv1.Kind_KIND_LIMITER
	case viewQueues:
		q.kind = coordv1.Kind_KIND_CHAN
	default:
	}
	return q
}

// A snapshot holds one node's response to a query. Only the fields that the query's view needs are set.
type snapshot struct {
	query   query
	status  *coordv1.StatusResponse
	refusal error // the error with which the node rejected all or part of the query, or nil
	own     bool  // the sessions field lists only the sessions of the user's principal

	objects    *coordv1.SearchObjectsResponse
	object     *coordv1.GetObjectResponse
	sessions   *coordv1.SearchSessionsResponse
	contention *coordv1.GetContentionResponse
	members    *coordv1.SurveyMembersResponse
	usage      *coordv1.GetUsageResponse // nil if the user may not read it
	activity   *coordv1.GetActivityResponse
}

// current reports whether the node is ready and has a leader, which means that its state is up to date.
func (s *snapshot) current() bool { return s.status.GetLeaderId() != "" && s.status.GetReady() }

// read executes a query. It prefers a node that is up to date. If there is no such
// node, it returns the response of the node with the highest applied index.
func read(ctx context.Context, cluster Cluster, q query) (*snapshot, error) {
	var best *snapshot
	err := cluster.Read(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		s, err := readNode(ctx, conn, q)
		switch {
		case err != nil:
			return err
		case s.current():
			best = s
			return nil
		case best == nil, s.status.GetAppliedIndex() > best.status.GetAppliedIndex():
			best = s
		}
		return status.Error(codes.Unavailable, "another node may have newer state")
	})
	if best == nil {
		return nil, err
	}
	cluster.Discover(best.status)
	return best, nil
}

func readNode(ctx context.Context, conn grpc.ClientConnInterface, q query) (*snapshot, error) {
	state, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
	if err != nil {
		return nil, err
	}
	s := &snapshot{query: q, status: state}
	if err := s.fill(ctx, coordv1.NewOverviewServiceClient(conn)); isRefusal(err) {
		s.refusal = err
	} else if err != nil {
		return nil, err
	}
	if q.view == viewMembers { // ignore errors, because the view is useful even without capacity warnings
		s.usage, _ = coordv1.NewUsageServiceClient(conn).GetUsage(ctx, &coordv1.GetUsageRequest{Stale: true})
	}
	return s, nil
}

// isRefusal reports whether an error affects only one view, rather than the whole node.
func isRefusal(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.InvalidArgument
}

func (s *snapshot) fill(ctx context.Context, node coordv1.OverviewServiceClient) (err error) {
	q := s.query
	offset, limit := int32(q.offset), int32(q.limit)
	search := &coordv1.SearchObjectsRequest{Kind: q.kind, Prefix: q.prefix, Contains: q.search, SessionId: q.session, Offset: offset, Limit: limit, GroupShards: true}
	switch q.view {
	case viewObjects, viewLimiters, viewQueues:
		s.objects, err = node.SearchObjects(ctx, search)
		if q.view == viewObjects && s.objects.GetContended() > 0 {
			s.contention, err = node.GetContention(ctx, &coordv1.GetContentionRequest{Kind: q.kind, Prefix: q.prefix})
		}
	case viewObject:
		s.object, err = node.GetObject(ctx, &coordv1.GetObjectRequest{Kind: q.kind, Name: q.name, WaiterOffset: offset, WaiterLimit: limit, GroupShards: true})
	case viewWaits:
		s.contention, err = node.GetContention(ctx, &coordv1.GetContentionRequest{Kind: q.kind, Prefix: q.prefix})
	case viewSessions:
		s.sessions, err = s.searchSessions(ctx, node, &coordv1.SearchSessionsRequest{Contains: q.search, Offset: offset, Limit: limit})
	case viewSession: // the user may have permission to read only the session, or only its objects
		s.sessions, s.refusal = s.searchSessions(ctx, node, &coordv1.SearchSessionsRequest{SessionId: q.session})
		if s.refusal != nil && !isRefusal(s.refusal) {
			return s.refusal
		}
		s.objects, err = node.SearchObjects(ctx, search)
	case viewMembers:
		s.members, err = node.SurveyMembers(ctx, &coordv1.SurveyMembersRequest{})
	case viewActivity:
		s.activity, err = node.GetActivity(ctx, &coordv1.GetActivityRequest{})
	}
	return err
}

// searchSessions searches all sessions. If the user may not read them all, it searches only the user's own.
func (s *snapshot) searchSessions(ctx context.Context, node coordv1.OverviewServiceClient, req *coordv1.SearchSessionsRequest) (*coordv1.SearchSessionsResponse, error) {
	all, refusal := node.SearchSessions(ctx, req)
	if status.Code(refusal) != codes.PermissionDenied {
		return all, refusal
	}
	req.Own, s.own = true, true
	own, err := node.SearchSessions(ctx, req)
	// The session might still exist and belong to another principal, so do not report that it has ended.
	if err == nil && req.GetSessionId() != 0 && own.GetTotal() == 0 {
		return nil, refusal
	}
	return own, err
}
