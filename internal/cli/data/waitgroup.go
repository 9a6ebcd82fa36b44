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
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

const waitGroupHelp = `A wait group counts outstanding work. Each increment is tied to the session of the process
that made it. If that session ends before the work is done, the group is cut short: every
wait fails until you run "coordctl delete waitgroup NAME". For this reason, the two
subcommands that add work keep running until the work is done:

  run   adds 1, runs a command, and subtracts 1 if the command succeeds
  add   adds N and blocks until other processes bring the count to 0 with "done"

Use a new name for each round of work.`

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
		Short: "Run a command as part of a wait group",
		Long: `Add 1 to the wait group NAME, run a command, and subtract 1 when the command exits with 0.
If the command fails or is interrupted, or the lease is lost, the group is cut short. To
count a failure as done, run sh -c 'COMMAND || true'.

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
				return "the wait group was cut short and no longer counts this command"
			},
		})
	}
	return cmd
}

func groupAddCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "add NAME [N]",
		Short: "Add to a wait group and block until the work is done",
		Long: `Add N (default 1) to the wait group NAME, print the count, and block until the count
reaches 0. If this command exits before then, all waiters receive an error.

` + waitGroupHelp + `

Exit codes: 0 all work is done, 1 the group was cut short, 128+n terminated by signal n.`,
		Example:               `  coordctl waitgroup add build/42 3      # exits after three calls to waitgroup done`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := parseGroupCount(cmd, args)
			if err != nil {
				return err
			}
			g := &groupRun{App: a, name: args[0], action: "waitgroup add " + display.Quote(args[0])}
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
		Long: `Subtract N (default 1) from the wait group NAME. Use this command for work added with
"waitgroup add". It is not needed with "waitgroup run", which subtracts automatically.

Exit codes: 0 success, 5 the count is less than N.`,
		Example:               `  coordctl waitgroup done build/42`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := parseGroupCount(cmd, args)
			if err != nil {
				return err
			}
			action := "waitgroup done " + display.Quote(args[0])
			return a.WithSession(cmd.Context(), action, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := a.WithAnswerTimeout(ctx)
				defer cancel()
				err := c.WaitGroup(args[0]).AddContext(ctx, -n)
				if errors.Is(err, client.ErrInvalid) && len(args[0]) <= 256 {
					return &app.Failure{Action: action, Reason: "the count is less than " + strconv.Itoa(n), Hint: "to check the count, run: coordctl describe waitgroup " + shell.Operand(args[0]), Code: app.ExitRefused}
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
		Long: `Block until the count of the wait group NAME is 0. An unused group also has a count of 0,
so add the work before anyone starts waiting.

Exit codes:

    0  all work is done
    1  the group was cut short because some work failed or was lost
    4  the count is not 0 (with -n)
    6  cluster unavailable
  124  timed out (with -w)`,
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
		g := &groupRun{App: a, name: args[0], action: "waitgroup wait " + display.Quote(args[0])}
		return a.WithSession(cmd.Context(), g.action, func(ctx context.Context, c *client.Client) error {
			return g.wait(ctx, c, &f)
		})
	}
	return cmd
}

// parseGroupCount parses the arguments NAME [N] and returns N, which defaults to 1.
func parseGroupCount(cmd *cobra.Command, args []string) (int, error) {
	if args[0] == "" {
		return 0, app.UsageError(cmd, "NAME is empty")
	}
	if len(args) == 1 {
		return 1, nil
	}
	n, err := strconv.Atoi(args[1])
	if err != nil || n < 1 {
		return 0, app.UsageError(cmd, display.Quote(args[1])+" is not a positive integer")
	}
	return n, nil
}

// A groupRun implements waitgroup add or waitgroup wait.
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
	err := f.selectCase(ctx, g.App, c, c.WaitGroup(g.name).OnDone(), func(ctx context.Context) string {
		d, err := c.Describe(ctx, client.KindWaitGroup, g.name)
		if err != nil {
			return ""
		}
		return fmt.Sprintf("the count is %d", d.Held)
	}, g.action)
	if f, ok := errors.AsType[*app.Failure](err); ok && errors.Is(f.Err, client.ErrCutShort) {
		f.Reason = "the group was cut short: some work failed or was lost"
		f.Hint = "to reuse its name, run: " + g.CommandPrefix() + "delete waitgroup " + shell.Operand(g.name)
	}
	return err
}
