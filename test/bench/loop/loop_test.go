package loop

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A localMutex is a mutex in this process. If open is set, it excludes nobody, and if stuck is set,
// its tokens do not rise.
type localMutex struct {
	mu          sync.Mutex
	token       atomic.Uint64
	calls       atomic.Int64
	open, stuck bool
}

func (l *localMutex) Lock(context.Context) (uint64, error) {
	if l.calls.Add(1)%100 == 0 { // virtual time passes only while all goroutines sleep
		time.Sleep(time.Millisecond)
	}
	if !l.open {
		l.mu.Lock()
	}
	if l.stuck {
		return 1, nil
	}
	return l.token.Add(1), nil
}

func (l *localMutex) Unlock(context.Context) error {
	if !l.open {
		l.mu.Unlock()
	}
	return nil
}

func TestChecker(t *testing.T) {
	for name, c := range map[string]struct {
		lock  *localMutex
		found bool
	}{
		"correct lock":                  {&localMutex{}, false},
		"lock that excludes nobody":     {&localMutex{open: true}, true},
		"lock whose tokens do not rise": {&localMutex{stuck: true}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				request := Request{Workload: Workload{Callers: 8, Sessions: 8, OneLock: true}, Measure: 20 * time.Millisecond}
				r, err := Run(t.Context(), request, func(int, string) Mutex { return c.lock })
				if r.Pairs == 0 || (err != nil) != c.found {
					t.Errorf("measured %d pairs, error %v; want an error: %v", r.Pairs, err, c.found)
				}
			})
		})
	}
}

// A slowMutex takes this long to lock, and as long to unlock.
type slowMutex time.Duration

func (m slowMutex) Lock(ctx context.Context) (uint64, error) { return 0, m.Unlock(ctx) }

func (m slowMutex) Unlock(context.Context) error {
	time.Sleep(time.Duration(m))
	return nil
}

func TestRate(t *testing.T) {
	const latency = 4 * time.Millisecond
	for name, c := range map[string]struct {
		request         Request
		want, tolerance float64
	}{
		"pairs at the edges count in part":      {Request{Workload: Workload{Callers: 2, Sessions: 2}, Warm: 11 * time.Millisecond, Measure: 19 * time.Millisecond}, 250, 0.001},
		"busy callers and pauses are not timed": {Request{Workload: Workload{Callers: 2, Sessions: 2, Busy: 1, Pause: 12 * time.Millisecond}, Measure: 10 * time.Second}, 50, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, err := Run(t.Context(), c.request, func(int, string) Mutex { return slowMutex(latency) })
				if err != nil || math.Abs(s.PerSecond-c.want) > c.tolerance || slices.Max(s.Latencies) != latency {
					t.Errorf("got %v pairs/s, latencies up to %v, error %v; want %v and %v", s.PerSecond, slices.Max(s.Latencies), err, c.want, latency)
				}
			})
		})
	}
}
