package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

// Limits on a workload. They reject only implausible values.
const (
	maxBenchGoroutines = 100_000
	maxBenchSessions   = 8_192 // a node's default session limit per client
	maxBenchPrefix     = 200   // in bytes; leaves room in a lock name for the random id and the number
)

const (
	benchAction = "bench"
	benchCalls  = 256 // maximum number of concurrent calls during setup and teardown
)

// options holds the flags of coordctl bench, which configure the workload.
type options struct {
	duration   app.Duration
	goroutines int
	sessions   int
	oneLock    bool
	delegation bool
	rate       int // total lock/unlock cycles per second; 0 means no limit
	prefix     string
}

func benchCommand(a *app.App) *cobra.Command {
	o := options{duration: app.Duration(10 * time.Second)}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure lock throughput and latency",
		Long: `Acquire and release locks as fast as the cluster allows. The report shows committed
lock/unlock cycles (pairs) per second, and Lock latency percentiles as measured from this
machine.

By default, 16 goroutines share one session, and each uses its own lock. This is a heavy
load: it slows down other clients and quickly overwrites the lock history that "coordctl
describe" shows. Use --rate on a production cluster.

Lock names start with coordctl-bench/ and a random ID, so the benchmark touches no other
objects and leaves nothing behind. If you lack permission to acquire these locks, pass a
different --prefix.

Press Ctrl-C to stop early and print the results so far. A second Ctrl-C exits
immediately, and the locks are released when their lease expires after 10s.

The benchmark also verifies that no two goroutines hold the same lock at the same time and
that fencing tokens increase.

Exit codes:

    0  success
    1  a call or a check failed
    2  invalid usage
    5  rejected by the cluster
    6  cluster unavailable
   76  the outcome of a call is unknown
  124  timed out
  130  interrupted by Ctrl-C`,
		Example: `  coordctl bench
  coordctl bench --goroutines 1   # measure latency without concurrent load
  coordctl bench --rate 50        # limit the load on a production cluster
  coordctl bench --goroutines 64 --sessions 8 --one-lock
  coordctl bench --prefix team/bench/ -o json`,
		Args: app.ArgRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.validate(); err != nil {
				return app.ArgError(cmd, err)
			}
			return runBench(cmd.Context(), a, o)
		},
	}
	flags := cmd.Flags()
	flags.Var(&o.duration, "duration", "how long to run; calls still in flight at the end are included in the results")
	flags.IntVar(&o.goroutines, "goroutines", 16, "`number` of goroutines that lock and unlock")
	flags.IntVar(&o.sessions, "sessions", 1, "`number` of sessions to spread the goroutines over, simulating separate clients")
	flags.BoolVar(&o.oneLock, "one-lock", false, "make all goroutines contend for a single lock")
	flags.BoolVar(&o.delegation, "delegation", false, "cache uncontended locks, as client.WithDelegation does, so that most cycles need no commit")
	flags.IntVar(&o.rate, "rate", 0, "maximum `number` of lock/unlock cycles per second across all goroutines")
	flags.StringVar(&o.prefix, "prefix", "coordctl-bench/", "`text` to prepend to lock names")
	return cmd
}

// validate returns what is wrong with the flags, or nil.
func (o *options) validate() error {
	if o.duration == 0 {
		return errors.New("--duration 0 leaves no time to measure")
	}
	for _, f := range []struct {
		flag               string
		value, least, most int
	}{
		{"--goroutines", o.goroutines, 1, maxBenchGoroutines},
		{"--sessions", o.sessions, 1, maxBenchSessions},
		{"--rate", o.rate, 0, int(time.Second)},
	} {
		if f.value < f.least || f.value > f.most {
			return fmt.Errorf("%s %d is out of range: use %d to %d", f.flag, f.value, f.least, f.most)
		}
	}
	if o.sessions > o.goroutines {
		return fmt.Errorf("--sessions %d must not exceed --goroutines %d", o.sessions, o.goroutines)
	}
	if !core.ValidName(o.prefix) || len(o.prefix) > maxBenchPrefix {
		return fmt.Errorf("--prefix %s is not a valid lock name prefix: use 1 to %d bytes of UTF-8 without control characters", display.Quote(o.prefix), maxBenchPrefix)
	}
	return nil
}

