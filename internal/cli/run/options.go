package run

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

const defaultTTL = 10 * time.Second

// Options is the validated command line, as returned by [Flags.Parse].
type Options struct {
	verb          string // the coordctl subcommand, for use in messages
	argv          []string
	env           []string // additional environment variables for the command
	quiet         bool     // do not report a wait
	confined      bool     // several commands run side by side, each with its own launcher
	nonblock      bool
	wait          time.Duration // 0 means no limit
	conflictCode  int           // exit code if the claim is not acquired
	ttl           time.Duration
	killAfter     time.Duration  // the delay between TERM and KILL
	maxRun        time.Duration  // 0 means no limit
	grace         *time.Duration // how long to delay a received TERM; nil forwards it immediately
	answerTimeout time.Duration  // --timeout; if 0, each call uses its own default
}

// Flags holds the unvalidated flags of a subcommand that runs a command. Their names match those of
// flock(1) where possible.
type Flags struct {
	Nonblock bool         // -n
	Wait     app.Duration // -w

	ttl, killAfter, maxRun, grace app.Duration
	conflictCode                  int

	app *app.App
}

// NewFlags adds to cmd the flags of all commands that run another command.
func NewFlags(a *app.App, cmd *cobra.Command) *Flags {
	f := &Flags{app: a, ttl: app.Duration(defaultTTL), conflictCode: app.ExitNotAcquired}
	flags := cmd.Flags()
	flags.Var(&f.ttl, "ttl", "lease duration: how long others must wait if this host crashes; 500ms to 24h")
	flags.Var(&f.killAfter, "kill-after", "delay between SIGTERM and SIGKILL, up to 1/3 of --ttl (default 1/5 of --ttl)")
	flags.Var(&f.maxRun, "max-run", "stop the command after `DUR`")
	flags.Var(&f.grace, "grace", "on SIGTERM, allow the command `DUR` to finish (default: forward SIGTERM immediately)")

	cmd.DisableFlagsInUseLine = true
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if !slices.Contains(a.Args, "--") {
			return missingDashes(cmd) // the flag probably belongs to the command
		}
		return app.FlagError(cmd, err)
	})
	return f
}

// RegisterWait adds -w and -E, for a command that may have to wait for its claim.
func (f *Flags) RegisterWait(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.VarP(&f.Wait, "wait", "w", "give up after waiting for `DUR` (default: wait indefinitely)")
	flags.IntVarP(&f.conflictCode, "conflict-exit-code", "E", app.ExitNotAcquired, "exit `CODE` to use when giving up without running the command; does not apply to outages")
}

// RegisterNonblock adds -n. Elections do not support it, because a campaign always waits.
func (f *Flags) RegisterNonblock(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.Nonblock, "nonblock", "n", false, "fail immediately instead of waiting")
}

// Parse checks the flags and the arguments NAME -- COMMAND, so that a mistake is reported before coordctl
// asks the cluster.
func (f *Flags) Parse(cmd *cobra.Command, args []string) (name string, o *Options, err error) {
	name, argv, err := splitArgs(cmd, args)
	if err != nil {
		return "", nil, err
	}
	o, err = f.options(cmd, argv)
	return name, o, err
}

// options checks the flags, and returns the options with which argv runs.
func (f *Flags) options(cmd *cobra.Command, argv []string) (*Options, error) {
	o := &Options{
		verb: strings.TrimPrefix(cmd.CommandPath(), "coordctl "), argv: argv,
		nonblock: f.Nonblock, wait: time.Duration(f.Wait), conflictCode: f.conflictCode,
		ttl: time.Duration(f.ttl), killAfter: time.Duration(f.killAfter), maxRun: time.Duration(f.maxRun),
	}
	if cmd.Flags().Changed("wait") {
		if f.Nonblock {
			return nil, app.UsageError(cmd, "-n and -w cannot be combined")
		}
		o.nonblock = o.wait == 0 // as flock(1) does
	}
	if cmd.Flags().Changed("timeout") {
		o.answerTimeout = time.Duration(f.app.Timeout)
	}
	if cmd.Flags().Changed("grace") {
		o.grace = new(time.Duration(f.grace))
	}
	if !cmd.Flags().Changed("kill-after") {
		o.killAfter = o.ttl / 5
	}
	switch {
	case o.ttl < core.MinTTL || o.ttl > core.MaxTTL:
		return nil, app.UsageError(cmd, fmt.Sprintf("--ttl %s is out of range: use 500ms to 24h", display.Duration(o.ttl)))
	case o.killAfter > o.ttl/3:
		return nil, app.UsageError(cmd, fmt.Sprintf("--kill-after %s is more than a third of --ttl %s", display.Duration(o.killAfter), display.Duration(o.ttl)))
	case cmd.Flags().Changed("timeout") && o.answerTimeout == 0:
		return nil, app.UsageError(cmd, "--timeout 0 leaves no time for a response")
	case cmd.Flags().Changed("max-run") && o.maxRun == 0:
		return nil, app.UsageError(cmd, "--max-run 0 leaves no time to run")
	case o.conflictCode < 0 || o.conflictCode > 255:
		return nil, app.UsageError(cmd, fmt.Sprintf("-E %d is out of range: use 0 to 255", o.conflictCode))
	}
	return o, nil
}

