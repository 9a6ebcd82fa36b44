package inspect

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
)

const (
	// watchSilence is how long a stream may be silent before it is taken for dead. Nodes send a message
	// every five seconds.
	watchSilence = 15 * time.Second

	// Limits of the pause before a new stream.
	minReconnectPause = 50 * time.Millisecond
	maxReconnectPause = time.Second
)

var (
	errSilent      = errors.New("no message in time")
	errNodeChanged = errors.New("another node answered") // the next stream goes to that one
)

// A watcher follows the changes of objects, over as many streams as that takes.
type watcher struct {
	app    *app.App
	nodes  *app.Nodes
	action string
	req    *coordv1.WatchRequest // After is always the last revision that was handled

	// handle gets each message. restarted says that the present state is to be shown: at the start, and
	// when changes were missed.
	handle func(ctx context.Context, r *coordv1.WatchResponse, restarted bool) error

	started        bool // a message has been handled
	outageReported bool
}

// run handles messages until ctx ends or handle fails. A new stream continues after the last revision.
// At the start, each node is asked once, within --timeout. Later, run tries again for as long as an
// outage lasts, and reports the outage after a second.
func (w *watcher) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopReaderWatch := app.OnReaderGone(w.app.Stdout, func() { cancel(app.WriteError(syscall.EPIPE)) })
	defer stopReaderWatch()
	pause, since := minReconnectPause, time.Now()
	for tries := 1; ; tries++ {
		received, err := w.watchOnce(ctx)
		if received {
			pause, since, w.outageReported = minReconnectPause, time.Now(), false
		}
		var fatal *handlerError
		switch {
		case ctx.Err() != nil: // that may also be why handle failed
			return context.Cause(ctx)
		case errors.As(err, &fatal):
			return fatal.err
		case w.req.GetAfter() > 0 && app.ReasonOf(err) == coordv1.Reason_REASON_INVALID:
			// The revision is in the future, so this is a new cluster.
			w.warnf("%s: the cluster is a new one, whose revisions begin at 1; watching it from the start", w.action)
			w.req.After = nil
			continue
		case errors.Is(err, errNodeChanged):
			continue
		case !isOutage(err) && !app.AnotherNodeMayHelp(err),
			!w.started && (isOutage(err) || tries >= w.nodes.Len()): // an outage in handle means that all nodes were asked
			return w.failure(err)
		}
		if w.started && !w.outageReported && time.Since(since) > app.QuietPeriod {
			w.warnf("%s: lost the connection to %s: %s; trying again", w.action, w.nodes, w.failure(err).Reason)
			w.outageReported = true
		}
		w.nodes.Advance()
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		pause = min(2*pause, maxReconnectPause)
	}
}

func (w *watcher) warnf(format string, args ...any) {
	fmt.Fprintf(w.app.Stderr, "coordctl: "+format+"\n", args...)
}

// failure returns the failure for the error of a stream.
func (w *watcher) failure(err error) *app.Failure {
	if fail, ok := errors.AsType[*app.Failure](err); ok {
		return fail
	}
	return app.CallError(w.action, w.nodes.String(), err)
}

// watchOnce opens one stream and handles its messages. received reports whether there were any.
func (w *watcher) watchOnce(ctx context.Context) (received bool, err error) {
	conn, err := w.nodes.Conn()
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := watchSilence
	if !w.started {
		limit = time.Duration(w.app.Timeout) / time.Duration(w.nodes.Len())
	}
	silence := time.AfterFunc(limit, func() { cancel(errSilent) })
	defer silence.Stop()
	defer func() {
		if errors.Is(context.Cause(ctx), errSilent) {
			err = status.Error(codes.DeadlineExceeded, errSilent.Error())
		}
	}()
	stream, err := coordv1.NewInspectServiceClient(conn).Watch(ctx, w.req)
	if err != nil {
		return false, err
	}
	for restarted := w.req.After == nil; ; restarted = false {
		r, err := stream.Recv()
		if err != nil {
			return received, err
		}
		silence.Stop()
		if w.started && restarted && r.GetPresent() == nil {
			r.Skipped = r.GetRevision() // all changes of the new cluster were missed
		}
		if err := w.handle(ctx, r, restarted || r.GetSkipped() > 0); isOutage(err) {
			return received, err // After stays the same, so that r comes again
		} else if err != nil {
			return received, &handlerError{err}
		}
		received, w.started = true, true
		w.req.After = new(max(w.req.GetAfter(), r.GetRevision()))
		if now, err := w.nodes.Conn(); err != nil || now != conn {
			return received, errNodeChanged // handle had to ask another node, which closed conn
		}
		silence.Reset(watchSilence)
	}
}

// isOutage reports whether handle failed because no node answered its calls.
func isOutage(err error) bool {
	fail, ok := errors.AsType[*app.Failure](err)
	return ok && (fail.Code == app.ExitUnavailable || fail.Code == app.ExitTimeout)
}

// A handlerError is an error of handle that ends the watch.
type handlerError struct{ err error }

func (h *handlerError) Error() string { return h.err.Error() }
