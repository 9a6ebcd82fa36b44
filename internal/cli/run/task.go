package run

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// A task is a command whose success is recorded in the cluster: that of once, cron, recv --ack or waitgroup run.

// A taskHold is the Hold of a task. Unlocking it without calling complete leaves the task unfinished.
type taskHold interface {
	Hold
	complete(ctx context.Context) error
}

// runTask is like runCommand, but returns an error for an interrupted command even if it exits with 0.
func (r *runner) runTask(c *client.Client, hold Hold, cmd *process.Command) (*process.Child, error) {
	child, err := r.runCommand(c, hold, cmd)
	if err != nil || child.InterruptedBy() == 0 {
		return child, err
	}
	sig := child.InterruptedBy()
	return child, r.failure(display.Quote(r.argv[0])+" exited with 0 after "+unix.SignalName(sig)+", so it does not count as done",
		"to let it finish during a shutdown, use SIGTERM and set --grace to more than its run time", app.ExitSignal+int(sig))
}

// runAndComplete runs a task, and records its success.
func (r *runner) runAndComplete(ctx context.Context, c *client.Client, hold taskHold, cmd *process.Command) error {
	if _, err := r.runTask(c, hold, cmd); err != nil {
		return err
	}
	return r.complete(ctx, hold)
}

// complete records that a task has succeeded.
func (r *runner) complete(ctx context.Context, hold taskHold) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.answerLimit(dialTimeout))
	defer cancel()
	err, succeeded := hold.complete(ctx), display.Quote(r.argv[0])+" succeeded, but "
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrUnknown), ctx.Err() != nil:
		check := r.CommandPrefix() + "describe " + core.Kind(r.claim.Kind).String() + " " + shell.Operand(r.claim.Name)
		return r.failure(succeeded+"the cluster has not confirmed that it is done", "it may have to run again; to check, run: "+check, app.ExitUnknown)
	case errors.Is(err, client.ErrLost):
		return r.failure(succeeded+"does not count as done: "+lossReason(err), "", app.ExitLost)
	}
	reason, hint := app.Explain(err)
	return &app.Failure{Action: r.title(), Reason: succeeded + "does not count as done: " + reason, Hint: hint, Code: app.ExitCoordctl, Err: err}
}
