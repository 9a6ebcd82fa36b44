package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/humanize"
)

// A duration is a flag that takes a Go duration, days such as 30d, or, as flock(1) does, a number of
// seconds.
type duration time.Duration

// String returns "0" for no duration, because pflag then shows no default in help texts.
func (d *duration) String() string {
	switch v := time.Duration(*d); {
	case v == 0:
		return "0"
	case v%day == 0:
		return strconv.FormatInt(int64(v/day), 10) + "d"
	default:
		return v.String()
	}
}

// Type returns the placeholder that help texts show for the value.
func (d *duration) Type() string { return "DUR" }

// Set parses the value of the flag.
func (d *duration) Set(s string) error {
	v, err := parseDuration(s)
	if err != nil {
		return err
	}
	*d = duration(v)
	return nil
}

const day = 24 * time.Hour

func parseDuration(s string) (time.Duration, error) {
	v, err := time.ParseDuration(s)
	if days, found := strings.CutSuffix(s, "d"); found {
		n, derr := strconv.ParseUint(days, 10, 16)
		v, err = time.Duration(n)*day, derr
	}
	if err != nil {
		seconds, ferr := strconv.ParseFloat(s, 64)
		if ferr != nil || math.IsNaN(seconds) || math.Abs(seconds) > math.MaxInt64/float64(time.Second)/2 {
			return 0, errors.New("not a duration: write 90s, 1m30s, 7d or a number of seconds")
		}
		v = time.Duration(seconds * float64(time.Second))
	}
	if v < 0 {
		return 0, errors.New("must not be negative")
	}
	return v, nil
}

const defaultTTL = 10 * time.Second

// runOptions say how a command is to be run, and what it is to hold meanwhile. They are the checked
// command line of lock, sem, elect, recv --ack and waitgroup run.
type runOptions struct {
	verb          string // the command of coordctl, for messages
	claim         claim
	argv          []string
	env           []string // further variables for the command
	quiet         bool     // do not report a wait
	nonblock      bool
	wait          time.Duration // 0: without limit
	conflictCode  int           // exit code if the claim is not acquired
	ttl           time.Duration
	killAfter     time.Duration // from TERM to KILL
	maxRun        time.Duration // 0: without limit
	answerTimeout time.Duration // --timeout; 0: it is not set, and each call has its own limit

	follow bool                // recv --ack: run the command for each element, until the channel is closed
	policy *client.RetryPolicy // recv --ack: to store with the channel, or nil
}

// runFlags are the flags of the commands that run another command, before they are checked.
type runFlags struct {
	nonblock, shared, exclusive  bool
	wait, ttl, killAfter, maxRun duration
	conflictCode                 int
	limit, count                 int64
}

const runHelp = `COMMAND runs without a shell, with the standard input, output and error of coordctl. It
gets the signals that coordctl gets, and its exit code becomes that of coordctl. Its
environment has these variables:

  COORD_FENCING_TOKEN  fencing token, unless others can hold the same at the same time
  COORD_LOCK_NAME      the name
  COORD_LOCK_KIND      lock, semaphore, election, once, channel or waitgroup
  COORD_SESSION_ID     session, for coordctl explain and coordctl session revoke
  COORD_LINEAGE        lets a coordctl inside COMMAND detect deadlocks

coordctl can lose the lock, for example if it cannot reach the cluster or an operator
revokes the session. It then stops COMMAND and all processes that it started: with TERM,
and with KILL after --kill-after. Except for daemons and processes of other users, they
are gone before another client can get the lock. coordctl does not stop daemons, and
cannot stop processes of another user, such as a command that sudo runs as root. It names
these on standard error, and waits for those of another user. Only the fencing token
protects the data that they write to.

Exit codes: the code of COMMAND, or 128+n if signal n ended it, and

   75  not acquired
   79  lost, and COMMAND was stopped; if it could not be stopped, standard error says so
  124  COMMAND ran longer than --max-run
  125  coordctl failed
  126  COMMAND cannot be run
  127  COMMAND was not found

DUR is a duration such as 90s, 1m30s or 7d, or a number of seconds.`

// registerAcquireFlags adds the flags of commands that acquire something and run a command. They have
// the names of flock(1), if it has such a flag.
func (a *app) registerAcquireFlags(cmd *cobra.Command, f *runFlags) {
	flags := cmd.Flags()
	flags.VarP(&f.wait, "wait", "w", "give up after `DUR`; without this flag, coordctl waits as long as it takes")
	flags.IntVarP(&f.conflictCode, "conflict-exit-code", "E", exitNotAcquired, "exit `CODE` if it is not acquired")
	a.registerRunFlags(cmd, f)
}

// registerNonblock adds -n. An election does not have it, because nobody is elected without waiting.
func registerNonblock(cmd *cobra.Command, f *runFlags) {
	cmd.Flags().BoolVarP(&f.nonblock, "nonblock", "n", false, "give up at once if it has to wait")
}

