package run

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/humanize"
)

// Limits of the pause of a worker after its command failed, if the channel has no retry policy. It doubles
// with each failure, because the next element is probably the one that was given back.
const (
	minRetryPause = 100 * time.Millisecond
	maxRetryPause = 10 * time.Second
)

// process runs the command for an element, and acknowledges the element or gives it back. If goOn is false,
// coordctl ends with err.
func (w *elementWorker) process(ctx context.Context, c *client.Client, element elementHold, cmd *process.Command) (goOn bool, err error) {
	child, err := w.runCommand(c, element, cmd)
	goOn = w.source.Follow && child != nil && !child.AskedToEnd()
	switch {
	case err == nil:
		w.pause = minRetryPause
		err = w.acknowledge(ctx, element)
		return goOn && err == nil, err
	case app.AsFailure(err).Code == app.ExitLost:
		return false, err
	}
	reason := w.failureReason(child, err)
	dead, policy := w.giveBack(ctx, c, element, reason)
	paced := dead || policy.MaxAttempts > 0 || policy.Backoff > 0
	_, exited := errors.AsType[app.ExitCode](err)
	goOn = goOn && (exited || paced) // without a policy, a job that hangs would take --max-run again and again
	if goOn || dead {
		w.warnf("%s: %s %s", w.title(), reason, attemptText(element.Attempt, dead, policy))
	}
	if !goOn || paced {
		return goOn, err
	}
	err = w.rest()
	return err == nil, err
}

// failureReason says how the command ended. err comes from runCommand.
func (w *elementWorker) failureReason(c *process.Child, err error) string {
	name := humanize.Quote(w.argv[0])
	exit, exited := errors.AsType[app.ExitCode](err)
	switch {
	case c == nil:
		return err.Error()
	case !exited:
		return name + " ran longer than " + humanize.Duration(w.maxRun)
	}
	s := fmt.Sprintf("%s exited with %d", name, int(exit))
	if sig := c.KilledBy(); sig != 0 {
		s += " (" + unix.SignalName(sig) + ")"
	}
	if c.AskedToEnd() {
		s += " when its worker was told to stop"
	}
	return s
}

// giveBack ends a failed attempt. It returns whether the channel has given the element up, and the
// channel's policy as far as the worker may read it.
func (w *elementWorker) giveBack(ctx context.Context, c *client.Client, element elementHold, reason string) (dead bool, p client.RetryPolicy) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.answerLimit(releaseTimeout))
	defer cancel()
	dead, err := element.Fail(ctx, errors.New(reason)) // after an error, as from an old cluster, it returns without the reason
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

// attemptText says which attempt has failed, and what becomes of the element.
func attemptText(attempt int, dead bool, p client.RetryPolicy) string {
	s := "in attempt " + strconv.Itoa(attempt)
	if p.MaxAttempts >= attempt {
		s += " of " + strconv.Itoa(p.MaxAttempts)
	}
	switch {
	case !dead:
		return s + "; the element will be delivered again"
	case p.DeadLetter == "":
		return s + "; the element goes to the dead-letter channel"
	}
	return s + "; the element goes to " + humanize.Quote(p.DeadLetter)
}

// rest pauses after a failure, unless a signal comes.
func (w *elementWorker) rest() error {
	select {
	case sig := <-w.signals:
		if s, ok := sig.(syscall.Signal); ok {
			return app.ExitCode(app.ExitSignal + int(s))
		}
	case <-time.After(w.pause):
	}
	w.pause = min(2*w.pause, maxRetryPause)
	return nil
}
