package server

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

const (
	// leaderWait is how long a call waits for a leader to be elected. Without this wait, clients would have to
	// poll during an election.
	leaderWait = time.Second
)

// leaving returns the error that streams and calls receive when the node stops.
func (s *Server) leaving() error { return apierror.Stopping(s.leadership.Addresses()...) }

// route returns the leader's id, or "" if this node is the leader. It waits up to leaderWait for a leader to be
// elected. It never returns the id of the node that forwarded the call: that node has lost leadership, even if this
// node has not noticed yet.
func (s *Server) route(ctx context.Context, action string) (leader string, err error) {
	var limit <-chan time.Time // created on demand, because most calls never wait
	for {
		l, changed := s.cfg.Log.Leadership()
		servable := s.cfg.Replica.Servable()
		switch {
		case l.Leading && s.cfg.Replica.State().CanServe():
			return "", nil
		case l.LeaderID != "" && l.LeaderID != s.cfg.NodeID && l.LeaderID != admission.ForwarderOf(ctx):
			return l.LeaderID, nil
		case !l.Leading:
			servable = nil // only the leader waits for this; a closed channel would cause a busy loop
		}
		if limit == nil {
			limit = time.After(leaderWait)
		}
		select {
		case <-changed:
		case <-servable:
		case <-limit:
			return "", apierror.NoLeader(action, "")
		case <-s.stopping:
			return "", apierror.Stopping()
		case <-ctx.Done():
			return "", apierror.NoLeader(action, "")
		}
	}
}

// protocolPrefix is the common prefix of all method names in the coordd API.
const protocolPrefix = "/coord.v1."

// local reports whether every node serves a method locally: Status, AwaitLeader, CollectDebug, the
// overview, health checks and reflection. Other methods are served locally only if the request asks for
// a stale read.
func local(method string) bool {
	return servesAnyCluster(method) || isOverview(method) || method == coordv1.ClusterService_AwaitLeader_FullMethodName
}

// servesAnyCluster reports whether a method concerns only the node, so that clients of other clusters may call it.
func servesAnyCluster(method string) bool {
	return !strings.HasPrefix(method, protocolPrefix) ||
		method == coordv1.ClusterService_Status_FullMethodName || method == coordv1.ClusterService_CollectDebug_FullMethodName
}

func isOverview(method string) bool {
	return strings.HasPrefix(method, protocolPrefix+"OverviewService/")
}

// stale reports whether a request asks for a stale read of this node's local state.
func stale(req any) bool {
	r, ok := req.(interface{ GetStale() bool })
	return ok && r.GetStale()
}

// target returns the id of the leader to which a call must be forwarded, or "" if this node serves
// it.
func (s *Server) target(ctx context.Context, method string) (string, error) {
	select {
	case <-s.stopping:
		if !local(method) {
			return "", apierror.Stopping()
		}
	default:
	}
	if local(method) || method == coordv1.ClusterService_SaveSnapshot_FullMethodName && s.dataGone() {
		return "", nil
	}
	action := path.Base(method)
	leader, err := s.route(ctx, action)
	if err == nil && leader == "" {
		err = s.checkCallCluster(ctx, method, true) // the node might not have known its cluster when the call arrived
	}
	if err == nil {
		err = s.checkOpen(method)
	}
	if err != nil || leader == "" {
		return "", err
	}
	if admission.IsForwarded(ctx) {
		return "", apierror.NoLeader(action, s.leadership.LeaderAddress()) // a call is forwarded at most once
	}
	return leader, nil
}

// unary is the interceptor for unary calls. It admits a call, and then serves or forwards it.
func (s *Server) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	ctx, rule, err := s.admission.Admit(ctx, info.FullMethod)
	if err == nil {
		err = s.checkCallCluster(ctx, info.FullMethod, stale(req) || isOverview(info.FullMethod))
	}
	if err != nil {
		return nil, err
	}
	response, err := s.serveUnary(ctx, req, info, rule, handler)
	if status.Code(err) == codes.ResourceExhausted && !admission.IsForwarded(ctx) {
		s.admission.DelayRefusal(ctx, admission.CallerOf(ctx))
	}
	return response, err
}

