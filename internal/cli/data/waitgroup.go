package data

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/run"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/shell"
)

const waitGroupHelp = `A wait group counts work that is not done yet. What a process adds belongs to its
session. If the process or its machine dies before the work is done, the group is cut
short, and everyone who waits gets an error. The process that adds must therefore live
as long as the work:

  run   adds 1, runs a command, and takes the 1 off when the command ends, even if it fails
  add   adds N, and stays until the count is 0, while others call done

Use a name only once. Give the next round of work another one.`

func waitGroupCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:   "waitgroup",
		Short: "Wait until work on many machines is done",
		Long:  "Wait until work on many machines is done, as sync.WaitGroup does for goroutines.\n\n" + waitGroupHelp,
		Example: `  coordctl waitgroup run migration/7 -- echo migrating
  coordctl waitgroup wait -w 10m migration/7
  coordctl waitgroup add build/42 3
  coordctl waitgroup done build/42`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(groupRunCommand(a), groupAddCommand(a), groupDoneCommand(a), groupWaitCommand(a))
	return group
}

func groupRunCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [flags] NAME -- COMMAND [ARG...]",
		Short: "Run a command that the wait group counts",
		Long: `Add 1 to the wait group NAME, run a command, and take the 1 off when the command has
ended. If the lease is lost, the group is cut short, and the command is stopped.

` + waitGroupHelp + "\n\n" + run.Help,
		Example:     `  coordctl waitgroup run migration/7 -- echo migrating`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f := run.NewFlags(a, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, o, err := f.Parse(cmd, args)
		if err != nil {
			return err
		}
		return run.Under(cmd.Context(), a, o, run.Claim{
			Kind: client.KindWaitGroup, Name: name, Acquire: run.JoinGroup(name),
			Exposure: func(client.Token) string {
				return "the wait group is cut short, and does not count this command any more"
			},
		})
	}
	return cmd
}

func groupAddCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "add NAME [N]",
		Short: "Add to a wait group, and stay until all is done",
		Long: `Add N, or 1, to the wait group NAME, print the count, and stay until the count is 0. If
this command ends earlier, the group is cut short.

` + waitGroupHelp + `

Exit codes: 0 all is done, 1 the group was cut short, 128+n signal n ended it.`,
		Example:               `  coordctl waitgroup add build/42 3      # ends after three times waitgroup done`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := parseGroupCount(cmd, args)
			if err != nil {
				return err
			}
			g := &groupRun{App: a, name: args[0], action: "waitgroup add " + humanize.Quote(args[0])}
			return a.WithSession(cmd.Context(), g.action, func(ctx context.Context, c *client.Client) error {
				return g.add(ctx, c, n)
			})
		},
	}
}

func groupDoneCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "done NAME [N]",
		Short: "Report that work is done",
		Long: `Take N, or 1, off the count of the wait group NAME. Use it for work that waitgroup add
has added; waitgroup run does it by itself.

Exit codes: 0 ok, 5 the count is less than N.`,
		Example:               `  coordctl waitgroup done build/42`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := parseGroupCount(cmd, args)
			if err != nil {
				return err
			}
			action := "waitgroup done " + humanize.Quote(args[0])
			return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := a.WithAnswerTimeout(ctx)
				defer cancel()
				err := c.WaitGroup(args[0]).AddContext(ctx, -n)
				if errors.Is(err, client.ErrInvalid) && len(args[0]) <= 256 {
					return &app.Failure{Action: action, Reason: "the count is less than " + strconv.Itoa(n), Hint: "see coordctl describe waitgroup " + shell.Operand(args[0]), Code: app.ExitRefused}
				}
				return app.SessionError(action, err)
			})
		},
	}
}

func groupWaitCommand(a *app.App) *cobra.Command {
	var f waitFlags
	cmd := &cobra.Command{
		Use:   "wait [-n|-w DUR] NAME",
		Short: "Wait until all work is done",
		Long: `Wait until the count of the wait group NAME is 0. That is also the count of a group that
nobody has used, so add before you tell others to wait.

Exit codes:

    0  all is done
    1  the group was cut short, because a process ended before its work was done
    4  the count is not 0, and -n is set
  124  --wait is over`,
		Example: `  coordctl waitgroup wait migration/7
  coordctl waitgroup wait -w 10m migration/7`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 1),
	}
	f.register(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.validate(cmd); err != nil {
			return err
		}
		g := &groupRun{App: a, name: args[0], action: "waitgroup wait " + humanize.Quote(args[0])}
		return a.WithSession(cmd.Context(), g.action, func(ctx context.Context, c *client.Client) error {
			return g.wait(ctx, c, &f)
		})
	}
	return cmd
}

// parseGroupCount returns N of the arguments NAME [N], which is 1 if it is missing.
func parseGroupCount(cmd *cobra.Command, args []string) (int, error) {
	if args[0] == "" {
		return 0, app.UsageError(cmd, "NAME is empty")
	}
	if len(args) == 1 {
		return 1, nil
	}
	n, err := strconv.Atoi(args[1])
	if err != nil || n < 1 {
		return 0, app.UsageError(cmd, humanize.Quote(args[1])+" is not a number of 1 or more")
	}
	return n, nil
}

// A groupRun carries out waitgroup add or waitgroup wait.
type groupRun struct {
	*app.App
	name   string
	action string
}

func (g *groupRun) add(ctx context.Context, c *client.Client, n int) error {
	callCtx, cancel := g.WithAnswerTimeout(ctx)
	defer cancel()
	if err := c.WaitGroup(g.name).AddContext(callCtx, n); err != nil {
		return app.SessionError(g.action, err)
	}
	d, err := c.Describe(callCtx, client.KindWaitGroup, g.name)
	if err != nil {
		return app.SessionError(g.action, err)
	}
	if err := g.PrintText(fmt.Sprintf("%d\n", d.Held)); err != nil {
		return err
	}
	return g.wait(ctx, c, &waitFlags{})
}

func (g *groupRun) wait(ctx context.Context, c *client.Client, f *waitFlags) error {
	_, err := f.selectCase(ctx, g.App, c.WaitGroup(g.name).OnDone(), func(ctx context.Context) string {
		d, err := c.Describe(ctx, client.KindWaitGroup, g.name)
		if err != nil {
			return ""
		}
		return fmt.Sprintf("the count is %d", d.Held)
	}, g.action)
	return err
}
