package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestPrintPairs(t *testing.T) {
	var b bench
	var out strings.Builder
	b.text, b.rounds, b.report = &out, 3, report{Machine: "A machine", Baseline: &baseline{Sync: time.Millisecond, RoundTrip: time.Microsecond}}
	for _, factor := range []float64{2, 1, 0.5} { // the median is 1
		for _, r := range []result{
			{System: "coordd", Workload: workloads()[3], speed: speed{PerSecond: 12345, P50: 1260 * time.Microsecond, P99: 10 * time.Millisecond, P999: 1234 * time.Millisecond}},
			{System: "etcd", Workload: workloads()[3], speed: speed{PerSecond: 2000, P50: time.Millisecond}},
			{System: "coordd", Workload: workloads()[4], speed: speed{PerSecond: 400}},
			{System: "coordd", Workload: ownLocks(1), speed: speed{PerSecond: 300, P50: 1503 * time.Microsecond, P99: 3 * time.Millisecond}},
		} {
			r.PerSecond *= factor
			b.report.Pairs = append(b.report.Pairs, r)
		}
	}
	b.printPairs([]contender{{name: "coordd", note: "three nodes"}})
	want := `Pairs of Lock and Unlock. A machine. Median of 3 rounds; x is the ratio to etcd; the times are of Lock.

| lock | goroutines | sessions | system | pairs/s |    x | p50 ms | p99 ms | p99.9 ms |
| ---- | ---------- | -------- | ------ | ------: | ---: | -----: | -----: | -------: |
| own  | 1          | 1        | coordd |     300 |      |    1.5 |    3.0 |      0.0 |
| own  | 256        | 8        | coordd |  12,345 | 6.17 |    1.3 |     10 |    1,234 |
|      |            |          | etcd   |   2,000 | 1.00 |    1.0 |    0.0 |      0.0 |
| one  | 8          | 8        | coordd |     400 |      |    0.0 |    0.0 |      0.0 |

- coordd: three nodes

The floor of a lone Lock is 1.002ms: two round trips of 1µs and a sync of 1ms.
coordd's median is 1.503ms, or 1.50 times the floor. Its p99 is 2.0 times the median.

`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
}

func TestPlot(t *testing.T) {
	dir := t.TempDir()
	for _, r := range []report{
		{Setting: local, Baseline: &baseline{}, Pairs: []result{{"coordd", ownLocks(1), speed{PerSecond: 100}}}},
		{Setting: local, Failover: &failoverReport{}}, // must keep the pairs
		{Setting: production, Baseline: &baseline{}, Pairs: []result{{"etcd", ownLocks(8), speed{PerSecond: 1000}}}},
	} {
		if err := r.write(dir); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(filepath.Join(dir, plotFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{">coordd<", "etcd", "uncontended, 8 callers", local, production} {
		if !strings.Contains(string(b), text) {
			t.Errorf("the plot has no text %q", text)
		}
	}
}
