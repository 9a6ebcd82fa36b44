package raftstore_test

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/raftstore"
)

const (
	commitTime = 2 * time.Millisecond
	wayBack    = 1300 * time.Microsecond // from the log to a caller and back
)

// startSteadyLog starts a log whose entries each take commitTime.
func startSteadyLog(t *testing.T) *raftstore.Log {
	e, l := startLog(t, raftstore.Config{})
	go func() {
		for {
			select {
			case entry := <-e.appends:
				time.Sleep(commitTime)
				entry.commit(1)
			case <-t.Context().Done():
				return
			}
		}
	}()
	return l
}

// callInLoops runs one caller for each of the longest pauses. It returns the sorted times that the log took for the
// calls after the first second, by the pause of their callers.
func callInLoops(t *testing.T, l *raftstore.Log, pauses []time.Duration, duration time.Duration) map[time.Duration][]time.Duration {
	began, times := time.Now(), make([][]time.Duration, len(pauses))
	var callers sync.WaitGroup
	for i, pause := range pauses {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(i)))
			time.Sleep(time.Duration(i) * commitTime / 3)
			for time.Since(began) < duration {
				time.Sleep(wayBack + time.Duration(random.Int64N(int64(pause+50*time.Microsecond))))
				called := time.Now()
				if _, _, err := l.Propose(t.Context(), []byte("x")); err != nil {
					t.Error(err)
				}
				if time.Since(began) > time.Second {
					times[i] = append(times[i], time.Since(called))
				}
			}
		})
	}
	callers.Wait()
	byPause := make(map[time.Duration][]time.Duration)
	for i, pause := range pauses {
		byPause[pause] = append(byPause[pause], times[i]...)
		slices.Sort(byPause[pause])
	}
	return byPause
}

func p99(sorted []time.Duration) time.Duration { return sorted[len(sorted)*99/100] }

// Callers that return at once wait for one commit, also if the log has given up on earlier callers.
func TestCallersAreJoined(t *testing.T) {
	for _, n := range []int{1, 2, 8, 32} {
		synctest.Test(t, func(t *testing.T) {
			l := startSteadyLog(t)
			callInLoops(t, l, slices.Repeat([]time.Duration{10 * time.Millisecond}, 8), 3*time.Second)
			if got := p99(callInLoops(t, l, make([]time.Duration, n), 3*time.Second)[0]); got > commitTime*11/10 {
				t.Errorf("%d callers: p99 is %v, and a commit takes %v", n, got, commitTime)
			}
		})
	}
}

// Callers that pause wait for the entry in flight, half a commit and their own entry, as they would without tries to join them.
// A try delays a few calls more, so the percentile needs over a thousand calls.
func TestCallersThatPauseAreNotJoined(t *testing.T) {
	for _, c := range []struct {
		pausing, others int
		pause           time.Duration
	}{{2, 0, 8 * time.Millisecond}, {8, 0, 8 * time.Millisecond}, {64, 0, 40 * time.Millisecond}, {2, 8, 40 * time.Millisecond}} {
		synctest.Test(t, func(t *testing.T) {
			pauses := append(make([]time.Duration, c.others), slices.Repeat([]time.Duration{c.pause}, c.pausing)...)
			if got := p99(callInLoops(t, startSteadyLog(t), pauses, 15*time.Second)[c.pause]); got > commitTime*5/2 {
				t.Errorf("%+v: p99 is %v, and a commit takes %v", c, got, commitTime)
			}
		})
	}
}

// A renewal does not wait long for callers that have left, however long the last commit took.
func TestWaitAfterStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, l := startLog(t, raftstore.Config{})
		l.Tick()
		entry := <-e.appends
		for range 8 {
			for range 100 {
				l.Submit([]byte("x"), 0, raftstore.Ordinary, nil)
			}
			entry.commit(1)
			entry = <-e.appends
		}
		time.Sleep(time.Second)
		entry.commit(1)
		answered := time.Now()
		l.Submit([]byte("renewal"), 0, raftstore.Ahead, nil)
		(<-e.appends).commit(1)
		if waited := time.Since(answered); waited != 50*time.Millisecond {
			t.Errorf("the renewal waited for %v", waited)
		}
	})
}
