package run

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

// acquireError returns the failure to acquire r.claim. status says who holds it. nil stays nil, and
// errDrained and errOnceDone are for the caller.
func (r *runner) acquireError(err error, status string) error {
	if err == nil || errors.Is(err, errDrained) || errors.Is(err, errOnceDone) {
		return err
	}
	if f, ok := errors.AsType[*app.Failure](err); ok {
		return f
	}
	return r.refusal(err, status)
}

// refusal returns why r.claim was not acquired. The exit code is 75 only if another client holds it, so
// that no script takes an outage for a held lock.
func (r *runner) refusal(err error, status string) *app.Failure {
	if busy, ok := errors.AsType[*client.BusyError](err); ok {
		return r.failure("not acquired: "+r.claim.words.obstacleText(busy.Holders, busy.Waiting), "", r.conflictCode)
	}
	if dead, ok := errors.AsType[*client.DeadlockError](err); ok {
		return r.failure("deadlock: "+deadlockText(dead), "acquire them in the same order everywhere", app.ExitCoordctl)
	}
	if errors.Is(err, errWaitOver) { // if the cluster refused it at the same time, that counts
		status = cmp.Or(status, "the cluster did not report "+cmp.Or(r.claim.words.question, "who holds it"))
		return r.failure(cmp.Or(r.claim.words.missed, "not acquired")+" within "+humanize.Duration(r.wait)+": "+status, "", r.conflictCode)
	}
	reason, hint := app.Explain(err)
	if mismatchHint := r.claim.words.mismatchHint; mismatchHint != nil && errors.Is(err, client.ErrMismatch) {
		hint = mismatchHint(err)
	}
	return r.failure(reason, hint, app.ExitCoordctl)
}

// deadlockText describes a deadlock: what each session holds, and what it waits for.
func deadlockText(err *client.DeadlockError) string {
	var all []string
	for _, w := range err.Cycle {
		holds := make([]string, len(w.Holds))
		for i, r := range w.Holds {
			holds[i] = refText(r)
		}
		s := humanize.Sanitize(w.Who.String()) + " holds " + strings.Join(holds, " and ") + " and is waiting for " + refText(w.Wants)
		if w.Skipped > 0 {
			s += fmt.Sprintf(" (and %d more)", w.Skipped)
		}
		all = append(all, s)
	}
	return strings.Join(all, ", while ")
}

// refText names an object, and the line of the program that asked for it, if it is known.
func refText(r client.Ref) string {
	s := humanize.Kind(coordv1.Kind(r.Kind)) + " " + humanize.Quote(r.Name)
	if r.At != "" && !app.IsOwnSite(r.At) {
		s += " (" + humanize.Sanitize(r.At) + ")"
	}
	return s
}
