package app

import (
	"context"
	"time"

	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/sleep"
)

const (
	// QuietPeriod is how long a command waits silently before reporting what it is waiting for.
	QuietPeriod = time.Second

	// StatusTimeout limits how long coordctl spends looking up an object's holder. When the -w timeout
	// expires, coordctl performs this lookup to name the holder in the error message. It can therefore
	// exit slightly later than -w specifies.
	StatusTimeout = time.Second
)

// TimeoutHint returns a hint for users who passed --timeout but probably meant -w. The two are
// synonyms in flock(1).
func (a *App) TimeoutHint(limited bool) string {
	if !a.TimeoutSet || limited {
		return ""
	}
	d := display.Duration(time.Duration(a.Timeout))
	return "; --timeout " + d + " only limits how long the cluster may take to respond (to stop waiting after " + d + ", use -w " + d + ")"
}

// NewTimer returns a timer that fires after d. If d is 0 it never fires.
func NewTimer(d time.Duration) *time.Timer {
	if d > 0 {
		return time.NewTimer(d)
	}
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

// RunAfter calls f after d. The stop function cancels the call or, if f has already started, waits for it
// to return.
func RunAfter(d time.Duration, f func()) (stop func()) { return runAfterSteps(1, d, f) }

// RunAfterRunning is like [RunAfter], but tolerates this process being suspended. Use it for short
// timeouts. When a suspended process resumes, an overdue timer fires before the process can read a
// pending response. To avoid this false timeout, RunAfterRunning sleeps in ten steps of d/10, so that
// even a long suspension uses up only one step.
func RunAfterRunning(d time.Duration, f func()) (stop func()) {
	return runAfterSteps(10, d/10, f)
}

// runAfterSteps calls f after n consecutive intervals, each of length step.
func runAfterSteps(n int, step time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range n {
			if !sleep.For(ctx, step) {
				return
			}
		}
		f()
	}()
	return func() { cancel(); <-done }
}
