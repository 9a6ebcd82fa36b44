package data

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/cleanup"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/shell"
)

func deleteCommand(a *app.App) *cobra.Command {
	return cleanup.WithDeleteByPrefix(a, &cobra.Command{
		Use:   "delete KIND NAME\n  coordctl delete KIND|all --prefix PREFIX [--dry-run] [--yes]",
		Short: "Delete objects that nobody uses",
		Long: `Delete an object that the cluster keeps although nobody uses it: a channel with its
elements and its retry policy, a map with its entries, the result of a once, a wait group
that was cut short, the limit of a semaphore, or a limiter, which is full at its next use.
An object that is held or waited for is not deleted; coordctl purge empties such a channel.

Exit codes: 0 deleted, 3 there is no such object, 4 it is held or waited for.

With --prefix, delete all such objects of a kind, or of all kinds, whose names begin with it.
` + cleanup.Help,
		Example: `  coordctl delete channel jobs
  coordctl delete map config
  coordctl delete semaphore build
  coordctl delete limiter api
  coordctl delete map --prefix team-a/ --dry-run
  coordctl delete all --prefix team-a/ --yes`,
		DisableFlagsInUseLine: true,
		Args:                  app.KindAndNameArgs("channel"),
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := app.ParseObjectKind(args[0])
			switch {
			case err != nil:
				return app.ArgError(cmd, err)
			case args[1] == "":
				return app.UsageError(cmd, "NAME is empty")
			case t.Name == "lock", t.Name == "election", t.Name == "cond":
				f := app.UsageError(cmd, "the cluster keeps no "+t.Name+" that nobody uses, so there is nothing to delete")
				f.Hint = "coordctl explain " + t.Name + " " + shell.Operand(args[1]) + " shows who holds it, and how to take it away"
				return f
			}
			action := "delete " + t.Name + " " + humanize.Quote(args[1])
			return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := a.WithAnswerTimeout(ctx)
				defer cancel()
				err := app.SessionError(action, c.Delete(ctx, client.Kind(t.Kind), args[1]))
				if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitHeld {
					f.Hint = "see who uses it with coordctl explain " + t.Name + " " + shell.Operand(args[1])
					if t.Name == "channel" {
						f.Hint = "to delete its elements while it is in use: " + a.CommandPrefix() + "purge " + shell.Operand(args[1])
					}
				}
				return err
			})
		},
	})
}
