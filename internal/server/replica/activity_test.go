package replica

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/core/machine"
)

func TestActivityRing(t *testing.T) {
	const s = time.Second
	origin := time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC)
	var ring activityRing
	if got := ring.intervals(origin); got != nil {
		t.Errorf("there are intervals before the start: %v", got)
	}
	ring.start(origin.Add(20*s), 1)
	ring.addEntry(origin.Add(21*s), nil, 5)
	ring.addEntry(origin.Add(29*s), []machine.Change{
		{Type: machine.ChangeEnded}, {Type: machine.ChangeGranted, Waited: int64(4 * s)}, {Type: machine.ChangeGranted, Waited: int64(2 * s)},
	}, 3)
	ring.addEntry(origin.Add(60*s), nil, 2)
	want := []Activity{
		{origin, 10 * s, ActivityCounts{Commits: 2, Grants: 2, Waiting: 5, TotalWait: float64(6 * s), LongestWait: 4 * s}},
		{origin.Add(30 * s), 30 * s, ActivityCounts{Waiting: 3}},
		{origin.Add(60 * s), 30 * s, ActivityCounts{Commits: 1, Waiting: 3}},
		{origin.Add(90 * s), 5 * s, ActivityCounts{Waiting: 2}},
	}
	if diff := cmp.Diff(want, ring.intervals(origin.Add(95*s))); diff != "" {
		t.Error(diff)
	}
	if got := ring.intervals(origin.Add(time.Hour + 35*s)); len(got) != 120 || got[0] != want[2] {
		t.Errorf("an hour later there are %d intervals from %v on, want 120 from %v on", len(got), got[0], want[2])
	}
	later := origin.Add(1_000 * time.Hour)
	for i, got := range ring.intervals(later.Add(-time.Nanosecond)) {
		if start := later.Add(time.Duration(i)*30*s - time.Hour); !got.Start.Equal(start) || got.ActivityCounts != (ActivityCounts{Waiting: 2}) {
			t.Fatalf("after a long pause interval %d is %v, want 2 waiting calls at %v", i, got, start)
		}
	}
}

func TestRefusedDeadlocksAreLimited(t *testing.T) {
	r := New()
	r.applied = time.Now()
	refuse := func(id, noteBytes int) {
		r.keepRefused([]machine.Event{{}, {Cycle: []machine.CycleWait{{Skipped: id, Note: strings.Repeat("n", noteBytes)}}}})
	}
	want := func(n, latest int) {
		t.Helper()
		if got := r.RefusedDeadlocks(); len(got) != n || got[0].Cycle[0].Skipped != latest || got[n-1].Cycle[0].Skipped != latest-n+1 {
			t.Fatalf("%d deadlocks are kept, want the last %d up to number %d", len(got), n, latest)
		}
	}
	for id := range 100 {
		refuse(id, 10)
	}
	want(maxRefused, 99)
	refuse(100, MaxRefusedBytes-25)
	want(3, 100)
	refuse(101, 2*MaxRefusedBytes)
	want(1, 101)
}

func BenchmarkActivityEntry(b *testing.B) {
	var ring activityRing
	now := time.Now()
	ring.start(now, 0)
	changes := []machine.Change{{Type: machine.ChangeEnded}, {Type: machine.ChangeGranted, Waited: 1}}
	for b.Loop() {
		ring.addEntry(now, changes, 1)
	}
}
