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
		"the queue is [big small big": 1,
		"small: runs a job on GPU 1":  1,
		"big: runs a job":             bigJobs,
	} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%q is printed %d times, want %d:\n%s", text, got, want, out)
		}
	}
}
