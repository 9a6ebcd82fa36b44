package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

// A fakeLock is a locker of functions. nil functions do nothing.
type fakeLock struct {
	lock   func() (client.Token, error)
	unlock func() error
}

func (l fakeLock) Lock(context.Context) (client.Token, error) {
	if l.lock == nil {
		return 0, nil
	}
	return l.lock()
}

func (l fakeLock) Unlock(context.Context) error {
	if l.unlock == nil {
		return nil
	}
	return l.unlock()
}

// runFake puts a load on n goroutines that use the same lock.
func runFake(ctx context.Context, n int, lock locker) *loadResult {
	o := options{duration: app.Duration(10 * time.Second), goroutines: n, sessions: 1, oneLock: n > 1}
	return loadOf(o, slices.Repeat([]locker{lock}, n), 5*time.Second).run(ctx)
}

// The percentiles are those of the sorted latencies, rounded to three digits.
func TestBenchPercentiles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := rapid.SliceOfN(rapid.Int64Range(0, int64(time.Hour)), 1, 3000).Draw(t, "latencies")
		tally := new(latencyTally)
		for _, d := range all {
			tally.add(time.Duration(d), nil)
		}
		slices.Sort(all)
		for _, thousandths := range []int{500, 990, 999, 1000} {
			rank := (thousandths*len(all) + 999) / 1000 // rounded up
			want := time.Duration(all[rank-1])
			got := tally.percentile(int64(thousandths))
			if diff := (got - want).Abs(); 1000*diff > 5*want {
				t.Fatalf("%d thousandths of %d passes took at most %v, want %v", thousandths, len(all), got, want)
			}
		}
	})
	for d, want := range map[time.Duration]time.Duration{
		0: 0, 999: 999, 1004: 1000, 1005: 1010, 999_600: time.Millisecond, 1_234_567_890: 1_230 * time.Millisecond,
	} {
		if got := roundToDigits(d); got != want {
			t.Errorf("%d is rounded to %d, want %d", d, got, want)
		}
	}
}

// A tally takes no more memory for a million latencies than for some thousand.
func TestBenchTallyIsBounded(t *testing.T) {
	tally := new(latencyTally)
	for i := range 1_000_000 {
		tally.add(time.Duration(i)*time.Microsecond, nil)
	}
	if n := len(tally.latencies); n > 4000 {
		t.Errorf("the tally has %d latencies", n)
	}
}

// The result of a load with known latencies.
func TestBenchResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		passes := 0
		r := runFake(t.Context(), 1, fakeLock{lock: func() (client.Token, error) {
			if passes++; passes%100 == 0 {
				time.Sleep(23 * time.Millisecond)
			} else {
				time.Sleep(3 * time.Millisecond)
			}
			return client.Token(passes), nil
		}})
		var out bytes.Buffer
		if err := printResult(&app.App{Stdout: &out}, r); err != nil || r.failure() != nil {
			t.Fatal(err, r.failure())
		}
		want := `LOAD              1 goroutine, 1 session
COMMITTED PAIRS   3127 in 10s
PAIRS A SECOND    313
LOCK P50          3ms
LOCK P99          3ms
LOCK P99.9        23ms
LONGEST LOCK      23ms
ERRORS            none
`
		if d := cmp.Diff(want, out.String()); d != "" {
			t.Error(d)
		}
	})
}

// With --rate, the goroutines together lock no more often.
func TestBenchRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options{duration: app.Duration(10 * time.Second), goroutines: 4, sessions: 1, rate: 50}
		r := loadOf(o, slices.Repeat([]locker{fakeLock{}}, 4), time.Second).run(t.Context())
		if r.tally.passes < 490 || r.tally.passes > 501 {
			t.Errorf("%d passes in 10s at 50 a second", r.tally.passes)
		}
	})
}

// A lock that lets everybody in is found out, and so is one whose tokens do not rise.
func TestBenchFindsViolations(t *testing.T) {
	// With one thread, a holder that yields lets the others in. With more, it may finish all passes while the
	// kernel has suspended their threads.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		for name, lock := range map[string]func(pass int) client.Token{
			"no exclusion":   func(int) client.Token { return 0 },
			"repeated token": func(pass int) client.Token { return client.Token(1 + pass/2) },
		} {
			ctx, cancel := context.WithCancel(t.Context())
			var mu sync.Mutex
			passes := 0
			r := runFake(ctx, 4, fakeLock{lock: func() (client.Token, error) {
				mu.Lock()
				defer mu.Unlock()
				if passes++; passes == 10_000 {
					cancel()
				}
				return lock(passes), nil
			}})
			f, ok := errors.AsType[*app.Failure](r.failure())
			if r.violations == 0 || !ok || f.Code != app.ExitFailed || !strings.Contains(f.Error(), "NOT EXCLUSIVE") {
				t.Errorf("%s: %d violations, %v", name, r.violations, r.failure())
			}
		}
	})
}

