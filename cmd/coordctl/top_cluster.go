package main

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/top"
	"coordd.dev/internal/endpoint"
)

// maxTopTargets limits the endpoints together with the members that top has learned of. All of them share
// the time of one call.
const maxTopTargets = 9

// A topCluster is the top.Cluster of the command line. After the first answer it accepts only nodes of
// that cluster, so that an action never reaches another cluster than the one on the screen.
type topCluster struct {
	reader *nodes                   // used by Read and Discover only
	route  atomic.Pointer[topRoute] // set by Discover, which runs before any action
}

// A topRoute is what actions need to know of the reader's nodes.
type topRoute struct {
	cluster endpoint.Cluster
	targets []string // the one that answered last comes first
}

func (c *topCluster) Read(ctx context.Context, call top.Call) error {
	err := c.reader.call(ctx, "top", call)
	f, ok := errors.AsType[*failure](err)
	if !ok || c.route.Load() == nil {
		return err
	}
	if f.action == "top" && f.reason != "" { // the screen needs no name of the command
		f.action, f.reason = f.reason, ""
	}
	if f.hint == connectionHint("") { // the cluster exists, so nobody should start another one
		f.hint = "check the nodes and the network"
	}
	return f
}

func (c *topCluster) Discover(s *coordv1.StatusResponse) {
	n, a := c.reader, c.reader.app
	if n.cluster.ID == "" {
		n.cluster, n.clusterSelected = endpoint.ClusterOf(s), true
	}
	for _, m := range s.GetMembers() {
		address := m.GetClientAddress()
		allowed := checkEndpoint(address, a.insecure || a.tls.source != nil, a.tokenPath() != "" && a.tls.source == nil) == nil
		if allowed && m.GetId() != s.GetNodeId() && !slices.Contains(n.targets, address) && len(n.targets) < maxTopTargets {
			n.targets, n.conns = append(n.targets, address), append(n.conns, nil)
		}
	}
	c.route.Store(&topRoute{n.cluster, slices.Concat(n.targets[n.current:], n.targets[:n.current])})
}

func (c *topCluster) Change(ctx context.Context, call top.Call) error {
	route := c.route.Load()
	n := &nodes{
		app: c.reader.app, targets: route.targets, conns: make([]*grpc.ClientConn, len(route.targets)),
		cluster: route.cluster, clusterSelected: true,
	}
	defer n.close()
	unknown, tooOld := false, false
	err := n.call(ctx, "", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		err := call(ctx, conn)
		unknown, tooOld = unknown || leavesOutcomeOpen(err), status.Code(err) == codes.Unimplemented
		return err
	})
	if tooOld {
		err = &failure{reason: notUpgraded, hint: upgradeHint}
	}
	return actionError(err, unknown)
}

// leavesOutcomeOpen reports whether a call may have had its effect, although it failed or was cancelled.
func leavesOutcomeOpen(err error) bool {
	if reason := reasonOf(err); reason != coordv1.Reason_REASON_UNSPECIFIED {
		return reason == coordv1.Reason_REASON_UNKNOWN_OUTCOME || reason == coordv1.Reason_REASON_NO_LEADER // idempotent calls get the second
	}
	code := status.Code(err)
	return mayHaveHappened(err) || code == codes.Canceled || code == codes.Internal || code == codes.Unknown
}

func (c *topCluster) Redrive(ctx context.Context, channel, deadLetter string, count int64) (int64, error) {
	route, a := c.route.Load(), *c.reader.app
	a.tls.cluster = route.cluster.String()
	session, err := a.dialSession(ctx, "top", route.targets)
	if err != nil {
		return 0, actionError(err, false)
	}
	defer session.Close() // it holds nothing
	ctx, cancel := a.withAnswerTimeout(ctx)
	defer cancel()
	d, err := session.Describe(ctx, client.KindChan, channel)
	if err != nil {
		return 0, actionError(sessionError("", err), false)
	}
	if d.RetryPolicy.DeadLetter != deadLetter {
		return 0, errors.New("it has another dead-letter channel now; look at it again")
	}
	moved, err := client.NewChan[[]byte](session, channel, client.AnyCapacity).Redrive(ctx, int(count))
	return int64(moved), actionError(sessionError("", err), errors.Is(err, client.ErrUnknown) || ctx.Err() != nil)
}

// An unknownOutcomeError is top.ErrUnknown with its reason.
type unknownOutcomeError struct{ reason string }

func (e *unknownOutcomeError) Error() string { return e.reason }
func (e *unknownOutcomeError) Unwrap() error { return top.ErrUnknown }

// actionError rewords a failure for top, which names the action itself.
func actionError(err error, unknown bool) error {
	f, ok := errors.AsType[*failure](err)
	if !ok {
		return err
	}
	text := f.reason
	if f.action != "" && f.action != "top" { // such as "no coordd at ADDRESS"
		text = (&failure{action: f.action, reason: f.reason}).Error()
	}
	switch {
	case unknown:
		return &unknownOutcomeError{text}
	case f.hint != "" && f.hint != connectionHint(""):
		text += "; " + f.hint
	}
	return errors.New(text)
}
