package main

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/testenv"
)

var full = flag.Bool("full", false, "TestSpeed also runs the peers, Python and TypeScript; see make test-bench")

// Runs every workload of the part "speed" briefly. The drivers check their own results.
func TestSpeed(t *testing.T) {
	testenv.System(t)
	only := "coordd, (go|coordctl (bulk|recv|work|lock|list|restart|restore))"
	if *full {
		only = ""
	}
	dir, results := t.TempDir(), t.TempDir()
	args := []string{
		"-parts", "speed", "-settings", "local", "-only", only, "-dir", dir, "-out", results,
		"-rounds", "1", "-measure", "1ms", "-callers", "3", "-sizes", "100", "-objects", "20", "-state", "1",
	}
	var out strings.Builder
	if err := run(t.Context(), args, &out); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	var r report
	testenv.Must(t, readResults(results, local, &r))
	var got []string
	for _, row := range r.Speed {
		got = append(got, row.System+", "+row.Case)
		if len(row.Turns) != 1 || row.Turns[0].PerSecond <= 0 {
			t.Errorf("%s, %s has the turns %+v", row.System, row.Case, row.Turns)
		}
		if row.System == coorddSystem && strings.HasPrefix(row.Case, "go put ") && row.Entries == 0 {
			t.Errorf("%s has no log entries", row.Case)
		}
	}
	if diff := cmp.Diff(selectedRows(t, args...), got); diff != "" {
		t.Errorf("rows (-want +got):\n%s", diff)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("files left in the data directory: %v, %v", entries, err)
	}
}

func selectedRows(t *testing.T, args ...string) (rows []string) {
	t.Helper()
	o, err := parse(args)
	testenv.Must(t, err)
	b := &bench{options: o}
	for _, c := range b.speedCases() {
		for _, system := range b.systemsOf(c) {
			rows = append(rows, system+", "+c.String())
		}
	}
	return rows
}

func TestSpeedSelection(t *testing.T) {
	for _, c := range []struct{ args, want []string }{
		{
			[]string{"-only", "go work callers=1 size=64$"},
			[]string{"coordd, go work callers=1 size=64", "JetStream, go work callers=1 size=64", "JetStream 5000, go work callers=1 size=64"},
		},
		{
			[]string{"-only", "coordd, asyncio work", "-callers", "2,5", "-sizes", "300", "-job", "1ms"},
			[]string{"coordd, asyncio work callers=2 size=300 job=1ms", "coordd, asyncio work callers=5 size=300 job=1ms"},
		},
		{[]string{"-only", "restart", "-sizes", "20,30"}, []string{"coordd, coordctl restart", "etcd, coordctl restart"}},
	} {
		if got := selectedRows(t, c.args...); !slices.Equal(got, c.want) {
			t.Errorf("%q selects %q, want %q", c.args, got, c.want)
		}
	}
}

// The speedup pairs the turns of each round. Dividing the medians would give 1.5.
func TestPrintSpeed(t *testing.T) {
	turns := func(rates ...float64) (all []turn) {
		for _, rate := range rates {
			all = append(all, turn{speed{PerSecond: rate}, cost{Client: 1500, Server: 20_000}})
		}
		return all
	}
	var out strings.Builder
	printSpeed(&out, []*speedRow{
		{Case: "a", System: coorddSystem, Build: presentBuild, Turns: turns(2000, 3000, 8000), Operations: 1000, Entries: 25},
		{Case: "a", System: jetStreamSystem, Turns: turns(1000, 3000, 2000)},
	})
	want := `| a    | coordd    | 3,000 | 0.333 |                  |      0.025 |       20 |       1.5 |
| a    | JetStream | 2,000 | 0.500 | 2.00 (1.00-4.00) |            |       20 |       1.5 |
`
	if !strings.Contains(out.String(), want) {
		t.Errorf("the output lacks\n%s:\n%s", want, &out)
	}
}
