package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"coordd.dev/internal/testenv"
)

// Child processes run this test binary, which then behaves like the command.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && slices.Contains([]string{holderCommand, fleetCommand, peerDriverCommand}, os.Args[1]) {
		if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// Runs everything that -scale measures, with small numbers.
func TestScale(t *testing.T) {
	testenv.System(t)
	dir, results := t.TempDir(), t.TempDir()
	var out strings.Builder
	err := run(t.Context(), []string{
		"-scale", "-dir", dir, "-out", results, "-locks", "2000", "-sessions", "40", "-connections", "4",
		"-snapshots", "2", "-snapshot-interval", "200ms", "-acquirers", "4", "-watch", "100ms", "-ttl", "2s",
	}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	b, err := os.ReadFile(resultsFile(results, local))
	if err != nil {
		t.Fatal(err)
	}
	var r report
	if err := json.Unmarshal(b, &r); err != nil {
		t.Fatal(err)
	}
	l, s := r.Scale.Locks, r.Scale.Sessions
	if len(l.Rounds) != 2 || l.All.During.N == 0 || l.All.During.P999 == 0 || l.Snapshot.Index == 0 || l.Snapshot.Bytes < 2000*20 {
		t.Errorf("snapshots were not measured: %+v, %+v", l.All, l.Snapshot)
	}
	if l.Sampled != sampleSize || l.RestartTime == 0 || l.Memory.Heap <= 0 || l.Memory.RSS <= 0 {
		t.Errorf("the restart was not measured: %+v", l)
	}
	// There is no check of how early the first session expires: if the machine stalls for a TTL,
	// sessions expire before their process is killed.
	if s.AllFreed < s.FirstExpired || s.AllFreed == 0 || s.Memory.Heap <= 0 {
		t.Errorf("sessions were not measured: %+v", s)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("files left in the data directory: %v, %v", entries, err)
	}
}

func TestGroupBySnapshot(t *testing.T) {
	const s = time.Second
	snapshots := []snapshotTime{{10 * s, 11 * s}, {20 * s, 21 * s}}
	at := func(from, to time.Duration) acquisition { return acquisition{from, to - from} }
	acquisitions := []acquisition{
		at(1*s, 2*s),                 // quiet, before the first snapshot
		at(8*s, 10*s+1),              // ends during the first
		at(11*s+marginAfter-1, 12*s), // begins during the first
		at(11*s+marginAfter+1, 12*s), // after the first
		at(13*s, 13*s+1),             // quiet, before the second snapshot
		at(12*s, 20*s-marginBefore),  // ends during the second
		at(9*s, 22*s),                // overlaps both; counts for the first
		at(21*s+marginAfter+1, 30*s), // after the second
		at(30*s, 31*s),               // after all snapshots; left out
	}
	var want []roundLatencies
	took := func(is ...int) (d []time.Duration) {
		for _, i := range is {
			d = append(d, acquisitions[i].took)
		}
		return d
	}
	want = append(want, roundLatencies{quiet: took(0), during: took(1, 2, 6), after: took(3)})
	want = append(want, roundLatencies{quiet: took(4), during: took(5), after: took(7)})
	got := groupBySnapshot(acquisitions, snapshots)
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(roundLatencies{}), cmpopts.EquateEmpty()); diff != "" {
		t.Error(diff)
	}
	if all := mergeLatencies(got); len(all.quiet) != 2 || len(all.during) != 4 || len(all.after) != 2 {
		t.Errorf("mergeLatencies returned %+v", all)
	}
}

func TestSnapshotFiles(t *testing.T) {
	w := snapshotWatcher{t.TempDir()}
	if _, err := w.newest(); err == nil {
		t.Error("newest found a snapshot in an empty directory")
	}
	for _, name := range []string{"2-999-1", "2-1000-2", "3-1001-3.tmp"} {
		if err := os.Mkdir(filepath.Join(w.dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(w.dir, "2-1000-2", "state.bin"), make([]byte, 7), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, writing, err := w.list(); err != nil || !writing || got.Index != 1000 {
		t.Errorf("list returned %+v, writing %v, %v", got, writing, err)
	}
	if got, err := w.newest(); err != nil || got.Bytes != 7 {
		t.Errorf("newest returned %+v, %v", got, err)
	}
}

// The watcher ignores a snapshot that was being written before, but finds one that is written
// completely between two polls.
func TestSnapshotWatcher(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		existing string
		// One every 10 ms: creates a directory, or renames it if it exists with the suffix .tmp.
		events []string
		want   snapshotTime
	}{
		"next snapshot":                   {"", []string{"1-1-1.tmp", "1-1-1"}, snapshotTime{10 * ms, 20 * ms}},
		"snapshot in progress is ignored": {"1-1-1.tmp", []string{"1-1-1", "1-2-2.tmp", "1-2-2"}, snapshotTime{20 * ms, 30 * ms}},
		"snapshot between two polls":      {"1-1-1", []string{"1-2-2"}, snapshotTime{8 * ms, 10 * ms}},
	} {
		t.Run(name, func(t *testing.T) {
			w := snapshotWatcher{t.TempDir()}
			change := func(name string) {
				err := os.Rename(filepath.Join(w.dir, name+".tmp"), filepath.Join(w.dir, name))
				if err != nil {
					err = os.Mkdir(filepath.Join(w.dir, name), 0o700)
				}
				if err != nil {
					t.Error(err)
				}
			}
			if c.existing != "" {
				change(c.existing)
			}
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var changes sync.WaitGroup
				defer changes.Wait()
				changes.Go(func() {
					time.Sleep(ms / 2) // so that events happen between two polls
					for _, e := range c.events {
						time.Sleep(10*ms - ms)
						change(e)
						time.Sleep(ms)
					}
				})
				got, err := w.next(t.Context(), began)
				if err != nil || got != c.want {
					t.Errorf("next returned %v, %v; want %v", got, err, c.want)
				}
			})
		})
	}
}
