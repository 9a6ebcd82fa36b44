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
		Short: "Delete unused objects",
		Long: `Delete a persistent object. The following kinds can be deleted:

  channel    including its elements and retry policy
  map        including its entries
  once       including its stored result
  waitgroup  if it was cut short, so that its name can be used again
  semaphore  including its stored limit
  limiter    its next use starts with a full bucket

An object that has holders or waiters cannot be deleted. To empty a channel that is in
use, run coordctl purge.

Exit codes: 0 deleted, 3 object not found, 4 the object has holders or waiters.

With --prefix, delete every unused object whose name starts with PREFIX. You can select
one kind of object or all kinds.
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
				f := app.UsageError(cmd, "an unused "+t.Name+" is removed automatically, so there is nothing to delete")
				f.Hint = "to see who holds it and how to revoke it, run: coordctl explain " + t.Name + " " + shell.Operand(args[1])
				return f
			}
			action := "delete " + t.Name + " " + humanize.Quote(args[1])
			return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := a.WithAnswerTimeout(ctx)
				defer cancel()
				err := app.SessionError(action, c.Delete(ctx, client.Kind(t.Kind), args[1]))
				if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitHeld {
					f.Hint = "to see who is using it, run: coordctl explain " + t.Name + " " + shell.Operand(args[1])
					if t.Name == "channel" {
						f.Hint = "to delete its elements while it is in use, run: " + a.CommandPrefix() + "purge " + shell.Operand(args[1])
					}
				}
				return err
			})
		},
	})
}
