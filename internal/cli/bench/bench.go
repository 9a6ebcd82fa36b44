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
	"coordd.dev/internal/humanize"
)

// Limits of a load. They only refuse what can hardly be meant.
const (
	maxBenchGoroutines = 100_000
	maxBenchSessions   = 8_192 // what a node allows one client by default
	maxBenchPrefix     = 200   // bytes, which leaves enough of a name for the id and the number
)

const (
	benchAction = "bench"
	benchCalls  = 256 // calls that prepare the load and run at the same time
)

// options say which load coordctl bench puts on a cluster.
type options struct {
	duration   app.Duration
	goroutines int
	sessions   int
	oneLock    bool
	delegation bool
	rate       int // pairs a second of all goroutines together; 0: without limit
	prefix     string
}

func benchCommand(a *app.App) *cobra.Command {
	o := options{duration: app.Duration(10 * time.Second)}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure how fast the cluster is",
		Long: `Lock and unlock as fast as the cluster allows, and print how many pairs of Lock and Unlock
it commits in a second, and how long Lock takes from this machine. Half of the calls of
Lock took at most P50, and 99.9% of them at most P99.9.

Without flags, 16 goroutines have a lock each and share one session. That is a heavy load
for a cluster in production: other clients wait longer, and the history of their locks,
which coordctl describe shows, is soon displaced. Use --rate there.

The names of the locks begin with coordctl-bench/ and a random id, so coordctl touches
nothing else, and leaves nothing behind. If you have no right to acquire such locks,
choose other names with --prefix.

Ctrl-C ends the load early, and coordctl prints what it has measured. A second Ctrl-C ends
coordctl at once; then the locks are free when their lease ends, after 10s.

coordctl also checks that no two goroutines have the same lock at the same time, and that
fencing tokens rise.

Exit codes:

    0  measured, without an error
    1  a call or a check failed
    2  wrong command line
    5  refused by the cluster
    6  no node answers
  124  timeout
  130  ended by Ctrl-C`,
		Example: `  coordctl bench
  coordctl bench --goroutines 1   # what a lock costs while nobody else uses the cluster
  coordctl bench --rate 50        # beside production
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
	flags.Var(&o.duration, "duration", "how long to measure; calls that have begun by then are measured to their end")
	flags.IntVar(&o.goroutines, "goroutines", 16, "`number` of goroutines that lock and unlock")
	flags.IntVar(&o.sessions, "sessions", 1, "`number` of sessions that the goroutines share, as if they were in so many programs")
	flags.BoolVar(&o.oneLock, "one-lock", false, "let all goroutines compete for one lock")
	flags.BoolVar(&o.delegation, "delegation", false, "keep locks that nobody else wants, as client.WithDelegation does. Most passes are then local, without a commit")
	flags.IntVar(&o.rate, "rate", 0, "lock at most `number` times a second, all goroutines together")
	flags.StringVar(&o.prefix, "prefix", "coordctl-bench/", "`text` with which the names of the locks begin")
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
			return fmt.Errorf("%s %d is out of range: %d to %d", f.flag, f.value, f.least, f.most)
		}
	}
	if o.sessions > o.goroutines {
		return fmt.Errorf("--sessions %d needs as many --goroutines, or more; there are %d", o.sessions, o.goroutines)
	}
	if !core.ValidName(o.prefix) || len(o.prefix) > maxBenchPrefix {
		return fmt.Errorf("--prefix %s cannot begin the name of a lock: use 1 to %d bytes of UTF-8 without control characters", humanize.Quote(o.prefix), maxBenchPrefix)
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

// runBench puts the load on the cluster and prints the result. A signal ends the load, and a second one
// coordctl.
func runBench(ctx context.Context, a *app.App, o options) error {
	var failed error // as the result says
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
		return failed // it counts more than a signal
	}
	return err
}

// openSessions opens the sessions on the connection of c. After an error it returns those that
// are open.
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
	targets, _ := a.Targets() // WithSession has checked them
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

// checkLocks takes each lock once without waiting. So a lock that somebody else uses is left
// alone, and a missing right is reported before the load begins.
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
			f.Reason, f.Hint = "somebody else uses the lock "+humanize.Quote(names[i]), "try again: the names change with each run"
		case errors.Is(err, client.ErrForbidden):
			f.Reason = "no right to acquire the lock " + humanize.Quote(names[i])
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
