package main

import (
	"context"
	"os"
	"strings"
	"testing"

	"coordd.dev/test/bench/loop"
)

// The machine gets slower all the time, and one turn is disturbed. The ratio must still be that of the builds.
func TestTurnsRemoveNoise(t *testing.T) {
	if _, err := cpuOf(os.Getpid()); err != nil {
		t.Skip(err)
	}
	machine, calls := 1000.0, 0
	fake := func(build string, factor float64) *subject {
		return &subject{name: "Go", build: build, client: os.Getpid(), server: os.Getpid(),
			run: func(context.Context, loop.Request) (loop.Sample, error) {
				machine *= 0.98
				if calls++; calls == 4 {
					return loop.Sample{PerSecond: 1, Pairs: 1}, nil
				}
				return loop.Sample{PerSecond: factor * machine, Pairs: 1}, nil
			}}
	}
	o, err := parse([]string{"-measure", "2s"})
	if err != nil {
		t.Fatal(err)
	}
	var rows comparison
	if err := (&bench{options: o}).takeTurns(t.Context(), &rows, []*subject{fake(presentBuild, 1.5), fake("old", 1)}, ownLocks(1)); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	rows.printTables(&out, "client", commandsColumn())
	if want := "| old         | 1.50 (1.47-1.53) |"; !strings.Contains(out.String(), want) {
		t.Errorf("the output lacks %q:\n%s", want, &out)
	}
}

// The ranks are those of the binomial distribution.
func TestEstimate(t *testing.T) {
	for n, want := range map[int][3]float64{1: {1, 1, 1}, 8: {4.5, 1, 8}, 24: {12.5, 7, 18}, 100: {50.5, 40, 61}} {
		var values []float64
		for i := range n {
			values = append(values, float64(n-i))
		}
		if median, low, high := estimate(values); [3]float64{median, low, high} != want {
			t.Errorf("estimate of 1 to %d = %v (%v-%v), want %v", n, median, low, high, want)
		}
	}
}
