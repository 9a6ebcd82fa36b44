package run

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
)

// errWaitOver is the cause of a context that was cancelled because -w expired.
var errWaitOver = errors.New("--wait timed out")

// acquire waits until r.claim is held. It opens a session if c is nil, and returns the client even on
// error, so that the caller can close it. If a signal races with the grant, the signal wins, because no
// command has run yet.
func (r *runner) acquire(ctx context.Context, c *client.Client) (*client.Client, Hold, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wait := r.cancelOnSignal(ctx, cancel)
	var hold Hold
	var err error
	if c == nil {
		if c, err = r.connect(ctx); err == nil {
			r.lookUpCluster(ctx)
			err = r.checkAncestors(ctx, c)
		}
	}
	if err == nil {
		hold, err = r.waitForHold(ctx, c)
	}
	cancel(nil)
	if e := wait(); e != nil {
		return c, hold, app.ExitCode(app.ExitSignal + int(e.Sig))
	}
	return c, hold, err
}

// cancelOnSignal cancels ctx on the first termination signal. The returned function blocks until ctx is done.
// It then returns that signal, or nil if ctx was cancelled for another reason first.
func (r *runner) cancelOnSignal(ctx context.Context, cancel context.CancelCauseFunc) (wait func() *app.SignalError) {
	first := make(chan *app.SignalError, 1)
	go func() { // exits when ctx is done
		defer close(first)
		if e := r.awaitSignal(ctx); e != nil {
			first <- e
			cancel(e)
		}
	}()
	return func() *app.SignalError { return <-first }
}

// awaitSignal returns the first termination signal, or nil when ctx is done. It drops other signals, such
// as logrotate's USR1, because they are meant for a command.
func (r *runner) awaitSignal(ctx context.Context) *app.SignalError {
	for {
		select {
		case sig := <-r.signals:
			if s, ok := sig.(syscall.Signal); ok && process.AsksToEnd(s) {
				return &app.SignalError{Sig: s}
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// answerLimit returns how long to wait for a response: --timeout if it is set, and d otherwise.
func (r *runner) answerLimit(d time.Duration) time.Duration {
	if r.answerTimeout != 0 {
		return r.answerTimeout
	}
	return d
}

// connect opens a session. It fails quickly if no node is reachable. If the nodes respond but have no
// leader, it keeps retrying for as long as -w allows.
func (r *runner) connect(ctx context.Context) (*client.Client, error) {
	limit := r.answerLimit(dialTimeout)
	// -w is meant to limit the wait for other clients, so allow at least a second for connecting.
	if r.answerTimeout == 0 && r.wait > 0 {
		limit = min(limit, max(r.wait, app.QuietPeriod))
	}
	begin := time.Now()
	stopNotice := reportSlowDial(r.App, r.targets, limit)
	c, err := r.dial(ctx, limit)
	stopNotice()
	for reported := false; worthRetrying(err) && ctx.Err() == nil; reported = true {
		left := dialTimeout
		if r.wait > 0 {
			left = min(left, r.wait-time.Since(begin))
		}
		if r.nonblock || r.answerTimeout != 0 || left <= 0 {
			fail := app.DialError(r.title(), r.targets, err, limit, app.ExitCoordctl)
			fail.Hint = "could not determine whether anyone holds " + display.Quote(r.claim.Name) + "; try again"
			return nil, fail
		}
		if !reported {
			r.warnf("waiting for %s: %s", display.Quote(r.claim.Name), app.DialReason(err))
		}
		c, err = r.dial(ctx, left)
	}
	if err != nil {
		return nil, app.DialError(r.title(), r.targets, err, limit, app.ExitCoordctl)
	}
	return c, nil
}

// reportSlowDial prints a notice after a short delay to show that coordctl is still connecting.
// Calling stop cancels the notice.
func reportSlowDial(a *app.App, targets []string, limit time.Duration) (stop func()) {
	return app.RunAfter(app.QuietPeriod, func() {
		fmt.Fprintf(a.Log(), "coordctl: no response from %s yet; retrying for up to %s\n", strings.Join(targets, ","), display.Duration(limit))
	})
}

func (r *runner) dial(ctx context.Context, limit time.Duration) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	name := "coordctl " + r.verb
	if len(r.argv) > 0 {
		name = filepath.Base(r.argv[0])
	}
	return r.Dial(ctx, r.targets, name,
		client.WithTTL(r.ttl), client.WithEndEarly(r.killAfter), client.WithOnLost(r.onLost))
}

// worthRetrying reports whether a later dial may succeed, because the cluster has no leader yet or is being
// restored. A refused connection is not retried.
func worthRetrying(err error) bool {
	return errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrRestoring)
}

// waitForHold acquires r.claim. If the wait is long, it tells the user who the current holder is.
func (r *runner) waitForHold(ctx context.Context, c *client.Client) (Hold, error) {
	if r.nonblock {
		limit := r.answerLimit(dialTimeout)
		ctx, cancel := context.WithTimeoutCause(ctx, limit, errors.New("no response within "+display.Duration(limit)))
		defer cancel()
		hold, err := r.claim.Acquire(ctx, c)
		return hold, r.acquireError(err, "")
	}
	waiting, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	p := r.reportProgress(waiting, giveUp, c)
	hold, err := r.claim.Acquire(waiting, c)
	for r.claim.retrier != nil && r.claim.retrier.Retry(waiting, r.Log(), r.title(), err) {
		hold, err = r.claim.Acquire(waiting, c)
	}
	status := p.stop()
	if status == "" && errors.Is(err, errWaitOver) {
		var fail *app.Failure
		if status, fail = r.confirmConflict(ctx, c); fail != nil {
			return nil, fail
		}
	}
	return hold, r.acquireError(err, status)
}
