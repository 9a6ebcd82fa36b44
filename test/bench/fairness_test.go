package main

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// A channelMutex serves its waiters in order, and admits as many holders as its capacity.
type channelMutex chan struct{}

func (m channelMutex) Lock(ctx context.Context) (uint64, error) {
	select {
	case m <- struct{}{}:
		return 0, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (m channelMutex) Unlock(context.Context) error {
	<-m
	return nil
}

func TestCompete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r fairnessResult
		fair := make(channelMutex, 1)
		if err := r.compete(t.Context(), []mutex{fair, fair, fair}, 10*time.Millisecond, 295*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if grants, spread, longest := summarizeShares(r.Clients); grants != 30 || r.HandOffs != 29 || spread != "10 to 10" || longest != "20" {
			t.Errorf("%d grants, %d hand-offs, %s grants of a client, longest wait %s ms; want 30, 29, 10 to 10, and 20", grants, r.HandOffs, spread, longest)
		}
		broken := make(channelMutex, 2)
		if err := r.compete(t.Context(), []mutex{broken, broken}, 10*time.Millisecond, time.Second); err == nil {
			t.Error("the checker has passed a lock that admits two holders")
		}
	})
}

func TestPrintFairness(t *testing.T) {
	var out strings.Builder
	b := bench{text: &out, report: report{RedisFairness: []fairnessResult{{
		Interval: 10 * time.Millisecond, Native: 1, Elapsed: 2 * time.Second, HandOffs: 40,
		Clients: []clientShare{{75, time.Millisecond}, {0, 2 * time.Second}, {25, time.Second}},
	}}}}
	b.printFairness()
	want := []string{"2 Redis, 1 native", "10 ms", "off", "50", "20", "25%", "0 to 25", "75 to 75", "2,000", "1.0"}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	var got []string
	for cell := range strings.SplitSeq(strings.Trim(lines[len(lines)-1], "|"), "|") {
		got = append(got, strings.TrimSpace(cell))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
