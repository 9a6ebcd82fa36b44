package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/retry"
)

// A cronReplica is one of the processes that share a job. When a tick is due by its own clock, it does this:
//
//  1. It waits for the lock of the job, and so stands by while another replica runs the command.
//  2. It reads the record. If that says "running", the previous holder was interrupted.
//  3. It stores "running", runs the command, stores how that ended, and releases the lock.
//
// A separate once object per tick would not work, because a replica could not distinguish an interrupted tick
// from a missed one, or a missed tick from one that predates the job.
type cronReplica struct {
	*runner
	rules  cronRules
	client *client.Client // nil until the cluster has answered
	store  cronStore

	// The lock has its own retrier because it requires a separate permission. A successful read of the record does
	// not show that the replica may acquire the lock.
	retrier, lockRetrier app.Retrier
	logLimit, overrunLog retry.LogLimit

	started  time.Time
	adopted  bool      // rules.since is known
	checked  time.Time // when the replica started, or last found that no tick was due
	trouble  string    // the last reported reason why the replica is blocked, or ""
	stopping bool      // a termination signal has arrived
}

// cronRetryPause is the backoff after a failed call to the cluster.
const cronRetryPause = time.Second

// run runs the replica until it receives a signal or encounters a permanent error.
func (r *cronReplica) run(ctx context.Context) error {
	defer func() {
		if r.client != nil {
			r.release(ctx, r.client, nil)
		}
	}()
	r.reportf("the next tick is %s", r.rules.schedule.Format(r.rules.schedule.Next(r.checked)))
	for !r.stopping && ctx.Err() == nil {
		if err := r.takeTurn(ctx); err != nil && !r.stopping && ctx.Err() == nil {
			if !errors.Is(err, errRecordChanged) && !r.retrier.Survives(err) {
				return r.fatal(err)
			}
			r.reportTrouble(err)
			_ = r.untilSignal(ctx, 0, func(ctx context.Context) error {
				sleep.For(ctx, cronRetryPause)
				return nil
			})
		}
	}
	return nil
}

