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
	"coordd.dev/internal/display"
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
		_ = element.Requeue(ctx) // if this times out, leave keeps trying
		return false, err
	}
	reason := errors.New(w.failureReason(child, err))
	if rejection != nil {
		reason = fmt.Errorf("%w after a call was rejected: %w", reason, rejection)
	}
	exit, exited := errors.AsType[app.ExitCode](err)
	if exited && int(exit) == w.source.RejectCode && w.reject(ctx, c, element, reason) {
		return goOn, err
	}
	f := w.giveBack(ctx, c, element, reason)
	limited := f.dead || f.policy.MaxAttempts > 0 || f.policy.Backoff > 0
	// After a timeout, continue only if a retry policy applies. Otherwise an element that makes the command
	// hang would be retried endlessly, and take --max-run each time.
	goOn = goOn && child != nil && (exited || limited)
	if goOn || f.dead {
		w.warnf("%s: %s %s; the element %s", w.title(), reason, attemptText(element.Attempt, f.policy), f)
	}
	if !goOn {
		return false, err
	}
	if w.backoff.Failed(element.Attempt); w.backoff.Active() && w.backoffLog.ShouldLog() {
		w.warnf("%s: backing off for up to %s between retries until an element succeeds; use --max-worker-backoff to change this",
			w.title(), display.Duration(w.backoff.Max))
	}
	return true, nil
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
	name := display.Quote(r.argv[0])
	exit, exited := errors.AsType[app.ExitCode](err)
	switch {
	case c == nil:
		return err.Error()
	case !exited:
		return name + " ran longer than " + display.Duration(r.maxRun)
	}
	s := fmt.Sprintf("%s exited with %d", name, int(exit))
	if sig := c.KilledBy(); sig != 0 {
		s += " (" + unix.SignalName(sig) + ")"
	}
	return s
}

// reject makes an element a dead letter, and reports whether the cluster has confirmed that.
func (w *elementWorker) reject(ctx context.Context, c *client.Client, element elementHold, reason error) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
	defer cancel()
	err := element.Reject(ctx, reason)
	switch {
	case err == nil:
		w.warnf("%s: %s; the element was rejected and %s", w.title(), reason, w.lookUpFate(ctx, c, true))
	case errors.Is(err, client.ErrInvalid):
		w.warnf("%s: --reject-exit-code needs a dead-letter channel; pass --max-attempts or --dead", w.title())
	default:
		w.warnf("%s: %s", w.title(), err)
	}
	return err == nil
}

// giveBack ends a failed attempt.
func (w *elementWorker) giveBack(ctx context.Context, c *client.Client, element elementHold, reason error) fate {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
	defer cancel()
	// If Fail returns an error, the element is still given back, but without the reason.
	dead, err := element.Fail(ctx, reason)
	if err != nil || !dead && !w.source.Follow {
		return w.assumedFate(false)
	}
	return w.lookUpFate(ctx, c, dead)
}

// A fate is what happened to an element after a failed attempt.
type fate struct {
	dead   bool
	policy client.RetryPolicy // zero if there is none, or if it is unknown

	described bool // the cluster has described the channel
	setAside  bool // the channel has dead letters that its dead-letter channel cannot accept
}

// assumedFate returns what the worker knows without asking the cluster.
func (w *elementWorker) assumedFate(dead bool) fate {
	if w.source.Policy == nil {
		return fate{dead: dead}
	}
	return fate{dead: dead, policy: *w.source.Policy}
}

func (w *elementWorker) lookUpFate(ctx context.Context, c *client.Client, dead bool) fate {
	d, err := c.Describe(ctx, client.KindChan, w.claim.Name)
	if err != nil {
		return w.assumedFate(dead)
	}
	return fate{dead: dead, policy: d.RetryPolicy, described: true, setAside: d.SetAside > 0}
}

// String returns the rest of a sentence that begins with "the element".
func (f fate) String() string {
	switch {
	case !f.dead:
		return "will be delivered again"
	case !f.described || f.policy.DeadLetter == "":
		return "is now a dead letter"
	case f.setAside: // dead letters move in order, so this one is among them
		return "is set aside, because " + display.Quote(f.policy.DeadLetter) + " is closed, is full or has a different codec"
	}
	return "was moved to " + display.Quote(f.policy.DeadLetter)
}

// attemptText describes which attempt failed.
func attemptText(attempt int, p client.RetryPolicy) string {
	s := "on attempt " + strconv.Itoa(attempt)
	if p.MaxAttempts >= attempt {
		s += " of " + strconv.Itoa(p.MaxAttempts)
	}
	return s
}
