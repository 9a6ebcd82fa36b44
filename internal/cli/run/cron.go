package run

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/cli/schedule"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

const cronHelp = `Run a command on a schedule. Start coordctl cron with the same NAME on several replicas;
at each scheduled time (a tick), one of them runs COMMAND. coordctl runs until it receives
a signal, even while the cluster is unreachable. A new job waits for its next tick before
running. So does a job whose schedule or time zone has changed.

COMMAND is not run through a shell. For pipes, redirection or variable expansion, use
sh -c 'COMMAND'.

` + scheduleHelp + `

COMMAND runs while holding the lock cron/NAME, so runs never overlap. The map cron/NAME
records the last tick and its outcome. The read and acquire permissions on a prefix such
as billing/* are sufficient for every job whose NAME starts with that prefix.

Unsuccessful ticks are handled as follows:

  failed       COMMAND exited with a non-zero code or exceeded --max-run. coordctl
               reports the failure and continues with the next tick.
  interrupted  The replica crashed, lost the lock or stopped COMMAND, or COMMAND was
               killed. The tick is retried with a higher COORD_FENCING_TOKEN and
               COORD_ATTEMPT, even if COMMAND then exited with 0. An attempt interrupted
               by stopping coordctl does not count against --max-attempts.
  missed       No replica was running, the cluster was unavailable, or an earlier run was
               still in progress. coordctl runs the latest tick within the --catch-up
               window (with --missed all, each one in order) and reports skipped ticks.

Signals are forwarded to COMMAND. With --grace, SIGTERM is forwarded only after the grace
period, which gives COMMAND time to finish.

Exit codes: 0 stopped by a signal, 125 coordctl failed, 126 COMMAND cannot be run,
127 COMMAND was not found. After Ctrl-C in a terminal, coordctl terminates with SIGINT
instead, unless COMMAND handled the signal.`

// cronPrefix is prepended to NAME to form the names of a job's lock and map. The server's permission checks
// depend on it too.
const cronPrefix = "cron/"

// cronFlags holds the unvalidated flags of cron.
type cronFlags struct {
	*Flags
	zone, missed      string
	catchUp           app.Duration
	maxAttempts, next int
}

func cronCommand(a *app.App) *cobra.Command {
	f := cronFlags{catchUp: app.Duration(time.Hour)}
	cmd := &cobra.Command{
		Use:   "cron [flags] SCHEDULE NAME -- COMMAND [ARG...]",
		Short: "Run a command on a schedule, on one replica at a time",
		Long:  cronHelp,
		Example: `  coordctl cron 2s demo -- echo "tick {tick}"
  coordctl cron --tz Europe/Berlin '30 3 * * *' backup -- echo "backup"
  coordctl cron --missed all --catch-up 7d @hourly invoices -- echo "invoices until {tick}"
  coordctl cron --next 3 '0 9 * * mon-fri'   # preview the schedule`,
		Annotations: map[string]string{app.RunsCommand: ""},
		RunE:        func(cmd *cobra.Command, args []string) error { return runCron(a, cmd, &f, args) },
	}
	f.Flags = NewFlags(a, cmd)
	cmd.SetFlagErrorFunc(nil) // do not report a missing "--", because --next works without one
	registerZone(cmd, &f.zone)
	flags := cmd.Flags()
	flags.StringVar(&f.missed, "missed", "latest", "`RULE` for which missed ticks to run: latest or all")
	flags.Var(&f.catchUp, "catch-up", "skip ticks that are more than `DUR` overdue")
	flags.IntVar(&f.maxAttempts, "max-attempts", 3, "abandon a tick after `N` interrupted attempts")
	flags.IntVar(&f.next, "next", 0, "print the next `N` ticks and exit")
	_ = cmd.RegisterFlagCompletionFunc("missed", cobra.FixedCompletions([]string{"latest", "all"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func runCron(a *app.App, cmd *cobra.Command, f *cronFlags, args []string) error {
	if err := f.check(cmd, args); err != nil {
		return err
	}
	s, err := parseSchedule(cmd, args[0], f.zone)
	if err != nil {
		return err
	}
	if fail := zoneConflict(a, cmd, s, wallClock()); fail != nil { // not an error, because cron runs every tick in any zone
		fmt.Fprintln(a.Log(), "coordctl: "+fail.Error())
	}
	if f.next > 0 {
		return printTicks(a, s, f.next)
	}
	name := args[1]
	switch {
	case strings.Contains(name, tickPlaceholder):
		return app.UsageError(cmd, "NAME must be the same for all ticks: omit {tick}")
	case name == "" || !core.ValidName(cronPrefix+name):
		return app.UsageError(cmd, fmt.Sprintf("NAME must be text of 1 to %d bytes", core.MaxName-len(cronPrefix)))
	}
	o, err := f.options(cmd, args[2:])
	if err != nil {
		return err
	}
	rules := cronRules{schedule: s, all: f.missed == "all", catchUp: time.Duration(f.catchUp), maxAttempts: f.maxAttempts}
	return withRunner(cmd.Context(), a, o, lockClaim(cronPrefix+name, false, false, 0), func(r *runner, ctx context.Context, _ *process.Command) error {
		r.subject = display.Quote(name)
		return (&cronReplica{runner: r, rules: rules, started: wallClock(), checked: wallClock()}).run(ctx)
	})
}

// check validates the flags and the number of arguments.
func (f *cronFlags) check(cmd *cobra.Command, args []string) error {
	switch {
	case f.missed != "latest" && f.missed != "all":
		return app.UsageError(cmd, "unknown --missed rule "+display.Quote(f.missed)+": use latest or all, or a short --catch-up to skip missed ticks")
	case time.Duration(f.catchUp) < time.Second:
		return app.UsageError(cmd, "--catch-up "+f.catchUp.String()+" is too short: use at least 1s")
	case f.maxAttempts < 1:
		return app.UsageError(cmd, "--max-attempts must be at least 1")
	case cmd.Flags().Changed("next") && (f.next < 1 || f.next > 10_000):
		return app.UsageError(cmd, fmt.Sprintf("--next %d is out of range: use 1 to 10000", f.next))
	case f.next > 0 && len(args) == 1, cmd.ArgsLenAtDash() == 2 && len(args) > 2:
		return nil
	}
	fail := app.UsageError(cmd, "expected a quoted SCHEDULE, a NAME, and a COMMAND after --")
	fail.Hint = "use coordctl cron '30 3 * * *' NAME -- COMMAND"
	return fail
}

// printTicks prints the next n ticks, one per line.
func printTicks(a *app.App, s *schedule.Schedule, n int) (err error) {
	for tick := wallClock(); n > 0 && err == nil; n-- {
		tick = s.Next(tick)
		if a.Output == app.FormatJSON {
			err = a.PrintJSONLine(map[string]string{"tick": s.Format(tick)})
		} else {
			err = a.PrintText(s.Format(tick) + "\n")
		}
	}
	return err
}
