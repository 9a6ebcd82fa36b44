package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// waitFlags holds the -n and -w flags of commands that block but run no child process.
type waitFlags struct {
	nonblock bool
	wait     app.Duration
}

func (f *waitFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.nonblock, "nonblock", "n", false, "fail immediately instead of waiting")
	cmd.Flags().VarP(&f.wait, "wait", "w", "give up after waiting for `DUR`")
}

func (f *waitFlags) validate(cmd *cobra.Command) error {
	if cmd.Flags().Changed("wait") {
		if f.nonblock {
			return app.UsageError(cmd, "-n and -w cannot be combined")
		}
		f.nonblock = f.wait == 0 // -w 0 means -n, as in flock(1)
	}
	return nil
}

// selectCase waits until c is ready, for as long as the flags allow. During a long wait, it prints the result
// of calling obstacle. That function returns why c is not ready, or "" if the cluster does not respond.
func (f *waitFlags) selectCase(ctx context.Context, a *app.App, session *client.Client, c client.Case, obstacle func(context.Context) string, action string) error {
	cases := []client.Case{c}
	switch {
	case f.nonblock:
		cases = append(cases, client.Default())
	case f.wait > 0:
		cases = append(cases, client.After(time.Duration(f.wait)))
	}
	stopNotice := f.startNotice(ctx, a, obstacle, action)
	selectCtx := ctx
	if f.nonblock {
		var cancel context.CancelFunc
		selectCtx, cancel = a.WithAnswerTimeout(ctx)
		defer cancel()
	}
	began := time.Now()
	selected, err := client.Select(selectCtx, cases...)
	stopNotice()
	switch done, ok := selected.(*client.DoneCase); {
	case err != nil && ctx.Err() != nil && !errors.Is(err, client.ErrUnknown):
		return context.Cause(ctx) // a signal, which has its own exit code
	case errors.Is(err, client.ErrUnknown) && f.wait > 0 && time.Since(began) >= time.Duration(f.wait):
		fail := app.AsFailure(app.SessionError(action, err))
		fail.Reason = f.gaveUpText("no response from the cluster: " + client.ErrUnknown.Error())
		return fail
	case err != nil:
		return app.SessionError(action, err)
	case selected == c && ok:
		return app.SessionError(action, done.Err)
	case selected == c:
		return nil
	case f.nonblock:
		return &app.Failure{Action: action, Reason: "would have to wait: " + obstacleText(ctx, obstacle), Code: app.ExitHeld}
	}
	return f.gaveUp(ctx, a, session, obstacle, action)
}

// gaveUp returns the failure to report when -w expires. It reports a timeout only if the cluster is
// available, so that scripts do not mistake an outage for an empty or full channel.
func (f *waitFlags) gaveUp(ctx context.Context, a *app.App, session *client.Client, obstacle func(context.Context) string, action string) error {
	ctx, cancel := a.WithLeaderChangeTimeout(ctx)
	defer cancel()
	reason := obstacle(ctx)
	if reason == "" { // not necessarily an outage: the user might lack read permission
		if err := app.AwaitCluster(ctx, session); err != nil {
			fail := app.AsFailure(app.SessionError(action, err))
			fail.Reason = f.gaveUpText(fail.Reason)
			return fail
		}
		reason = "the cluster did not report why"
	}
	return &app.Failure{Action: action, Reason: f.gaveUpText(reason), Code: app.ExitTimeout}
}

func (f *waitFlags) gaveUpText(reason string) string {
	return "gave up after " + display.Duration(time.Duration(f.wait)) + ": " + reason
}

// startNotice reports the obstacle after the quiet period, unless stop is called first.
func (f *waitFlags) startNotice(ctx context.Context, a *app.App, obstacle func(context.Context) string, action string) (stop func()) {
	if f.nonblock {
		return func() {}
	}
	return app.RunAfter(app.QuietPeriod, func() {
		fmt.Fprintf(a.Log(), "coordctl: %s: waiting: %s%s\n", action, obstacleText(ctx, obstacle), a.TimeoutHint(f.wait > 0))
	})
}

func obstacleText(ctx context.Context, obstacle func(context.Context) string) string {
	ctx, cancel := context.WithTimeout(ctx, app.StatusTimeout)
	defer cancel()
	return cmp.Or(obstacle(ctx), "no response from the cluster")
}
