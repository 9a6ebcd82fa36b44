package server

import (
	"context"
	"path"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
)

// checkLeaderAccess rejects calls that are unsafe to forward. While access control is being rolled out, this node
// might have a credentials file when the leader does not. Such a leader would not hide other teams' names and usage
// in its responses.
//
// The error includes the leader's address, so that the client can call the leader directly. Renewals and releases
// are always forwarded.
func (s *Server) checkLeaderAccess(ctx context.Context, to route, method string, rule admission.MethodRule) error {
	switch {
	case !s.admission.HasRights(), admission.PrincipalOf(ctx) == "", rule.RenewsOrReleases():
		return nil
	case strings.HasPrefix(method, protocolPrefix+"ClusterService/"): // this service has nothing to hide
		return nil
	}
	leaderHas, err := s.forward.hasRights(ctx, to)
	if err != nil || leaderHas || s.admission.SeesEverything(ctx) {
		return err
	}
	return apierror.AccessControlDiffers(path.Base(method), s.leadership.LeaderAddress())
}

// A nodeConn is a connection to another node.
type nodeConn struct {
	*grpc.ClientConn
	hasRights atomic.Pointer[bool] // whether the connected process has a credentials file; nil if unknown
	probing   chan struct{}        // a semaphore, so that concurrent calls share one probe
}

// hasRights reports whether a node has a credentials file. It finds out by making one anonymous call per
// connection.
func (f *forwarder) hasRights(ctx context.Context, to route) (bool, error) {
	f.mu.Lock()
	conn := f.conns[to]
	f.mu.Unlock()
	if has := conn.knownRights(); has != nil {
		return *has, nil
	}
	ctx, c, err := f.begin(admission.WithNodeCaller(ctx, "", "", f.cfg.NodeID), to, coordv1.ClusterService_Status_FullMethodName)
	if err != nil {
		return false, err
	}
	defer c.end(nil)
	has, err := c.conn.probeRights(ctx)
	if err != nil {
		return false, c.callError(ctx, err, coordv1.Reason_REASON_NO_LEADER)
	}
	return has, nil
}

// knownRights returns the result of the last probe for a credentials file. It returns nil if c is nil, if there has
// been no probe, or if the connection was lost after the probe.
func (c *nodeConn) knownRights() *bool {
	if c == nil || c.GetState() != connectivity.Ready {
		return nil
	}
	return c.hasRights.Load()
}

func (c *nodeConn) probeRights(ctx context.Context) (bool, error) {
	select {
	case c.probing <- struct{}{}:
		defer func() { <-c.probing }()
	case <-ctx.Done():
		return false, status.FromContextError(ctx.Err()).Err()
	}
	if has := c.knownRights(); has != nil {
		return *has, nil
	}
	_, err := coordv1.NewClusterServiceClient(c).Status(ctx, &coordv1.StatusRequest{})
	has := status.Code(err) == codes.Unauthenticated
	if err != nil && !has {
		return false, err
	}
	c.hasRights.Store(&has)
	return has, nil
}

// describeAccess summarizes this node's access control settings for StatusResponse.access_control.
func (s *Server) describeAccess() string {
	text := "no credentials file"
	if s.cfg.Rights != nil {
		text = "credentials file " + s.cfg.Rights.Fingerprint()
	}
	if s.cfg.ClientCertAuth {
		text += ", --client-cert-auth"
	}
	return text
}