// serveUnary serves or forwards a call that has been authenticated.
func (s *Server) serveUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, rule admission.MethodRule, handler grpc.UnaryHandler) (_ any, err error) {
	if useOf(req) == useWait || info.FullMethod == coordv1.ClusterService_AwaitLeader_FullMethodName {
		leave := s.joinHandover(ctx)
		defer func() { leave(err) }()
	}
	leave, err := s.admission.LimitCall(ctx, info.FullMethod, rule, req)
	if err != nil {
		return nil, err
	}
	defer leave()
	if stale(req) {
		return s.admission.Serve(ctx, req, info.FullMethod, rule, handler)
	}
	endWait, err := s.admission.LimitWaitingCall(ctx, req)
	if err != nil {
		return nil, err
	}
	defer endWait()
	leader, err := s.target(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	if err := protocol.RestrictRequest(path.Base(info.FullMethod), req, s.cfg.Replica.State().Version); err != nil {
		return nil, err
	}
	if leader == "" {
		return s.admission.Serve(ctx, req, info.FullMethod, rule, handler)
	}
	if err := s.admission.PermitForwarding(ctx, info.FullMethod, rule, req); err != nil {
		return nil, err
	}
	if err := s.checkLeaderAccess(ctx, route{leader, useOf(req)}, info.FullMethod, rule); err != nil {
		return nil, err
	}
	return s.forward.unary(ctx, leader, info.FullMethod, req)
}

// stream is the interceptor for streams. It admits a stream, and then serves or forwards it.
func (s *Server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	ctx, rule, err := s.admission.Admit(ss.Context(), info.FullMethod)
	if err == nil {
		err = s.checkCallCluster(ctx, info.FullMethod, isOverview(info.FullMethod))
	}
	if err != nil {
		return err
	}
	g, err := s.admission.AdmitStream(ctx, ss, info.FullMethod)
	if err != nil {
		return err
	}
	defer g.Leave()
	leave := s.joinHandover(ctx)
	defer func() { leave(err) }()
	leader, err := s.streamTarget(ctx, info.FullMethod)
	if err != nil {
		return err
	}
	switch {
	case leader != "" && info.FullMethod == coordv1.SessionService_AttachMany_FullMethodName:
		return apierror.NoLeader("AttachMany", s.leadership.LeaderAddress()) // substreams count against quotas only on the node that serves them
	case local(info.FullMethod):
		return s.admission.ServeStream(g, rule, func(ss grpc.ServerStream) error { return s.serveUntilDrained(srv, ss, handler) })
	case leader == "":
		return s.admission.ServeStream(g, rule, func(ss grpc.ServerStream) error { return handler(srv, ss) })
	}
	if err := s.admission.PermitForwardingStream(g, rule); err != nil {
		return err
	}
	if err := s.checkLeaderAccess(ctx, route{leader, useOfStream(info.FullMethod)}, info.FullMethod, rule); err != nil {
		return err
	}
	return s.forward.stream(s.streams.AuthorizeOps(g), leader, info)
}

// streamTarget is like target, but the leader also rate-limits the new streams that it serves. Streams block in target
// during an election, and all resume at once when it ends. To smooth out that burst, the rate limit is applied after
// target returns.
func (s *Server) streamTarget(ctx context.Context, method string) (string, error) {
	leader, err := s.target(ctx, method)
	if err != nil || leader != "" || local(method) {
		return leader, err
	}
	if err := s.admission.PaceStream(ctx, s.stopping); err != nil {
		return "", err
	}
	return s.target(ctx, method)
}

// serveUntilDrained serves a local stream and cancels it when Stop drains the server. A health watch
// would otherwise never return.
func (s *Server) serveUntilDrained(srv any, ss grpc.ServerStream, handler grpc.StreamHandler) error {
	ctx, cancel := context.WithCancel(ss.Context())
	defer cancel()
	defer context.AfterFunc(s.draining, cancel)()
	return handler(srv, streamWithContext{ss, ctx})
}

// streamWithContext overrides a stream's context.
type streamWithContext struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // the type exists to replace the context
}

func (b streamWithContext) Context() context.Context { return b.ctx }

// closedDelay is how long a client should wait before retrying a call that was rejected because the node is closed
// (see Server.closed).
const closedDelay = time.Second

// errAwaitsRestore is the readiness error of a node that is waiting for a backup to be restored.
var errAwaitsRestore = errors.New("waits for a backup: coordctl snapshot restore FILE")

