package data

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/cleanup"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

func deleteCommand(a *app.App) *cobra.Command {
	return cleanup.WithDeleteByPrefix(a, &cobra.Command{
		Use:   "delete [--yes] KIND NAME\n  coordctl delete KIND|all --prefix PREFIX [--dry-run] [--yes]",
		Short: "Delete unused objects",
		Long: `Delete a persistent object. The following kinds can be deleted:

  channel    including its elements and retry policy
  map        including its entries
  once       including its stored result
  waitgroup  if it was cut short, so that its name can be used again
  semaphore  including its stored limit
  limiter    its next use starts with a full bucket

An object that has holders or waiters cannot be deleted. Deleting a channel that has
elements needs a confirmation, or --yes. To remove only some elements, run coordctl job rm.
To empty a channel that is in use, run coordctl purge.

Exit codes: 0 deleted, 1 not confirmed, 2 --yes is required, 3 object not found, 4 the
object has holders or waiters.

With --prefix, delete every unused object whose name starts with PREFIX. You can select
one kind of object or all kinds.
` + cleanup.Help,
		Example: `  coordctl delete channel jobs --yes      # even if it has elements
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
			yes, _ := cmd.Flags().GetBool("yes") // WithDeleteByPrefix defines the flag
			d := &deleter{App: a, kind: t, name: args[1], yes: yes, action: "delete " + t.Name + " " + display.Quote(args[1])}
			return a.WithSession(cmd.Context(), d.action, d.run)
		},
	})
}

const channelInUse = "it has running jobs or waiting clients"

// A deleter deletes one object.
type deleter struct {
	*app.App
	kind   app.Resource
	name   string
	yes    bool
	action string
}

func (d *deleter) run(ctx context.Context, c *client.Client) error {
	if client.Kind(d.kind.Kind) == client.KindChan && !d.yes {
		if err := d.confirm(ctx, c); err != nil {
			return err
		}
	}
	ctx, cancel := d.WithAnswerTimeout(ctx)
	defer cancel()
	return d.failure(c.Delete(ctx, client.Kind(d.kind.Kind), d.name))
}

// confirm succeeds if the channel is empty, or if the user agrees to lose its elements.
func (d *deleter) confirm(ctx context.Context, c *client.Client) error {
	n, err := d.countElements(ctx, c)
	if err != nil || n == 0 {
		return err
	}
	if d.Output != app.FormatJSON || d.CanConfirm() {
		fmt.Fprintf(d.Stderr, "would delete channel %s and its %s; to list them, run: %sjob ls %s\n",
			display.QuoteFull(d.name), display.Plural(int(n), "element"), d.CommandPrefix(), shell.Operand(d.name))
	}
	if err := d.Confirm(ctx, d.action); err != nil {
		return err
	}
	now, err := d.countElements(ctx, c) // the prompt may have been open for a long time
	if now > n {
		return &app.Failure{
			Action: d.action, Reason: "nothing was changed, because more elements have arrived since the preview",
			Hint: "stop the senders, or add --yes", Code: app.ExitHeld,
		}
	}
	return err
}

// countElements returns the number of elements that deleting the channel would destroy. It fails if the channel cannot
// be deleted.
func (d *deleter) countElements(ctx context.Context, c *client.Client) (int64, error) {
	ctx, cancel := d.WithAnswerTimeout(ctx)
	defer cancel()
	desc, err := c.Describe(ctx, client.KindChan, d.name)
	switch {
	case err != nil:
		return 0, d.failure(err)
	case desc.Unacked > 0 || desc.Waiting > 0: // a Delete without confirmation could succeed between two jobs
		return 0, &app.Failure{Action: d.action, Reason: channelInUse, Hint: d.inUseHint(), Code: app.ExitHeld}
	}
	return desc.Held, nil
}

// failure converts a client error into a Failure. It returns nil if err is nil.
func (d *deleter) failure(err error) error {
	err = app.SessionError(d.action, err)
	if f, ok := errors.AsType[*app.Failure](err); ok && f.Code == app.ExitHeld {
		f.Hint = d.inUseHint()
		if client.Kind(d.kind.Kind) == client.KindChan {
			f.Reason = channelInUse
		}
	}
	return err
}

func (d *deleter) inUseHint() string {
	return "to see who is using it, run: " + d.CommandPrefix() + "explain " + d.kind.Name + " " + shell.Operand(d.name)
}