// takeTurn waits for a tick and the lock, and runs the command unless another replica has done so.
func (r *cronReplica) takeTurn(ctx context.Context) error {
	var hold *client.Hold
	err := r.untilSignal(ctx, 0, func(ctx context.Context) (err error) {
		if err = r.awaitTick(ctx); err == nil {
			hold, err = r.lock(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = hold.Unlock(ended) // the client finishes unlocking in the background
	}()
	if r.stopping {
		return nil
	}
	var record cronRecord
	err = r.untilSignal(client.ContextWithHold(ctx, hold), r.answerLimit(releaseTimeout), func(ctx context.Context) (err error) {
		record, err = r.advance(ctx, hold.Token())
		return err
	})
	switch {
	case err != nil || record.State != tickRunning:
		return err
	case r.stopping:
		r.giveBack(ctx, record)
		return nil
	}
	return r.runTick(ctx, hold, record)
}

// lock waits for the job's lock.
func (r *cronReplica) lock(ctx context.Context) (*client.Hold, error) {
	hold, err := r.client.Mutex(r.claim.Name).LockContext(ctx)
	if err == nil {
		r.lockRetrier.Succeeded()
	} else if !r.lockRetrier.Survives(err) {
		return nil, r.fatal(err)
	}
	return hold, err
}

// awaitTick blocks until a tick is due or running.
func (r *cronReplica) awaitTick(ctx context.Context) error {
	if r.client == nil {
		c, err := r.dial(ctx, r.answerLimit(dialTimeout))
		if err != nil {
			return err
		}
		r.client, r.store = c, newCronStore(c, r.claim.Name)
		if err := r.checkAncestors(ctx, c); err != nil {
			return err
		}
	}
	for s := r.rules.schedule; ; {
		last, err := r.load(ctx)
		if err != nil {
			return err
		}
		now := wallClock()
		if _, due := r.rules.next(last, now); due {
			return nil
		}
		r.checked = now
		if ahead := last.Tick.Sub(now); ahead > maxClockDifference {
			r.reportf("the last tick, %s, is %s ahead of the local clock, so the job will not run before then. Check this host's clock. If another host's clock was wrong, reset the job with: %sdelete map %s",
				s.Format(last.Tick), display.Duration(ahead), r.CommandPrefix(), shell.Operand(r.claim.Name))
		}
		// Sleep in short steps, because timers do not account for clock adjustments or a suspended machine.
		for tick := s.Next(now); s.Next(now).Equal(tick); now = wallClock() {
			if !sleep.For(ctx, min(tick.Sub(now), process.SuspendCheckInterval)) {
				return ctx.Err()
			}
		}
	}
}

// load reads the record. It gives up after --timeout, so that the user learns of an outage.
func (r *cronReplica) load(ctx context.Context) (cronRecord, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, r.answerLimit(dialTimeout), app.ErrNoAnswer)
	defer cancel()
	last, err := r.store.load(ctx, slices.MinFunc([]time.Time{r.checked, wallClock()}, time.Time.Compare))
	if err == nil && !r.adopted {
		r.rules.since, err = r.store.adopt(ctx, r.rules.schedule, last, r.started)
		r.adopted = err == nil
	}
	if err == nil {
		r.retrier.Succeeded()
	}
	if err == nil && r.trouble != "" {
		r.trouble = ""
		r.reportf("the cluster is reachable again")
	}
	return last, err
}

// advance stores and returns the next record. It returns the zero record if nothing is due. The caller must
// hold the lock.
func (r *cronReplica) advance(ctx context.Context, token client.Token) (cronRecord, error) {
	last, err := r.load(ctx)
	if err != nil {
		return cronRecord{}, err
	}
	next, due := r.rules.next(last, wallClock())
	if !due {
		return cronRecord{}, nil
	}
	next.Token = token
	next.Host, _ = os.Hostname() // the host name is only informational
	if next, err = r.store.replace(ctx, last, next); err == nil {
		r.reportStep(last, next)
	}
	return next, err
}

// reportStep tells the user about ticks that were interrupted or skipped between two records.
func (r *cronReplica) reportStep(last, next cronRecord) {
	s := r.rules.schedule
	from, to := s.Next(r.rules.over(last)), next.Tick
	if next.State == tickRunning {
		to = s.Last(to.Add(-1))
	}
	switch {
	case next.State == tickAbandoned:
		r.reportf("tick %s was interrupted on %s; giving up after %s", s.Format(last.Tick), display.Quote(last.Host), display.Plural(last.Attempt, "attempt"))
	case last.State == tickRunning:
		r.reportf("tick %s was interrupted on %s; starting attempt %d", s.Format(last.Tick), display.Quote(last.Host), next.Attempt)
	case from.Equal(to):
		r.reportf("skipped the missed tick %s", s.Format(from))
	case from.Before(to):
		r.reportf("skipped the missed ticks from %s to %s", s.Format(from), s.Format(to))
	}
}

// runTick runs the command and stores its outcome. If the command is interrupted, the record stays "running".
func (r *cronReplica) runTick(ctx context.Context, hold *client.Hold, running cronRecord) error {
	tick := r.rules.schedule.Format(running.Tick)
	defer func(job string) { r.subject = job }(r.subject)
	r.subject += ": tick " + tick
	r.env = []string{envTick + "=" + tick, envAttempt + "=" + strconv.Itoa(running.Attempt)}
	cmd, fail := process.LookUp(argvForTick(r.argv, tick))
	if fail != nil {
		return fail
	}
	stopReports := r.reportOverrun(ctx)
	child, err := r.runTask(r.client, hold, cmd)
	stopReports()
	fail, _ = errors.AsType[*app.Failure](err)
	if child == nil && fail.Code != app.ExitLost {
		return fail // this replica cannot run the command, and leaves the job to the others
	}
	r.stopping = child != nil && child.AskedToEnd()
	ended := running
	ended.State, ended.ExitCode = tickOutcome(child, err)
	switch {
	case fail != nil:
		r.warnf("%s", fail)
	case ended.State == tickRunning:
		r.reportf("%s was interrupted, and exited with %d", display.Quote(r.argv[0]), ended.ExitCode)
	case ended.State == tickFailed:
		r.reportf("%s exited with %d", display.Quote(r.argv[0]), ended.ExitCode)
	}
	if ended.State != tickRunning {
		r.finish(ctx, running, ended)
	} else if r.stopping {
		r.giveBack(ctx, running)
	}
	return nil
}

// reportOverrun reports ticks that become due while the command is running, at a limited rate, until stop is
// called.
func (r *cronReplica) reportOverrun(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() {
		s, began := r.rules.schedule, time.Now()
		for tick := s.Next(wallClock()); sleep.For(ctx, time.Until(tick)); tick = s.Next(wallClock()) {
			if r.overrunLog.ShouldLog() {
				r.reportf("%s is still running after %s, so tick %s is missed; use --max-run to limit a run",
					display.Quote(r.argv[0]), display.Duration(time.Since(began)), s.Format(tick))
			}
		}
	})
	return func() {
		cancel()
		reporting.Wait()
	}
}

// giveBack leaves a tick to the next replica, because this replica is shutting down. The attempt does not
// count against --max-attempts.
func (r *cronReplica) giveBack(ctx context.Context, running cronRecord) {
	ctx, cancel := context.WithTimeout(ctx, r.answerLimit(releaseTimeout))
	defer cancel()
	stopped := running
	stopped.Stops++
	_, _ = r.store.replace(ctx, running, stopped) // if this fails, the attempt counts as if the replica had crashed
}

// tickOutcome converts the results of runTask into a tick's state and exit code.
func tickOutcome(c *process.Child, err error) (state tickState, code int) {
	exit, exited := errors.AsType[app.ExitCode](err)
	killed := exited && slices.Contains([]syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGKILL, syscall.SIGTERM}, c.KilledBy())
	switch {
	case err == nil, c != nil && c.SucceededBefore():
		return tickDone, 0
	case exited && (killed || c.AskedToEnd()):
		return tickRunning, int(exit)
	case exited:
		return tickFailed, int(exit)
	case app.AsFailure(err).Code == app.ExitTimeout:
		return tickFailed, app.ExitTimeout
	}
	return tickRunning, app.ExitLost
}

