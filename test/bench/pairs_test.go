package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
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
				s := &system{mutex: func(int, string) mutex { return c.lock }}
				r, err := s.measurePairs(t.Context(), workload{Goroutines: 8, Sessions: 8, OneLock: true}, 0, 20*time.Millisecond)
				if r.N == 0 || (err != nil) != c.found {
					t.Errorf("measured %d pairs, error %v; want an error: %v", r.N, err, c.found)
				}
			})
		})
	}
}

func TestPrintPairs(t *testing.T) {
	var b bench
	var out strings.Builder
	b.text, b.rounds, b.report = &out, 3, report{Machine: "A machine", Baseline: &baseline{Sync: time.Millisecond, RoundTrip: time.Microsecond}}
	for _, factor := range []float64{2, 1, 0.5} { // the median is 1
		for _, r := range []result{
			{System: "coordd", Workload: workloads()[3], PerSecond: 12345, P50: 1260 * time.Microsecond, P99: 10 * time.Millisecond, P999: 1234 * time.Millisecond},
			{System: "etcd", Workload: workloads()[3], PerSecond: 2000, P50: time.Millisecond},
			{System: "coordd", Workload: workloads()[4], PerSecond: 400},
		} {
			r.PerSecond *= factor
			b.report.Pairs = append(b.report.Pairs, r)
		}
	}
	b.printPairs([]contender{{name: "coordd", note: "three nodes"}})
	want := `Pairs of Lock and Unlock. A machine. Median of 3 rounds; x is the ratio to etcd; the times are of Lock.

| lock | goroutines | sessions | system | pairs/s |   x | p50 ms | p99 ms | p99.9 ms |
| ---- | ---------- | -------- | ------ | ------: | --: | -----: | -----: | -------: |
| own  | 256        | 8        | coordd |  12,345 | 6.2 |    1.3 |     10 |    1,234 |
|      |            |          | etcd   |   2,000 | 1.0 |    1.0 |    0.0 |      0.0 |
| one  | 8          | 8        | coordd |     400 |     |    0.0 |    0.0 |      0.0 |

- coordd: three nodes

A small write with fsync took 1ms, a round trip over loopback 1µs.

`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
}

func TestPlot(t *testing.T) {
	r := report{Pairs: []result{{System: "coordd", Workload: workloads()[0], PerSecond: 100}, {System: "etcd", Workload: workloads()[1], PerSecond: 1000}}}
	dir := t.TempDir()
	if err := r.write(dir); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(dir, plotFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{">coordd<", "etcd", "own locks, 8 goroutines, 8 sessions"} {
		if !strings.Contains(string(b), text) {
			t.Errorf("the plot has no text %q", text)
		}
	}
}
