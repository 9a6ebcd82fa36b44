package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

func TestOutcomes(t *testing.T) {
	testenv.System(t)
	for _, c := range []struct{ flags, output, log, err string }{
		{"-run Passes|Skips", "0 of 8 runs failed; 1 of 1 tests ran 8 times; 1 skipped", "", ""},
		{"-run Passes -duration 1ns", "0 of 1 runs failed", "", ""},
		{"-run NeedsThreads", "TestNeedsThreads  2 of 8 failed  25.00%", "one thread", "some tests failed"},
		{"-run Crashes", "8 of 8 failed", "panic: crash", "some tests failed"},
		{"-run Leaks", "8 of 8 failed", "leak found", "some tests failed"},
		{"-run Hangs -timeout 10ms", "8 of 8 failed", "test timed out", "some tests failed"},
		{"-run Skips", "", "", "-short=false"},
		{"-run Missing", "", "", "no test in these packages"},
		{"-run (", "", "", "parse -run"},
		{"-run Alternates/subtest", "", "", "top-level"},
		{"-count 0", "", "", "must be positive"},
		{"./missing", "", "", "not found"},
	} {
		t.Run(c.flags, func(t *testing.T) {
			var out strings.Builder
			logs := t.TempDir()
			err := run(t.Context(), append([]string{"-logs", logs}, strings.Fields("-count 8 "+c.flags+" ./testdata/sample")...), &out)
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) || !strings.Contains(out.String(), c.output) {
				t.Fatalf("error %v, want %q and the output %q:\n%s", err, c.err, c.output, &out)
			}
			if c.log != "" {
				log, err := os.ReadFile(filepath.Join(logs, "test-stress-testdata-sample.Test"+strings.Fields(c.flags)[1]+".log"))
				if !strings.Contains(string(log), c.log) {
					t.Errorf("the log lacks %q: %v\n%s", c.log, err, log)
				}
			}
		})
	}
}

func TestBatchCountsEachRun(t *testing.T) {
	testenv.System(t)
	cfg := config{packages: []string{"./testdata/sample"}, pattern: regexp.MustCompile("Alternates"), workers: 1, timeout: testenv.Patience}
	tests, err := findTests(t.Context(), cfg, t.TempDir(), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	b := batch{test: tests[0], size: 5}
	b.run(t.Context(), cfg)
	if log := string(b.failure); b.passed != 3 || b.failed != 2 || !strings.Contains(log, "call 2") || strings.Contains(log, "call 4") {
		t.Errorf("%d runs passed and %d failed, want 3 and 2, and only the output of the second run:\n%s", b.passed, b.failed, log)
	}
}

func TestCheapTestsRunMostOften(t *testing.T) {
	cheap, medium, costly := new(test), new(test), new(test)
	costs := map[*test]time.Duration{cheap: time.Millisecond, medium: 100 * time.Millisecond, costly: time.Second}
	for used := time.Duration(0); used < 21*time.Second; {
		b := nextBatch(config{count: 1000}, []*test{cheap, medium, costly}, false)
		b.passed, b.elapsed = b.size, time.Duration(b.size)*costs[b.test]
		used += b.elapsed
		if err := b.test.record(b, "", io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	if cheap.runs != 1000 || medium.runs != 101 || costly.runs != 10 {
		t.Errorf("the tests ran %d, %d and %d times, want 1000, 101 and 10", cheap.runs, medium.runs, costly.runs)
	}
}
