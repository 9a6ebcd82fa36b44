package bench

import (
	"context"
	"fmt"
	"strings"
	"time"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

const (
	benchRefresh = 500 * time.Millisecond
	benchBarSize = 20 // characters
)

// showProgress displays the workload's progress on the terminal until end is called. ctx is the
// workload's context, which a signal cancels.
func showProgress(ctx context.Context, a *app.App, l *workload) (end func()) {
	line := a.NewStatusLine(a.Stderr)
	if !line.Enabled() {
		return func() {}
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(benchRefresh)
		defer ticker.Stop()
		began, last, before := time.Now(), time.Now(), int64(0)
		for {
			select {
			case <-ticker.C:
			case <-stop:
				line.Clear()
				return
			}
			now := time.Now()
			_, passes := l.ended()
			rate := float64(passes-before) / now.Sub(last).Seconds()
			last, before = now, passes
			line.Show(benchAction, l.options.progressText(now.Sub(began), rate, ctx.Err() != nil))
		}
	}()
	return func() {
		close(stop)
		<-done
	}
}

// progressText returns a progress bar with the current rate. Once the benchmark is over, it returns a
// notice that coordctl is waiting for the last calls to finish.
func (o *options) progressText(elapsed time.Duration, rate float64, interrupted bool) string {
	total := time.Duration(o.duration)
	switch {
	case interrupted:
		return "waiting for the last calls; press Ctrl-C to exit now"
	case elapsed > total+benchRefresh:
		return "waiting for the last calls"
	}
	elapsed = min(elapsed, total)
	full := int(benchBarSize * elapsed.Seconds() / total.Seconds()) // a product of durations could overflow
	return fmt.Sprintf("[%s%s] %s of %s, %s locks per second", strings.Repeat("#", full), strings.Repeat("-", benchBarSize-full),
		display.Duration(elapsed.Truncate(time.Second)), display.Duration(total), formatRate(rate))
}
