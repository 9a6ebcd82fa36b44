package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/schedule"
	"coordd.dev/internal/platform/sleep"
)

func hourlyRules() cronRules {
	s, _ := schedule.Every(time.Hour) // the interval is valid
	return cronRules{schedule: s, catchUp: time.Hour, maxAttempts: 3}
}

func TestCronRules(t *testing.T) {
	at := func(hours float64) time.Time { return time.Unix(int64(hours*3600), 0).UTC() }
	done := cronRecord{Tick: at(3), State: tickDone}
	for _, c := range []struct {
		name         string
		last         cronRecord
		now, catchUp float64
		all          bool
		want         string
	}{
		{"first start", cronRecord{Tick: at(3.25), State: tickNew}, 3.5, 24, true, ""},
		{"done", done, 3.5, 1, false, ""},
		{"clock behind", done, 2, 1, false, ""},
		{"on time", done, 4, 1, false, "4 running 1"},
		{"latest", done, 7.5, 24, false, "7 running 1"},
		{"just in time", done, 7.5, 0.5, false, "7 running 1"},
		{"too late", done, 7.5, 0.25, false, "7 skipped 0"},
		{"all", done, 7.5, 24, true, "4 running 1"},
		{"all, back to the last", done, 7, 4, true, "4 running 1"},
		{"all that are recent", done, 7.5, 1.5, true, "6 running 1"},
		{"interrupted long ago", cronRecord{Tick: at(3), State: tickRunning, Attempt: 2}, 20, 1, false, "3 running 3"},
		{"interrupted too often", cronRecord{Tick: at(3), State: tickRunning, Attempt: 3}, 3, 1, false, "3 abandoned 3"},
	} {
		rules, got := hourlyRules(), ""
		rules.all, rules.catchUp = c.all, at(c.catchUp).Sub(at(0))
		if next, due := rules.next(c.last, at(c.now)); due {
			got = fmt.Sprintf("%d %s %d", next.Tick.Hour(), next.State, next.Attempt)
		}
		if got != c.want {
			t.Errorf("%s: the next record is %q, want %q", c.name, got, c.want)
		}
	}
}

func TestCronWaitEndsWithTermOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for sig, want := range map[os.Signal]error{syscall.SIGUSR1: nil, syscall.SIGTERM: context.Canceled} {
			r := &cronReplica{runner: &runner{signals: make(chan os.Signal, 1)}}
			r.signals <- sig
			err := r.untilSignal(t.Context(), 0, func(ctx context.Context) error {
				sleep.For(ctx, time.Hour)
				return ctx.Err()
			})
			if !errors.Is(err, want) || r.stopping != (want != nil) || len(r.signals) > 0 {
				t.Errorf("%v: the wait returned %v, want %v; stopping: %v", sig, err, want, r.stopping)
			}
		}
	})
}

// beginTick returns a replica that has begun the tick that is due, or has begun it again.
func beginTick(t *testing.T, c *client.Client, token client.Token) (*cronReplica, cronRecord, *bytes.Buffer) {
	t.Helper()
	r := &cronReplica{
		runner: newTestRunner(Options{argv: []string{"job"}}, Claim{}), rules: hourlyRules(),
		client: c, store: newCronStore(c, "job"), checked: time.Now().Add(-time.Hour),
	}
	stderr := new(bytes.Buffer)
	r.Stderr, r.signals = stderr, make(chan os.Signal, 1)
	record, err := r.advance(t.Context(), token)
	if err != nil || record.State != tickRunning {
		t.Fatalf("the record is %+v, error %v", record, err)
	}
	return r, record, stderr
}

// A command ends while its replica is out of reach for longer than its lease.
func TestCronTickEndsDuringOutage(t *testing.T) {
	for _, meanwhile := range []string{"nothing", "second attempt", "signal"} {
		synctest.Test(t, func(t *testing.T) {
			cluster := coordtest.New(t)
			c, other := cluster.Dial(), cluster.Dial()
			r, running, stderr := beginTick(t, c, 1)
			cluster.Pause(c)
			finished := make(chan struct{})
			go func() {
				defer close(finished)
				r.finish(t.Context(), running, cronRecord{Tick: running.Tick, State: tickDone})
			}()
			time.Sleep(30 * time.Second)
			want := tickRunning
			switch meanwhile {
			case "nothing":
				want = tickDone
			case "second attempt":
				beginTick(t, other, 2)
			case "signal":
				r.signals <- syscall.SIGTERM
				<-finished
			}
			cluster.Resume(c)
			<-finished
			got, err := newCronStore(other, "job").load(t.Context(), time.Now())
			if warned := strings.Contains(stderr.String(), "may run twice"); err != nil || got.State != want || warned != (want != tickDone) {
				t.Errorf("%s: the tick is %s, want %s; error %v; stderr: %s", meanwhile, got.State, want, err, stderr)
			}
		})
	}
}

// The command of a once succeeds while its host is out of reach for longer than its lease.
func TestOnceEndsDuringOutage(t *testing.T) {
	for limit, want := range map[time.Duration]error{5 * time.Second: client.ErrUnknown, time.Minute: nil} {
		synctest.Test(t, func(t *testing.T) {
			cluster := coordtest.New(t)
			c, job := cluster.Dial(), &onceJob{name: "deploy"}
			hold, err := job.request(t.Context(), c, false)
			once, ok := hold.(*onceHold)
			if !ok {
				t.Fatal(err)
			}
			cluster.Pause(c)
			time.AfterFunc(30*time.Second, func() { cluster.Resume(c) })
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if err := once.complete(ctx); !errors.Is(err, want) {
				t.Errorf("within %v, complete returned %v, want %v", limit, err, want)
			}
			time.Sleep(30 * time.Second)
			again := false
			cluster.Dial().Once(job.name).Do(func() { again = true })
			if again != (want != nil) {
				t.Errorf("complete returned %v; the next host runs: %v", want, again)
			}
		})
	}
}

// A daily job has run at 03:00. At noon it is deployed with 04:00, while a replica with the old schedule still runs.
func TestChangedScheduleBeginsWithItsNextTick(t *testing.T) {
	for _, oldReleaseFirst := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			store, midnight := newCronStore(coordtest.New(t).Dial(), "job"), time.Now().UTC().Truncate(24*time.Hour)
			at := func(hour int) time.Time { return midnight.Add(time.Duration(hour) * time.Hour) }
			last := cronRecord{Tick: at(3), State: tickDone}
			start := func(spec string, hour int) cronRules {
				s, err := schedule.Parse(spec, time.UTC)
				rules := cronRules{schedule: s, catchUp: 24 * time.Hour}
				if err == nil {
					rules.since, err = store.adopt(t.Context(), s, last, at(hour))
				}
				if err != nil {
					t.Fatal(err)
				}
				return rules
			}
			due := func(r cronRules, hour int) bool {
				_, due := r.next(last, at(hour))
				return due
			}
			if !oldReleaseFirst { // release 0.2.0 stores no schedule
				if old := start("0 3 * * *", 5); due(old, 12) || !due(old, 27) {
					t.Error("the old schedule must tick at 03:00")
				}
			}
			if changed := start("0 4 * * *", 12); due(changed, 12) || due(changed, 27) || !due(changed, 28) {
				t.Error("the new schedule must first tick at 04:00 tomorrow")
			}
			if restarted := start("0 4 * * *", 29); !due(restarted, 29) {
				t.Error("a replica that starts after the first new tick must make up for it")
			}
			if back := start("0 3 * * *", 30); due(back, 30) {
				t.Error("a rollback is a change too")
			}
		})
	}
}
