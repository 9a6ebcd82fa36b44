package data

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

func redriveCommand(a *app.App) *cobra.Command {
	var count int
	cmd := &cobra.Command{
		Use:   "redrive [--count N] CHANNEL",
		Short: "Move dead letters back to their original channel",
		Long: `Move dead letters (elements that could not be processed) back to CHANNEL, reset their
attempt counts, and print how many were moved.

CHANNEL is the channel that the workers receive from; its retry policy identifies the
dead-letter channel. Elements that did not come from CHANNEL are left in place.

Exit codes:

  0  success, even if there were no dead letters
  3  the channel does not exist or has no dead-letter channel
  4  the channel is full; the number of elements moved is printed to standard error
  5  the channel is closed`,
		Example: `  coordctl redrive jobs
  coordctl redrive --count 1 jobs      # try one first`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
	}
	cmd.Flags().IntVar(&count, "count", 0, "move at most `N` elements (default all)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case args[0] == "":
			return app.UsageError(cmd, "CHANNEL is empty")
		case cmd.Flags().Changed("count") && count < 1:
			return app.UsageError(cmd, "--count must be at least 1")
		}
		action := "redrive " + display.Quote(args[0])
		return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
			return redrive(ctx, a, c, action, args[0], count)
		})
	}
	return cmd
}

func redrive(ctx context.Context, a *app.App, c *client.Client, action, name string, count int) error {
	ctx, cancel := a.WithAnswerTimeout(ctx)
	defer cancel()
	moved, err := client.NewChan[[]byte](c, name, client.AnyCapacity).Redrive(ctx, count)
	f, failed := errors.AsType[*app.Failure](app.SessionError(action, err))
	switch {
	case !failed:
		return a.PrintResult(map[string]int{"moved": moved}, func(t *app.Table) {
			t.Row(display.Plural(moved, "dead letter") + " sent back to " + display.QuoteFull(name))
		})
	case errors.Is(err, client.ErrBusy):
		f.Reason, f.Hint = "the channel is full", "try again later, or increase its capacity with: coordctl send --resize N "+shell.Operand(name)
	case errors.Is(err, client.ErrClosed):
		f.Reason, f.Hint = "the channel is closed", "receive from its dead-letter channel instead"
	case errors.Is(err, client.ErrNotFound):
		f.Reason, f.Hint = "the channel does not exist or has no dead-letter channel", "specify the channel that the workers receive from; if its retry policy was removed, restore it with coordctl retry-policy"
		if d, err := c.Describe(ctx, client.KindChan, name); err == nil && len(d.DeadLetters) > 0 {
			f.Hint = "did you mean coordctl redrive " + shell.Operand(d.DeadLetters[0].Channel) + "?"
		}
	}
	if moved > 0 {
		f.Reason += fmt.Sprintf(" (%d already sent back)", moved)
	}
	return f
}
