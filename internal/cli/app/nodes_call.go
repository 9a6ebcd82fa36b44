package app

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// retryInterval is how long [Nodes.Retry] waits before trying the nodes again.
const retryInterval = 200 * time.Millisecond

// keyRetryInterval is how long [Nodes.Stream] waits for the nodes to fetch the key that signed the token.
const keyRetryInterval = time.Second

// An RPC makes a call to one node. It must use the given context, which carries the cluster id.
type RPC = func(context.Context, grpc.ClientConnInterface) error

// An Attempt holds the state of one attempt by [Nodes.Stream] to call a node.
type Attempt struct {
	Conn grpc.ClientConnInterface

	// Idle is the inactivity timer, initially set to --timeout. If it fires, the attempt fails with a
	// timeout. Reset the timer before waiting for the node, and stop it during local work.
	Idle *time.Timer

	// Final prevents failover to the next node. Set it when the operation has progressed too far to be
	// restarted.
	Final bool

	left int // nodes not tried yet, including this one
}

// Stream runs f against each node in turn until f succeeds. It stops early on errors that failover
// cannot fix. There is no overall deadline. If f returns a [Failure] or an [ExitCode], Stream returns
// it unchanged. Any other error is treated as a gRPC error and converted to a Failure. While the nodes
// are fetching the key that signed the token, Stream retries for up to --timeout.
//
// Call, Retry and Watch are built on Stream. They rely on it to verify the cluster's identity, to fail
// over, and to track whether a failed call might have taken effect.
func (n *Nodes) Stream(ctx context.Context, action string, f func(context.Context, *Attempt) error) error {
	if err := n.selectCluster(ctx); err != nil {
		return WrongClusterFailure(action, err)
	}
	for deadline := time.Now().Add(n.timeout()); ; {
		try := &Attempt{left: len(n.targets)}
		err := n.tryEach(ctx, action, try, f)
		fail, ok := errors.AsType[*Failure](err)
		if !ok || !rpcerror.Decode(fail.Err).IsKeyPending() || fail.MaybeDone || try.Final {
			return err
		}
		// Retry only if there is enough time for another full round, because a timeout would make the outcome unknown.
		if end, ok := ctx.Deadline(); ok {
			deadline = end
		}
		if time.Until(deadline) < 2*keyRetryInterval || !sleep.For(ctx, keyRetryInterval) {
			return err
		}
	}
}

// tryEach makes one round of attempts for [Nodes.Stream].
func (n *Nodes) tryEach(ctx context.Context, action string, try *Attempt, f func(context.Context, *Attempt) error) error {
	var failed error // the most informative error
	var reasons []string
	maybeDone := false
	for ; try.left > 0 && !try.Final; try.left-- {
		target, token := n.Target(), n.app.currentToken()
		err := n.attempt(ctx, try, f)
		if rpcerror.ReasonOf(err) == coordv1.Reason_REASON_UNAUTHENTICATED && !try.Final && n.app.currentToken() != token {
			err = n.attempt(ctx, try, f) // the token was replaced while the call was in flight
		}
		if _, exit := errors.AsType[ExitCode](err); err == nil || exit {
			return err
		}
		maybeDone = maybeDone || MayHaveHappened(err)
		reasons = append(reasons, target+": "+CallError("", target, err).Reason)
		if rpcerror.ReasonOf(err) == coordv1.Reason_REASON_UNAUTHENTICATED {
			n.Close() // only a new connection presents a rotated certificate
		}
		if AnotherNodeMayHelp(err) {
			n.advance()
		} else {
			try.Final = true
		}
		if try.Final || ErrorRank(err) >= ErrorRank(failed) {
			failed = err
		}
	}
	fail := CallError(action, n.String(), failed)
	fail.MaybeDone = maybeDone
	if rpcerror.ReasonOf(failed) == coordv1.Reason_REASON_NO_LEADER && len(reasons) > 1 {
		fail.Reason, fail.Hint = "no leader at "+strings.Join(reasons, ", nor at "), "try again"
	}
	return fail
}

// attempt runs f against the current node.
func (n *Nodes) attempt(ctx context.Context, try *Attempt, f func(context.Context, *Attempt) error) (err error) {
	if n.conn == nil {
		if n.conn, err = n.app.dialNode(n.Target()); err != nil {
			return err
		}
	}
	if n.cluster.ID != "" {
		ctx = metadata.NewOutgoingContext(ctx, metadata.Pairs(endpoint.MetadataKey, n.cluster.String()))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	try.Conn, try.Idle = n.conn, time.AfterFunc(n.timeout(), func() { cancel(ErrNoAnswer) })
	defer try.Idle.Stop()
	if err = f(ctx, try); status.Code(err) == codes.Canceled && errors.Is(context.Cause(ctx), ErrNoAnswer) {
		return status.Error(codes.DeadlineExceeded, ErrNoAnswer.Error())
	}
	if err == nil {
		n.lastResponse = time.Now()
	}
	return err
}

// Call is like [Nodes.Stream], but for unary calls. It returns within --timeout. Before each attempt,
// it divides the remaining time equally among the nodes that it has not yet tried. A node that has
// just responded gets at least half, because it is more likely to be slow than dead.
func (n *Nodes) Call(ctx context.Context, action string, f RPC) error {
	ctx, cancel, err := n.withTimeout(ctx, action)
	if err != nil {
		return err
	}
	defer cancel()
	deadline, _ := ctx.Deadline()
	return n.Stream(ctx, action, func(ctx context.Context, try *Attempt) error {
		shares := try.left
		if time.Since(n.lastResponse) < recentResponse {
			shares = min(shares, 2)
		}
		ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/time.Duration(shares))
		defer cancel()
		return f(ctx, try.Conn)
	})
}

// Retry repeats [Nodes.Call] until it succeeds, retryable returns false, or --timeout expires. The
// call must be idempotent.
func (n *Nodes) Retry(ctx context.Context, action string, f RPC, retryable func(*Failure) bool) error {
	ctx, cancel, err := n.withTimeout(ctx, action)
	if err != nil {
		return err
	}
	defer cancel()
	var last *Failure
	for maybeDone := false; ; {
		err := n.Call(ctx, action, f)
		fail, ok := errors.AsType[*Failure](err)
		if !ok {
			return err
		}
		if last == nil || fail.Code != ExitTimeout { // keep the previous failure, which says more than a timeout
			last = fail
		}
		maybeDone = maybeDone || fail.MaybeDone
		last.MaybeDone = maybeDone
		if !retryable(fail) || !sleep.For(ctx, retryInterval) {
			return last
		}
	}
}

// CallAnyNode is a convenience wrapper around [Nodes.Call] for commands that make a single call.
func (a *App) CallAnyNode(ctx context.Context, action string, f RPC) error {
	return a.WithNodes(func(n *Nodes) error { return n.Call(ctx, action, f) })
}

// RetryAnyNode is like [App.CallAnyNode], but retries while the cluster is unavailable, for example
// during a leader change.
func (a *App) RetryAnyNode(ctx context.Context, action string, f RPC) error {
	return a.WithNodes(func(n *Nodes) error { return n.Retry(ctx, action, f, (*Failure).IsOutage) })
}