// closed returns an error if this node must reject sessions and writes even though the cluster could
// serve them. This happens if Config.Closed returns an error, or if the cluster is waiting for a backup
// to be restored. A cluster that has been used waits no longer: otherwise, a single member with
// Config.AwaitRestore would stop it by becoming the leader.
func (s *Server) closed() error {
	if _, why := s.cfg.Closed(); why != nil {
		return why
	}
	if s.cfg.AwaitRestore && !s.cfg.Replica.State().Used { // a restore also sets Used
		return errAwaitsRestore
	}
	return nil
}

// ErrDataGone is what Config.Closed wraps if the node has lost its storage and stopped its engine. The server then
// serves backups from its own state, which may be the last copy.
var ErrDataGone = errors.New("the data directory was deleted or replaced")

func (s *Server) dataGone() bool {
	_, why := s.cfg.Closed()
	return errors.Is(why, ErrDataGone)
}

// isAllowedWhileClosed reports whether a method may be called while the node is closed. Reads, cluster
// administration, and revocations of sessions or holds are allowed. Opening a session is not: the
// session would block a restore, and another cluster could grant its holds to other clients.
func (s *Server) isAllowedWhileClosed(method string) bool {
	switch {
	case !strings.HasPrefix(method, protocolPrefix),
		strings.HasPrefix(method, "/"+coordv1.ClusterService_ServiceDesc.ServiceName+"/"):
		return true
	}
	switch method {
	case coordv1.InspectService_Watch_FullMethodName, coordv1.SessionService_RevokeSession_FullMethodName,
		coordv1.ObjectService_RevokeHold_FullMethodName:
		return true
	case coordv1.SessionService_CheckKeys_FullMethodName: // read-only, but it is the first step of a write
		return false
	}
	m, err := methodOf(method)
	return err == nil && m.reads
}

// checkOpen returns an error if the node is closed and the method is not allowed in that state.
func (s *Server) checkOpen(method string) error {
	why := s.closed()
	if why == nil || s.isAllowedWhileClosed(method) {
		return nil
	}
	if errors.Is(why, errAwaitsRestore) {
		why = fmt.Errorf("the cluster %w", why)
	}
	return apierror.Wrap(coordv1.Reason_REASON_RESTORED, path.Base(method), why, &errdetails.RetryInfo{RetryDelay: durationpb.New(closedDelay)})
}

// Cluster returns this node's cluster. Its ID is empty until the node has applied the Bootstrap command.
func (s *Server) Cluster() endpoint.Cluster {
	return endpoint.Cluster{ID: s.cfg.Replica.ClusterID(), Engine: s.cfg.EngineClusterID}
}

// Leader reports whether this node knows a leader, which may be itself. The client address of the leader
// is empty until the node has looked it up.
func (s *Server) Leader() (address string, known bool) {
	l, _ := s.cfg.Log.Leadership()
	if l.LeaderID == "" {
		return "", false
	}
	return s.leadership.AddressOf(l.LeaderID), true
}

// checkCallCluster rejects a call whose metadata names another cluster. A client can reach the wrong node through
// a load balancer, or if an address has been reassigned. A call without this metadata is served.
//
// Set servedHere if this node would serve the call from its own state. Such calls are rejected until the node knows
// its cluster id. Calls that will be forwarded are admitted even before then, because the leader checks them again.
func (s *Server) checkCallCluster(ctx context.Context, method string, servedHere bool) error {
	named := metadata.ValueFromIncomingContext(ctx, endpoint.MetadataKey)
	if len(named) == 0 || servesAnyCluster(method) {
		return nil
	}
	want, err := endpoint.ParseCluster(named[0])
	if err != nil || len(named) > 1 {
		return apierror.Invalid(path.Base(method), fmt.Sprintf("the metadata %s is not a single valid cluster id", endpoint.MetadataKey), "omit it or correct it")
	}
	own := s.Cluster()
	if servedHere && own.ID == "" && want.ID != "" {
		return apierror.New(coordv1.Reason_REASON_NO_LEADER,
			path.Base(method), "this node does not know its cluster yet", "try again, or use another node", nil)
	}
	if want.Matches(own) {
		return nil
	}
	return apierror.New(coordv1.Reason_REASON_WRONG_CLUSTER,
		path.Base(method), "the call is for cluster "+want.String()+", but this node belongs to "+own.String(), "correct the endpoints",
		map[string]string{apierror.MetaCluster: own.String()})
}
