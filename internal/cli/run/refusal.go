package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// acquireError converts an error from acquiring r.claim into a failure. status describes the holder. The
// values nil, errDrained and errOnceDone are returned unchanged.
func (r *runner) acquireError(err error, status string) error {
	if err == nil || errors.Is(err, errDrained) || errors.Is(err, errOnceDone) {
		return err
	}
	if f, ok := errors.AsType[*app.Failure](err); ok {
		return f
	}
	return r.refusal(err, status)
}

// refusal explains why r.claim was not acquired. The exit code is 75 only if another client holds it, so
// that scripts do not mistake an outage for a held lock.
func (r *runner) refusal(err error, status string) *app.Failure {
	if busy, ok := errors.AsType[*client.BusyError](err); ok {
		return r.failure("not acquired: "+r.claim.words.obstacleText(busy.Holders, busy.Waiting), "", r.conflictCode)
	}
	if dead, ok := errors.AsType[*client.DeadlockError](err); ok {
		return r.failure("deadlock: "+deadlockText(dead), "acquire them in the same order everywhere", app.ExitCoordctl)
	}
	if errors.Is(err, errWaitOver) { // false if a rejection arrived just as -w expired; the rejection is reported below
		return r.waitFailure(cmp.Or(status, r.claim.words.unreportedText()), "", r.conflictCode)
	}
	reason, hint := app.Explain(err)
	if mismatchHint := r.claim.words.mismatchHint; mismatchHint != nil && errors.Is(err, client.ErrMismatch) {
		hint = mismatchHint(err)
	}
	return &app.Failure{Action: r.title(), Reason: reason, Hint: hint, Code: app.ExitCoordctl, Err: err}
}

// waitFailure returns the failure for an expired -w.
func (r *runner) waitFailure(reason, hint string, code int) *app.Failure {
	return r.failure(cmp.Or(r.claim.words.missed, "not acquired")+" within "+display.Duration(r.wait)+": "+reason, hint, code)
}

// confirmConflict is called if -w expires and the object's status is unknown. It allows time for a
// leader change, and then returns the status, or a failure if an outage is to blame. For a user who
// may not read the object, it checks only that the cluster is available, and returns no status.
func (r *runner) confirmConflict(ctx context.Context, c *client.Client) (status string, _ *app.Failure) {
	ctx, cancel := r.WithLeaderChangeTimeout(ctx)
	defer cancel()
	d, err := r.claim.describe(ctx, c)
	switch {
	case err == nil && r.claim.isBlocked(d, c.Session().ID):
		return r.claim.words.statusText(d, d.Waiting), nil
	case err == nil, errors.Is(err, client.ErrNotFound):
		return "", r.waitFailure("the cluster did not respond in time", "try again", app.ExitCoordctl)
	}
	if err := app.AwaitCluster(ctx, c); err != nil {
		f := app.AsFailure(app.SessionError(r.title(), err))
		return "", r.waitFailure(f.Reason, f.Hint, app.ExitCoordctl)
	}
	return "", nil
}

// deadlockText describes a deadlock: what each session holds, and what it waits for.
func deadlockText(err *client.DeadlockError) string {
	var all []string
	for _, w := range err.Cycle {
		holds := make([]string, len(w.Holds))
		for i, r := range w.Holds {
			holds[i] = refText(r)
		}
		s := display.Sanitize(w.Who.String()) + " holds " + strings.Join(holds, " and ") + " and is waiting for " + refText(w.Wants)
		if w.Skipped > 0 {
			s += fmt.Sprintf(" (and %d more)", w.Skipped)
		}
		all = append(all, s)
	}
	return strings.Join(all, ", while ")
}

// refText formats an object's kind and name, along with the source location that requested it, if known.
func refText(r client.Ref) string {
	s := display.Kind(coordv1.Kind(r.Kind)) + " " + display.Quote(r.Name)
	if r.At != "" && !app.IsOwnSite(r.At) {
		s += " (" + display.Sanitize(r.At) + ")"
	}
	return s
}
