package run

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/process"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/input"
)

const onceHelp = `Run a command once across all hosts that use the same NAME. One host runs COMMAND while
the others wait. When COMMAND exits with 0, NAME is marked as done, and the other hosts
print a notice and exit with 0. So does any host that starts later.

If COMMAND fails or is interrupted, or its host crashes, the next host runs it with a
higher fencing token. NAME remains done until --keep expires or you run
"coordctl delete once NAME".

With --every, COMMAND runs once per scheduled time (a tick), and {tick} in NAME is
replaced with the most recent tick. "coordctl once" does not wait for the next tick, so
start it from a crontab or a timer, or use coordctl cron instead. --tz is required if the
host's time zone would give other ticks than UTC.`

// onceFlags holds the unvalidated flags of once.
type onceFlags struct {
	*Flags
	every, zone     string
	keep, tolerance app.Duration
	quiet           bool
}

func (f *onceFlags) register(cmd *cobra.Command) {
	registerZone(cmd, &f.zone)
	flags := cmd.Flags()
	flags.StringVar(&f.every, "every", "", "run once per tick of `SCHEDULE`")
	flags.Var(&f.keep, "keep", "how long to remember that NAME is done (default forever; with --every, the longer of two periods and 1h)")
	flags.Var(&f.tolerance, "tolerance", "use the upcoming tick if it is due within this time (default a tenth of the period, from 5s to 30s)")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "do not report that COMMAND is running elsewhere or is already done")
}

func onceCommand(a *app.App) *cobra.Command {
	var f onceFlags
	cmd := &cobra.Command{
		Use:   "once [flags] NAME -- COMMAND [ARG...]",
		Short: "Run a command once across many hosts, or once per period",
		Long:  onceHelp + "\n\n" + scheduleHelp + "\n\n" + Help,
		Example: `  coordctl once migrate/v42 -- echo "migrating"
  coordctl once 'backup/{tick}' --every day --tz UTC --keep 48h -- echo "backup of {tick}"
  coordctl once -q 'report/{tick}' --every '30 6 * * 1-5' --tz Europe/Berlin -- echo "report"
  coordctl once -n -E 0 'sync/{tick}' --every 10m -- echo "sync"   # do not wait for another host`,
		Annotations: map[string]string{app.RunsCommand: ""},
	}
	f.Flags = NewFlags(a, cmd)
	f.RegisterWait(cmd)
	f.RegisterNonblock(cmd)
	f.register(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, o, err := f.Parse(cmd, args)
		if err != nil {
			return err
		}
		o.quiet = f.quiet
		job := &onceJob{name: name, keep: time.Duration(f.keep)}
		if err := f.applySchedule(cmd, o, job, wallClock()); err != nil {
			return err
		}
		return withRunner(cmd.Context(), a, o, job.claim(o.nonblock), func(r *runner, ctx context.Context, command *process.Command) error {
			return r.runOnce(ctx, command, job.startBy)
		})
	}
	return cmd
}

// A onceJob describes the once object under which a command runs.
type onceJob struct {
	name string
	keep time.Duration // 0 means forever
	// startBy is the deadline for starting the command. After it, the cluster may have forgotten that the tick is
	// done. It is zero if there is no schedule.
	startBy time.Time
}

// claim returns a Claim that acquires the right to run the job.
func (j *onceJob) claim(nonblock bool) Claim {
	return Claim{
		Kind: client.KindOnce, Name: j.name,
		Exposure: exposedTo("another client may run its command"),
		Acquire:  func(ctx context.Context, c *client.Client) (Hold, error) { return j.request(ctx, c, nonblock) },
	}
}

// applySchedule determines which tick is current at the given time, and substitutes it into the job's name and the
// command line. Without a schedule, it only validates the flags.
func (f *onceFlags) applySchedule(cmd *cobra.Command, o *Options, job *onceJob, now time.Time) error {
	if err := f.check(cmd, job.name); err != nil || !cmd.Flags().Changed("every") {
		return err
	}
	s, err := parseSchedule(cmd, f.every, f.zone)
	if err != nil {
		return err
	}
	if fail := zoneConflict(f.app, cmd, s, now); fail != nil { // two runs could get the same tick
		return fail
	}
	if !cmd.Flags().Changed("tolerance") {
		f.tolerance = app.Duration(min(max(s.Next(now).Sub(s.Last(now))/10, 5*time.Second), 30*time.Second))
	}
	tick := s.Current(now, time.Duration(f.tolerance))
	gap := s.LongestGap(tick)
	// Another host might complete the tick up to this long before the tick is due by this host's clock.
	lead := time.Duration(f.tolerance) + maxClockDifference
	least := (gap + lead + time.Minute - 1).Truncate(time.Minute)
	if job.keep == 0 {
		job.keep = min(max(2*gap, time.Hour, least), core.MaxKeep)
	}
	if job.keep < least {
		fail := app.UsageError(cmd, fmt.Sprintf("with --keep %s a tick could run twice: ticks are up to %s apart, and host clocks may differ",
			display.Duration(job.keep), display.Duration(gap)))
		fail.Hint = "use at least " + strings.TrimSuffix(least.String(), "0s") + ", or omit --keep"
		return fail
	}
	name := s.Format(tick)
	job.name = strings.ReplaceAll(job.name, tickPlaceholder, name)
	o.argv, o.env = argvForTick(o.argv, name), []string{envTick + "=" + name}
	job.startBy = tick.Add(job.keep - lead)
	return nil
}

// check rejects flags that are inconsistent with NAME or with each other.
func (f *onceFlags) check(cmd *cobra.Command, name string) error {
	given := cmd.Flags().Changed
	switch hasTick := strings.Contains(name, tickPlaceholder); {
	case given("keep") && (time.Duration(f.keep) < time.Millisecond || time.Duration(f.keep) > core.MaxKeep):
		return app.UsageError(cmd, "--keep "+f.keep.String()+" is out of range: use 1ms to 3660d")
	case time.Duration(f.tolerance) > input.Day:
		return app.UsageError(cmd, "--tolerance "+f.tolerance.String()+" is out of range: use 0 to 24h")
	case given("every") && !hasTick:
		fail := app.UsageError(cmd, "--every needs {tick} in NAME, so that each tick has its own name")
		fail.Hint = "use " + shell.Quote(name+"/"+tickPlaceholder)
		return fail
	case !given("every") && (hasTick || given("tz") || given("tolerance")):
		return app.UsageError(cmd, "{tick}, --tz and --tolerance need a schedule, such as --every day")
	}
	return nil
}

// runOnce runs the command unless the once object is already done. If the command succeeds, it marks the object as
// done.
func (r *runner) runOnce(ctx context.Context, cmd *process.Command, startBy time.Time) error {
	c, hold, err := r.acquire(ctx, nil)
	if c != nil {
		defer r.release(ctx, c, hold)
	}
	once, ok := hold.(*onceHold)
	switch {
	case errors.Is(err, errOnceDone):
		if !r.quiet {
			r.warnf("%s: already done", r.title())
		}
		return nil
	case err != nil || !ok:
		return err
	case !startBy.IsZero() && wallClock().After(startBy):
		return r.failure("not started: the tick is so old that its completion record may have expired",
			"set --keep to more than the longest time a host may wait", app.ExitCoordctl)
	}
	return r.runAndComplete(ctx, c, once, cmd)
}
