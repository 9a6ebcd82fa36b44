package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/top"
)

// minTopInterval keeps coordctl top from loading a node.
const minTopInterval = 100 * time.Millisecond

const topHelp = `Show live who holds what and who waits, as the console does: objects with the longest
wait first, who waits for whom, limiters, queues, sessions, members, and the last hour.
You can also revoke a session, release a hold, and send dead letters back; each asks
first. The keys are at the bottom of the screen, and ? explains them. q quits.

PREFIX* and --kind limit the views to some objects. Give both if you may read only those.

Over ssh, ask for a terminal: ssh -t HOST coordctl top. Without a terminal, or with
--once, top prints one report with the first 20 rows of each list, and exits.

Exit codes:

  0  done, also if some views are forbidden
  5  the nodes are too old, or refuse the credentials
  6  no node answers at the start; later, top says so and keeps trying`

func (a *app) topCommand() *cobra.Command {
	var kind string
	var once bool
	interval := duration(top.DefaultInterval)
	cmd := &cobra.Command{
		Use:   "top [--kind KIND] [--interval DUR] [--once] [PREFIX*]",
		Short: "Show holds, waits and members live, in the terminal",
		Long:  topHelp,
		Example: `  coordctl top
  coordctl top --kind lock 'deploy/*'
  coordctl top --once`,
		DisableFlagsInUseLine: true,
		Args:                  argRange(0, 1),
	}
	cmd.Flags().StringVar(&kind, "kind", "", "show only objects of this `KIND`, such as lock or channel")
	cmd.Flags().Var(&interval, "interval", "update the screen every `DUR`")
	cmd.Flags().BoolVar(&once, "once", false, "print one report and exit")
	_ = cmd.RegisterFlagCompletionFunc("kind", completeObjectKinds) // fails only for an unknown flag
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		config := top.Config{Prefix: parsePattern(args).text, Interval: time.Duration(interval), ASCII: !a.localeIsUTF8()}
		switch {
		case a.output == formatJSON:
			return usageError(cmd, "top has no -o json: use coordctl get all -o json")
		case config.Interval < minTopInterval:
			return usageError(cmd, "--interval must be at least "+minTopInterval.String())
		case cmd.Flags().Changed("kind"):
			r, err := parseObjectKind(kind)
			if err != nil {
				return usageError(cmd, "--kind: "+err.Error())
			}
			config.Kind = r.kind
		}
		return a.runTop(cmd.Context(), config, once)
	}
	return cmd
}

func completeObjectKinds(*cobra.Command, []string, string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	for _, r := range objectResources() {
		names = append(names, r.name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (a *app) runTop(ctx context.Context, config top.Config, once bool) error {
	n, err := a.openNodes()
	if err != nil {
		return err
	}
	defer n.close()
	config.Cluster = &topCluster{reader: n}
	if once || !a.hasScreen() {
		return a.printTopReport(ctx, config, once)
	}
	lastAction, err := top.Run(ctx, config)
	if lastAction != "" {
		fmt.Fprintln(a.stderr, "coordctl: "+strings.TrimSpace(lastAction))
	}
	return topFailure(err)
}

func (a *app) printTopReport(ctx context.Context, config top.Config, once bool) error {
	report, err := top.Report(ctx, config)
	if err != nil {
		return topFailure(err)
	}
	if err := a.printText(report); err != nil {
		return err
	}
	if !once {
		fmt.Fprintln(a.stderr, "coordctl: top printed one report, because the live view needs a terminal and TERM; over ssh, use ssh -t")
	}
	return nil
}

func topFailure(err error) error {
	if signal, ok := errors.AsType[*top.SignalError](err); ok {
		return exitCode(exitSignal + int(signal.Signal))
	}
	if _, ok := errors.AsType[*failure](err); ok || err == nil {
		return err
	}
	if errors.Is(err, top.ErrTooOld) {
		return &failure{action: "top", reason: "the nodes are too old for it", hint: upgradeHint + ". Until then, use coordctl get all -w", code: exitRefused}
	}
	return &failure{action: "top", reason: err.Error(), hint: "coordctl top --once needs no terminal", code: exitFailed}
}

// hasScreen reports whether a user can see a screen and press keys.
func (a *app) hasScreen() bool {
	keyboard, ok := a.stdin.(*os.File)
	term := a.getenv("TERM")
	return ok && isTerminal(keyboard) && isTerminal(a.stdout) && term != "" && term != "dumb"
}

// localeIsUTF8 reads the variables of the locale in the order of POSIX.
func (a *app) localeIsUTF8() bool {
	locale := strings.ToLower(cmp.Or(a.getenv("LC_ALL"), a.getenv("LC_CTYPE"), a.getenv("LANG")))
	return strings.Contains(locale, "utf-8") || strings.Contains(locale, "utf8")
}
