package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// watchIdleTimeout is how long a watch may be silent before its stream is considered dead. Nodes send
// a heartbeat every five seconds.
const watchIdleTimeout = 15 * time.Second

// A WatchHandler processes one message from a watch. If restarted is true, the watch has just started
// or has missed changes, and the handler should show the current state.
//
// The handler may make its own calls through the watch's [Nodes]. If such a call fails with a transient
// error, the message is delivered again.
type WatchHandler func(ctx context.Context, r *coordv1.WatchResponse, restarted bool) error

// Watch calls handle for each message until ctx is cancelled, handle fails, or standard output is
// closed. If no node responds initially, Watch returns an error. Otherwise it follows the error
// policy, and resumes after the last revision that it handled.
func (n *Nodes) Watch(ctx context.Context, action string, req *coordv1.WatchRequest, handle WatchHandler) error {
	return n.app.UntilReaderGone(ctx, (&watcher{Nodes: n, action: action, req: req, handle: handle}).run)
}

type watcher struct {
	*Nodes
	action string
	req    *coordv1.WatchRequest // req.After is the last revision that was handled
	handle WatchHandler

	retrier  Retrier
	started  bool // a message has been handled
	failures int  // streams that have failed since the last message
}

func (w *watcher) run(ctx context.Context) error {
	var outageBegan time.Time // zero once the outage has been reported
	for ctx.Err() == nil {
		err := w.Stream(ctx, w.action, w.follow)
		fail, ok := errors.AsType[*Failure](err)
		switch {
		case err == nil, ctx.Err() != nil:
			continue
		case !ok, !w.started && IsOutage(err):
			return err
		case w.clusterReplaced(fail.Err):
			fmt.Fprintf(w.app.Stderr, "coordctl: %s: the cluster was replaced and its revisions start at 1; restarting the watch\n", w.action)
			w.req.After, w.clusterSelected = nil, false
			continue
		}
		if err = w.FollowRestore(ctx, w.action, err); !w.retrier.Survives(err) {
			return err
		}
		if w.failures++; w.failures == 1 {
			outageBegan = time.Now()
		}
		if IsOutage(err) && !outageBegan.IsZero() && time.Since(outageBegan) > QuietPeriod {
			fmt.Fprintf(w.app.Stderr, "coordctl: %s: lost the connection to %s: %s; trying again\n", w.action, w.Nodes, fail.Reason)
			outageBegan = time.Time{}
		}
		w.retrier.Retry(ctx, w.app.Stderr, w.action, err) // the loop checks ctx
	}
	return context.Cause(ctx)
}

// clusterReplaced reports whether err indicates that the watched cluster has been replaced, in which
// case the watch must start over. A replacement cluster is recognizable because it rejects the old
// revision or cluster ID. However, if the user asked for a specific cluster, a rejected cluster ID is
// treated as an ordinary error.
func (w *watcher) clusterReplaced(err error) bool {
	reason := rpcerror.ReasonOf(err)
	return w.req.After != nil && (reason == coordv1.Reason_REASON_INVALID ||
		reason == coordv1.Reason_REASON_WRONG_CLUSTER && w.app.NamedCluster().ID == "")
}

// follow opens one watch stream and passes its messages to the handler. The stream shares its
// connection with the handler's own calls, so it is closed if one of those calls fails over to another
// node. In that case, follow returns nil so that the caller opens a new stream.
func (w *watcher) follow(ctx context.Context, try *Attempt) error {
	try.Idle.Reset(w.timeout() / time.Duration(len(w.targets)))
	// Once the watch has started, disable failover, so that [watcher.run] backs off before it tries the next node.
	if try.Final = w.started; w.started {
		try.Idle.Reset(watchIdleTimeout)
	}
	stream, err := coordv1.NewInspectServiceClient(try.Conn).Watch(ctx, w.req)
	if err != nil {
		return err
	}
	for try.Conn == w.conn {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		try.Idle.Stop()
		restarted := w.req.After == nil
		if w.started && restarted && r.GetPresent() == nil {
			r.Skipped = r.GetRevision() // all changes of the new cluster were missed
		}
		if err := w.handle(ctx, r, restarted || r.GetSkipped() > 0); err != nil {
			return err
		}
		w.started, try.Final, w.failures, w.replaced = true, true, 0, time.Time{}
		w.retrier.Succeeded()
		w.req.After = new(max(w.req.GetAfter(), r.GetRevision()))
		try.Idle.Reset(watchIdleTimeout)
	}
	return nil
}