// finish records that a tick has completed, so that the tick is not considered interrupted and run
// again. If the cluster is unavailable, finish keeps retrying, even after the replica has lost its
// lock.
func (r *cronReplica) finish(ctx context.Context, running, ended cronRecord) {
	err := r.untilSignal(ctx, r.answerLimit(releaseTimeout), func(ctx context.Context) error {
		defer app.RunAfter(r.answerLimit(dialTimeout), func() { r.reportf("waiting for the cluster to record the outcome") })()
		for {
			_, err := r.store.replace(ctx, running, ended)
			if !r.retrier.Retry(ctx, r.Log(), r.title(), err) {
				return err
			}
		}
	})
	if err != nil {
		r.reportf("%s has exited, but the cluster has not confirmed the outcome; the tick may run twice", display.Quote(r.argv[0]))
	}
}

// untilSignal calls f with a context that is cancelled once grace has elapsed after a termination signal.
// It drops other signals, which are meant for a command.
func (r *cronReplica) untilSignal(ctx context.Context, grace time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if r.stopping && grace == 0 {
		return context.Canceled
	}
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	for !r.stopping {
		select {
		case err := <-done:
			return err
		case sig := <-r.signals:
			r.stopping = process.AsksToEnd(sig)
		}
	}
	defer time.AfterFunc(grace, cancel).Stop()
	return <-done
}

// fatal converts a permanent error into the failure with which the replica exits.
func (r *cronReplica) fatal(err error) *app.Failure {
	if fail, ok := errors.AsType[*app.Failure](err); ok {
		return fail
	}
	switch {
	case r.client == nil:
		return app.DialError(r.title(), r.targets, err, r.answerLimit(dialTimeout), app.ExitCoordctl)
	case errors.Is(err, errNotARecord), errors.Is(err, client.ErrMismatch):
		return r.failure(errNotARecord.Error(), "choose another NAME, or delete the map with: "+r.CommandPrefix()+"delete map "+shell.Operand(r.claim.Name), app.ExitCoordctl)
	case errors.Is(err, client.ErrForbidden):
		return r.failure(err.Error(), "the job needs the read and acquire permissions on the lock and the map "+display.Quote(r.claim.Name), app.ExitCoordctl)
	}
	return r.refusal(err, "")
}

// reportTrouble reports why the replica cannot continue. It reports an outage once, and other errors at
// a limited rate.
func (r *cronReplica) reportTrouble(err error) {
	var text string
	switch {
	case r.client == nil:
		fail := r.WithEndpointsHint(app.DialError("open a session", r.targets, err, r.answerLimit(dialTimeout), app.ExitCoordctl))
		if errors.Is(err, client.ErrNoLeader) {
			fail.Hint = "" // coordctl retries by itself
		}
		text = fail.Error()
	case errors.Is(err, app.ErrNoAnswer):
		text = "no response from " + strings.Join(r.targets, ",")
	default:
		if r.logLimit.ShouldLog() {
			r.reportf("%s; retrying", display.Sanitize(err.Error()))
		}
		return
	}
	if text != r.trouble {
		r.trouble = text
		r.reportf("%s; retrying", text)
	}
}

func (r *cronReplica) reportf(format string, args ...any) {
	r.warnf("%s: %s", r.title(), fmt.Sprintf(format, args...))
}