// If a holder loses its lock, the next one may have it at the same time. That is no violation, but the
// result says that the check is incomplete.
func TestBenchLostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(lockCheck)
		c.visit(2, false)
		c.visit(1, false)
		if c.violations() != 1 {
			t.Errorf("%d violations", c.violations())
		}
		ctx, cancel := context.WithCancel(t.Context())
		r := runFake(ctx, 1, fakeLock{
			lock:   func() (client.Token, error) { return 1, nil }, // the same each time
			unlock: func() error { cancel(); return &client.LostError{Reason: client.ReasonExpired} },
		})
		if r.violations != 0 || !r.unchecked || r.tally.failed != 1 {
			t.Errorf("%d violations, unchecked: %v, %d errors", r.violations, r.unchecked, r.tally.failed)
		}
	})
}

// A load goes on after an error. The exit code is that of the first one.
func TestBenchErrors(t *testing.T) {
	for _, tc := range []struct {
		err     error
		code    int
		unknown bool
	}{
		{client.ErrUnknown, app.ExitUnknown, true},
		{client.ErrLimit, app.ExitRefused, false},
		{client.ErrForbidden, app.ExitRefused, false},
		{&client.LostError{Reason: client.ReasonRevoked}, app.ExitFailed, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			passes := 0
			r := runFake(t.Context(), 1, fakeLock{lock: func() (client.Token, error) {
				time.Sleep(time.Millisecond)
				if passes++; passes%10 == 0 {
					return 0, fmt.Errorf("lock x: %w", tc.err)
				}
				return client.Token(passes), nil
			}})
			f, _ := errors.AsType[*app.Failure](r.failure())
			if f == nil || f.Code != tc.code || r.tally.passes < 500 || (r.tally.unknown > 50) != tc.unknown || (r.tally.failed > 50) == tc.unknown {
				t.Errorf("%v: %v after %d passes, %d failed, %d unknown", tc.err, f, r.tally.passes, r.tally.failed, r.tally.unknown)
			}
		})
	}
}

// If the cluster falls silent, the load ends nevertheless, and says so.
func TestBenchWithoutAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := make(chan struct{})
		defer close(silent)
		r := runFake(t.Context(), 3, fakeLock{lock: func() (client.Token, error) { <-silent; return 0, client.ErrClientClosed }})
		f, ok := errors.AsType[*app.Failure](r.failure())
		if !ok || f.Code != app.ExitTimeout || r.tally.unknown != 3 || r.elapsed != 15*time.Second {
			t.Errorf("%v after %v, %d unknown", f, r.elapsed, r.tally.unknown)
		}
	})
}

// Panics of the client become errors, but those of bugs remain.
func TestBenchDelegatedLockPanics(t *testing.T) {
	refuse := func(v any) (err error) {
		defer recoverError(&err)
		panic(v)
	}
	if err := refuse(client.ErrForbidden); !errors.Is(err, client.ErrForbidden) {
		t.Error(err)
	}
	defer func() {
		if recover() == nil {
			t.Error("the panic of a bug was taken for an error")
		}
	}()
	_ = refuse("unlock of unlocked lock")
}

// A load goes on when the leader dies.
func TestBenchSurvivesLeader(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.NewCluster(t, 3, engine.FromEnv(t))
	o := options{duration: app.Duration(time.Hour), goroutines: 4, sessions: 2, oneLock: true}
	load := newWorkload(o, []*client.Client{cluster.Dial(client.WithTTL(time.Hour)), cluster.Dial(client.WithTTL(time.Hour))}, []string{"bench"}, time.Minute)
	passed := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	for i, lock := range load.locks {
		load.locks[i] = fakeLock{
			lock: func() (client.Token, error) { return lock.Lock(t.Context()) },
			unlock: func() error {
				err := lock.Unlock(t.Context())
				select {
				case passed <- struct{}{}:
				case <-ctx.Done():
				}
				return err
			},
		}
	}
	go func() { // ends with the load
		<-passed
		cluster.KillLeader()
		for range 20 {
			<-passed
		}
		cancel()
	}()
	r := load.run(ctx)
	if r.tally.passes < 20 || r.failure() != nil {
		t.Errorf("%d passes, %v", r.tally.passes, r.failure())
	}
}

// A lock that somebody else has is left alone.
func TestBenchRefusesLocksInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := coordtest.New(t).Dial(client.WithTTL(time.Hour))
		hold, err := c.Mutex("used").LockContext(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a := &app.App{Timeout: app.Duration(time.Minute)}
		f, _ := errors.AsType[*app.Failure](checkLocks(t.Context(), a, []*client.Client{c}, []string{"free", "used"}))
		if f == nil || f.Code != app.ExitHeld || !strings.Contains(f.Error(), "another client is using the lock used") || hold.Err() != nil {
			t.Errorf("%v; the hold: %v", f, hold.Err())
		}
	})
}
