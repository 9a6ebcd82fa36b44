package run

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/humanize"
)

// process runs the command for an element, and then acknowledges the element or returns it to the channel. If
// goOn is false, coordctl exits with err.
func (w *elementWorker) process(ctx context.Context, c *client.Client, element elementHold, cmd *process.Command) (goOn bool, err error) {
	child, err := w.runTask(c, element, cmd)
	rejection := element.rejection.Take()
	stopping := child != nil && child.AskedToEnd()
	goOn = w.source.Follow && !stopping
	switch {
	case err == nil:
		w.backoff.Succeeded()
		return w.survive(ctx, goOn, element, w.complete(ctx, element))
	case app.AsFailure(err).Code == app.ExitLost:
		return w.survive(ctx, goOn, element, err)
	case stopping && app.AsFailure(err).Code != app.ExitTimeout:
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
		defer cancel()
		_ = element.Requeue(ctx) // if this fails, the element is redelivered when the lease expires
		return false, err
	}
	reason := w.failureReason(child, err)
	if rejection != "" {
		reason += " after a call was rejected: " + rejection
	}
	exit, exited := errors.AsType[app.ExitCode](err)
	if exited && int(exit) == w.source.RejectCode && w.reject(ctx, element, reason) {
		w.backoff.Succeeded()
		return goOn, err
	}
	dead, policy := w.giveBack(ctx, c, element, reason)
	limited := dead || policy.MaxAttempts > 0 || policy.Backoff > 0
	// After a timeout, continue only if a retry policy applies. Otherwise an element that makes the command
	// hang would be retried endlessly, and take --max-run each time.
	goOn = goOn && child != nil && (exited || limited)
	if goOn || dead {
		w.warnf("%s: %s %s", w.title(), reason, attemptText(element.Attempt, dead, policy))
	}
	if !goOn {
		return false, err
	}
	w.backoff.Failed(element.Attempt)
	err = w.rest(ctx)
	return err == nil, err
}

// survive reports whether the worker should continue with the next element. A non-nil err means that
// the current element might no longer be reserved for this worker. With --follow, the worker prints the
// error as a warning and continues.
func (w *elementWorker) survive(ctx context.Context, follow bool, element elementHold, err error) (goOn bool, _ error) {
	if err == nil || !follow {
		return follow, err
	}
	w.warnf("%s; continuing", err)
	// The cluster is waiting for a revoked element to be returned, and would otherwise end the session.
	if isRevoked(element.Err()) {
		ctx, cancel := context.WithTimeout(ctx, w.answerLimit(releaseTimeout))
		defer cancel()
		_ = element.Nack(ctx) // Nack's error only repeats the loss that was reported above
	}
	return true, nil
}

// failureReason describes how the command ended. err is the error from runCommand.
func (r *runner) failureReason(c *process.Child, err error) string {
	name := humanize.Quote(r.argv[0])
	exit, exited := errors.AsType[app.ExitCode](err)
	switch {
	case c == nil:
		return err.Error()
	case !exited:
		return name + " ran longer than " + humanize.Duration(r.maxRun)
	}
	s := fmt.Sprintf("%s exited with %d", name, int(exit))
	if sig := c.KilledBy(); sig != 0 {
		s += " (" + unix.SignalName(sig) + ")"
	}
	return s
}

// reject makes an element a dead letter, and reports whether the cluster has confirmed that.
func (w *elementWorker) reject(ctx context.Context, element elementHold, reason string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
	defer cancel()
	err := element.Reject(ctx, errors.New(reason))
	switch {
	case err == nil:
		w.warnf("%s: %s; the element was rejected and moved to the dead-letter channel", w.title(), reason)
	case errors.Is(err, client.ErrInvalid):
		w.warnf("%s: --reject-exit-code needs a dead-letter channel; pass --max-attempts or --dead", w.title())
	default:
		w.warnf("%s: %s", w.title(), err)
	}
	return err == nil
}

// giveBack ends a failed attempt. It reports whether the element became a dead letter, and returns the
// channel's retry policy if the worker can determine it.
func (w *elementWorker) giveBack(ctx context.Context, c *client.Client, element elementHold, reason string) (dead bool, p client.RetryPolicy) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
	defer cancel()
	// If Fail returns an error, as it does on an old cluster, the element is still given back, but without the reason.
	dead, err := element.Fail(ctx, errors.New(reason))
	if w.source.Policy != nil {
		p = *w.source.Policy
	}
	if err != nil || !dead && !w.source.Follow {
		return false, p
	}
	if d, err := c.Describe(ctx, client.KindChan, w.claim.Name); err == nil {
		p = d.RetryPolicy
	}
	return dead, p
}

// attemptText describes which attempt failed, and what happens to the element next.
func attemptText(attempt int, dead bool, p client.RetryPolicy) string {
	s := "on attempt " + strconv.Itoa(attempt)
	if p.MaxAttempts >= attempt {
		s += " of " + strconv.Itoa(p.MaxAttempts)
	}
	switch {
	case !dead:
		return s + "; the element will be delivered again"
	case p.DeadLetter == "":
		return s + "; the element was moved to the dead-letter channel"
	}
	return s + "; the element was moved to " + humanize.Quote(p.DeadLetter)
}

// rest backs off after a failure. A signal interrupts the backoff.
func (w *elementWorker) rest(ctx context.Context) error {
	if w.backoff.Pause() == 0 {
		return nil
	}
	if w.backoffLog.ShouldLog() {
		w.warnf("%s: backing off for up to %s between elements until one succeeds; use --max-worker-backoff to change this", w.title(), humanize.Duration(w.backoff.Max))
	}
	defer w.backoff.Paused()
	ctx, cancel := context.WithTimeout(ctx, w.backoff.Pause())
	defer cancel()
	if e := w.awaitSignal(ctx); e != nil {
		return app.ExitCode(app.ExitSignal + int(e.Sig))
	}
	return nil
}
