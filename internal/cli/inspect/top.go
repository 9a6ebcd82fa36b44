package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/top"
)

// minTopInterval keeps "coordctl top" from overloading a node.
const minTopInterval = 100 * time.Millisecond

const topHelp = `Show a live view of the cluster, similar to the web console. Views include objects sorted
by longest wait, the wait graph, limiters, queues, sessions, members and the last hour's
activity. You can also revoke sessions, release holds and redrive dead letters, after a
confirmation prompt. Keys are listed at the bottom; press ? for help or q to quit.

PREFIX* and --kind filter the objects shown. Pass both if your read access is restricted.

The live view requires a terminal; over SSH, use "ssh -t HOST coordctl top". Without a
terminal, or with --once, top prints the first 20 rows of each list and exits.

Exit codes:

  0  success, even if you lack permission for some views
  5  rejected by the cluster: the credentials are invalid
  6  cluster unavailable at startup (during later outages, top keeps retrying)`

func topCommand(a *app.App) *cobra.Command {
	var kind string
	var once bool
	interval := app.Duration(top.DefaultInterval)
	cmd := &cobra.Command{
		Use:   "top [--kind KIND] [--interval DUR] [--once] [PREFIX*]",
		Short: "Show a live view of holders, waiters and members",
		Long:  topHelp,
		Example: `  coordctl top
  coordctl top --kind lock 'deploy/*'
  coordctl top --once`,
		DisableFlagsInUseLine: true,
		Args:                  app.ArgRange(0, 1),
	}
	cmd.Flags().StringVar(&kind, "kind", "", "show only objects of this `KIND`, such as lock or channel")
	cmd.Flags().Var(&interval, "interval", "update the screen every `DUR`")
	cmd.Flags().BoolVar(&once, "once", false, "print one report and exit")
	_ = cmd.RegisterFlagCompletionFunc("kind", completeObjectKinds) // fails only for an unknown flag
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		config := top.Config{Prefix: app.ParsePattern(args).Text, Interval: time.Duration(interval), ASCII: !localeIsUTF8(a)}
		switch {
		case a.Output == app.FormatJSON:
			return app.UsageError(cmd, "top does not support -o json: use coordctl get all -o json")
		case config.Interval < minTopInterval:
			return app.UsageError(cmd, "--interval must be at least "+minTopInterval.String())
		case cmd.Flags().Changed("kind"):
			r, err := app.ParseObjectKind(kind)
			if err != nil {
				return app.ArgError(cmd, fmt.Errorf("--kind: %w", err))
			}
			config.Kind = r.Kind
		}
		return runTop(cmd.Context(), a, config, once)
	}
	return cmd
}

func completeObjectKinds(*cobra.Command, []string, string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	for _, r := range app.ObjectResources() {
		names = append(names, r.Name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func runTop(ctx context.Context, a *app.App, config top.Config, once bool) error {
	n, err := a.OpenNodes()
	if err != nil {
		return err
	}
	defer n.Close()
	config.Cluster = &topCluster{app: a, reader: n}
	if once || !hasScreen(a) {
		return printTopReport(ctx, a, config, once)
	}
	lastAction, err := top.Run(ctx, config)
	if lastAction != "" {
		fmt.Fprintln(a.Stderr, "coordctl: "+strings.TrimSpace(lastAction))
	}
	return topFailure(err)
}

func printTopReport(ctx context.Context, a *app.App, config top.Config, once bool) error {
	report, err := top.Report(ctx, config)
	if err != nil {
		return topFailure(err)
	}
	if err := a.PrintText(report); err != nil {
		return err
	}
	if !once {
		fmt.Fprintln(a.Stderr, "coordctl: top printed one report, because the live view requires a terminal and the TERM variable; over SSH, use ssh -t")
	}
	return nil
}

func topFailure(err error) error {
	if signal, ok := errors.AsType[*app.SignalError](err); ok {
		return app.ExitCode(app.ExitSignal + int(signal.Sig))
	}
	if _, ok := errors.AsType[*app.Failure](err); ok || err == nil {
		return err
	}
	return &app.Failure{Action: "top", Reason: err.Error(), Hint: "to print a report without a terminal, run: coordctl top --once", Code: app.ExitFailed}
}

// hasScreen reports whether coordctl is running in an interactive terminal.
func hasScreen(a *app.App) bool {
	keyboard, ok := a.Stdin.(*os.File)
	term := a.Getenv("TERM")
	return ok && app.IsTerminal(keyboard) && app.IsTerminal(a.Stdout) && term != "" && term != "dumb"
}

// localeIsUTF8 reports whether the locale uses UTF-8. It checks the environment variables in POSIX order
// of precedence.
func localeIsUTF8(a *app.App) bool {
	locale := strings.ToLower(cmp.Or(a.Getenv("LC_ALL"), a.Getenv("LC_CTYPE"), a.Getenv("LANG")))
	return strings.Contains(locale, "utf-8") || strings.Contains(locale, "utf8")
}