// registerRunFlags adds the flags of all commands that run another command.
func (a *app) registerRunFlags(cmd *cobra.Command, f *runFlags) {
	f.ttl = duration(defaultTTL)
	flags := cmd.Flags()
	flags.Var(&f.ttl, "ttl", "lease: if this machine dies, others can go on after this time; 500ms to 24h")
	flags.Var(&f.killAfter, "kill-after", "time between TERM and KILL, at most a third of --ttl (default a fifth of it)")
	flags.Var(&f.maxRun, "max-run", "stop the command after `DUR`")

	cmd.DisableFlagsInUseLine = true
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if !slices.Contains(a.args, "--") {
			return missingDashes(cmd) // the flag probably belongs to the command
		}
		return flagError(cmd, err)
	})
}

// missingDashes returns the failure for the most frequent mistake: lock NAME COMMAND.
func missingDashes(cmd *cobra.Command) *failure {
	f := usageError(cmd, "no -- between NAME and the command")
	form := cmd.CommandPath()
	if cmd.Flags().Lookup("ack") != nil {
		form += " --ack" // without --ack, recv runs no command
	}
	f.hint = "write " + form + " NAME -- COMMAND"
	return f
}

// parseRunOptions checks the whole command line, so that a mistake is reported before coordctl asks the
// cluster. c says what to hold; its name comes from the command line.
func (a *app) parseRunOptions(cmd *cobra.Command, f *runFlags, args []string, c claim) (*runOptions, error) {
	name, argv, err := splitArgs(args, cmd.ArgsLenAtDash())
	switch {
	case cmd.ArgsLenAtDash() < 0 && len(args) > 0:
		return nil, missingDashes(cmd)
	case err != nil:
		return nil, usageError(cmd, err.Error())
	}
	c.name = name
	return a.checkRunFlags(cmd, f, c, argv)
}

// checkRunFlags returns the options with which argv runs while c is held.
func (a *app) checkRunFlags(cmd *cobra.Command, f *runFlags, c claim, argv []string) (*runOptions, error) {
	o := &runOptions{
		verb: cmd.Name(), claim: c, argv: argv,
		nonblock: f.nonblock, wait: time.Duration(f.wait), conflictCode: f.conflictCode,
		ttl: time.Duration(f.ttl), killAfter: time.Duration(f.killAfter), maxRun: time.Duration(f.maxRun),
	}
	if cmd.Flags().Changed("wait") {
		if f.nonblock {
			return nil, usageError(cmd, "-n and -w cannot be combined")
		}
		o.nonblock = o.wait == 0 // as flock(1) does
	}
	if o.nonblock && c.kind == kindElection {
		return nil, usageError(cmd, "--wait 0 leaves no time to be elected")
	}
	if cmd.Flags().Changed("timeout") {
		o.answerTimeout = time.Duration(a.timeout)
	}
	if !cmd.Flags().Changed("kill-after") {
		o.killAfter = o.ttl / 5
	}
	switch {
	case o.ttl < core.MinTTL || o.ttl > core.MaxTTL:
		return nil, usageError(cmd, fmt.Sprintf("--ttl %s is out of range: 500ms to 24h", humanize.Duration(o.ttl)))
	case o.killAfter > o.ttl/3:
		return nil, usageError(cmd, fmt.Sprintf("--kill-after %s is more than a third of --ttl %s", humanize.Duration(o.killAfter), humanize.Duration(o.ttl)))
	case cmd.Flags().Changed("timeout") && o.answerTimeout == 0:
		return nil, usageError(cmd, "--timeout 0 leaves no time to answer")
	case cmd.Flags().Changed("max-run") && o.maxRun == 0:
		return nil, usageError(cmd, "--max-run 0 leaves no time to run")
	case o.conflictCode < 0 || o.conflictCode > 255:
		return nil, usageError(cmd, fmt.Sprintf("-E %d is out of range: 0 to 255", o.conflictCode))
	}
	return o, nil
}

// splitArgs splits NAME -- COMMAND ARG... . dash is the number of arguments before the dashes, or
// negative if there are none.
func splitArgs(args []string, dash int) (name string, argv []string, err error) {
	switch {
	case dash < 0:
		return "", nil, errors.New("NAME and COMMAND are missing")
	case dash == 0:
		return "", nil, errors.New("the NAME before -- is missing")
	case dash > 1:
		return "", nil, fmt.Errorf("more than one NAME before --: %s", strings.Join(humanize.QuoteAll(args[:dash]), " "))
	case dash == len(args):
		return "", nil, errors.New("the COMMAND after -- is missing")
	case args[0] == "":
		return "", nil, errors.New("NAME is empty")
	}
	return args[0], args[dash:], nil
}