// lockNames returns the names of the locks, such as coordctl-bench/4awek2gach2y/0. The id is random,
// so that no two runs use the same locks.
func (o *options) lockNames() []string {
	names := make([]string, o.goroutines)
	if o.oneLock {
		names = names[:1]
	}
	id := strings.ToLower(rand.Text()[:12])
	for i := range names {
		names[i] = fmt.Sprintf("%s%s/%d", o.prefix, id, i)
	}
	return names
}

// runBench runs the benchmark and prints the result. The first signal stops the workload, and a second one
// terminates coordctl.
func runBench(ctx context.Context, a *app.App, o options) error {
	var failed error // the failure that the benchmark's result reports, if any
	err := a.WithSession(ctx, benchAction, func(ctx context.Context, c *client.Client) error {
		stop := context.AfterFunc(ctx, func() { signal.Reset(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP) })
		defer stop()
		sessions, err := openSessions(ctx, a, c, o)
		defer closeSessions(sessions)
		if err != nil {
			return err
		}
		names := o.lockNames()
		if err := checkLocks(ctx, a, sessions, names); err != nil {
			return err
		}
		load := newWorkload(o, sessions, names, time.Duration(a.Timeout))
		endProgress := showProgress(ctx, a, load)
		result := load.run(ctx)
		endProgress()
		failed = result.failure()
		return errors.Join(printResult(a, result), failed)
	})
	if failed != nil {
		app.SetInterrupted(ctx, errors.Is(err, app.ExitCode(app.ExitSignal+int(syscall.SIGINT))))
		return failed // takes precedence over a signal's exit code
	}
	return err
}

// openSessions opens the benchmark's sessions, which share c's connection. Even on error, it returns the
// sessions that it has opened.
func openSessions(ctx context.Context, a *app.App, c *client.Client, o options) ([]*client.Client, error) {
	var opts []client.Option
	if o.delegation {
		opts = append(opts, client.WithDelegation())
	}
	sessions := make([]*client.Client, o.sessions)
	err := eachInParallel(ctx, len(sessions), func(ctx context.Context, i int) (err error) {
		ctx, cancel := a.WithAnswerTimeout(ctx)
		defer cancel()
		sessions[i], err = c.NewSession(ctx, opts...)
		return err
	})
	switch {
	case err == nil:
		return sessions, nil
	case errors.Is(err, client.ErrLimit):
		return sessions, app.SessionError(benchAction, err)
	}
	targets, _ := a.Targets() // WithSession has already validated the targets
	return sessions, app.DialError(benchAction, targets, err, time.Duration(a.Timeout), app.ExitUnavailable)
}

func closeSessions(sessions []*client.Client) {
	_ = eachInParallel(context.Background(), len(sessions), func(_ context.Context, i int) error {
		if sessions[i] == nil {
			return nil
		}
		return sessions[i].Close() // always nil
	})
}

// checkLocks tries each lock once without waiting. This avoids disturbing a lock that is in use, and
// reports a missing permission before the benchmark starts.
func checkLocks(ctx context.Context, a *app.App, sessions []*client.Client, names []string) error {
	return eachInParallel(ctx, len(names), func(ctx context.Context, i int) error {
		ctx, cancel := a.WithAnswerTimeout(ctx)
		defer cancel()
		hold, err := sessions[i%len(sessions)].Mutex(names[i]).TryLockContext(ctx)
		if err == nil {
			err = hold.Unlock(ctx)
		}
		f, failed := errors.AsType[*app.Failure](app.SessionError(benchAction, err))
		switch {
		case !failed:
			return nil
		case errors.Is(err, client.ErrBusy):
			f.Reason, f.Hint = "another client is using the lock "+display.Quote(names[i]), "try again: the names change with each run"
		case errors.Is(err, client.ErrForbidden):
			f.Reason = "no permission to acquire the lock " + display.Quote(names[i])
			f.Hint = "choose other names with --prefix, or " + f.Hint
		}
		return f
	})
}

// eachInParallel calls f for each number below n, and returns the first error.
func eachInParallel(ctx context.Context, n int, f func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(benchCalls)
	for i := range n {
		group.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			return f(ctx, i)
		})
	}
	return group.Wait()
}

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{benchCommand(a)}
}