// splitArgs splits NAME -- COMMAND ARG... .
func splitArgs(cmd *cobra.Command, args []string) (name string, argv []string, err error) {
	switch dash := cmd.ArgsLenAtDash(); {
	case dash < 0 && len(args) > 0:
		return "", nil, missingDashes(cmd)
	case dash < 0:
		return "", nil, app.UsageError(cmd, "NAME and COMMAND are missing")
	case dash == 0:
		return "", nil, app.UsageError(cmd, "the NAME before -- is missing")
	case dash > 1:
		return "", nil, app.UsageError(cmd, "more than one NAME before --: "+strings.Join(display.QuoteAll(args[:dash]), " "))
	case dash == len(args):
		return "", nil, app.UsageError(cmd, "the COMMAND after -- is missing")
	case args[0] == "":
		return "", nil, app.UsageError(cmd, "NAME is empty")
	}
	return args[0], args[1:], nil
}

// missingDashes returns the failure for the most frequent mistake: lock NAME COMMAND.
func missingDashes(cmd *cobra.Command) *app.Failure {
	f := app.UsageError(cmd, "missing -- between NAME and the command")
	form := cmd.CommandPath()
	if cmd.Flags().Lookup("ack") != nil {
		form += " --ack" // without --ack, recv runs no command
	}
	f.Hint = "use " + form + " NAME -- COMMAND"
	return f
}

// Help is the last part of the help text of each subcommand that runs a command under a claim.
const Help = `COMMAND runs without a shell; for pipes, redirection or variable expansion, use
sh -c 'COMMAND'. It inherits standard input, output and error. coordctl forwards signals
to COMMAND and sets these environment variables:

  COORD_FENCING_TOKEN  fencing token; set only when access is exclusive
  COORD_LOCK_NAME      object name
  COORD_LOCK_KIND      lock, semaphore, election, once, channel or waitgroup
  COORD_SESSION_ID     session ID, for coordctl explain and coordctl session revoke
  COORD_LINEAGE        used by nested coordctl commands to detect deadlocks

A nested coordctl does not inherit --endpoints or other flags. It exits with 125 if it
would use a different cluster than the outer one, unless it has its own --endpoints.

With --grace, SIGTERM starts a graceful shutdown: coordctl stops accepting work and waits
for COMMAND to finish. If the grace period expires, coordctl sends SIGTERM, followed by
SIGKILL after --kill-after. It then releases the unfinished work and exits. Other signals
are forwarded immediately.

once, recv --ack and waitgroup run record a success only if COMMAND was not interrupted.
If it exits with 0 after coordctl has sent it SIGTERM or SIGQUIT, coordctl exits with
128+n. A command that handles SIGINT or SIGHUP and continues was not interrupted.

If a signal terminates COMMAND, coordctl holds the lock until all of COMMAND's
subprocesses have exited. If coordctl is killed, they are killed too. If COMMAND exits on
its own, coordctl reports any remaining subprocesses except daemons. They keep running
without the lock.

coordctl can lose the lock, for example if the cluster is unreachable or an operator
revokes the session. It then sends SIGTERM to COMMAND and its subprocesses, followed by
SIGKILL after --kill-after, so that they exit before another client can acquire the lock.

coordctl does not stop daemons, and it cannot stop another user's processes, such as those
run with sudo. It lists both on standard error, and waits for the other user's processes
to exit. Only the fencing token protects data from these surviving processes.

Exit codes: that of COMMAND, 128+n if signal n terminated it, or:

   75  not acquired, because of other clients (see -E)
   76  COMMAND succeeded, but it is unknown whether the cluster has recorded that
   79  the lock was lost and COMMAND was stopped (a failure to stop it is reported)
  124  COMMAND ran longer than --max-run
  125  coordctl failed, for example because the cluster is unavailable
  126  COMMAND cannot be run
  127  COMMAND was not found

DUR is a duration such as 90s, 5min or 1d12h, or a number of seconds.`
