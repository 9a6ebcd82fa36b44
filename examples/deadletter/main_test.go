package main

import (
	"strings"
	"testing"

	"coordd.dev/examples/internal/demo/demotest"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

func TestExample(t *testing.T) {
	out := demotest.Run(t)
	for text, want := range map[string]int{
		"job 1 is dead after 2 attempts: the receiver died": 1,
		"w3: begins job 3, attempt 2":                       1,
		"w3: begins job 1, attempt 1":                       1,
		"w3: did job":                                       numJobs,
	} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%q is printed %d times, want %d:\n%s", text, got, want, out)
		}
	}
}
