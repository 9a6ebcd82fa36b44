package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	batchTime  = 500 * time.Millisecond // long enough to amortize the start of a process
	minBatches = 12                     // per test, so that even the cheapest meets every setting of scheduleEnv
)

// A test is a top-level test with its results so far. Only the goroutine of repeat changes it.
type test struct {
	binary
	name string

	runs, failures int
	batches        int // started
	pending        int // runs in unfinished batches
	elapsed        time.Duration
	skipped        bool
	log            string // file with the output of the first failure
}

func (t *test) String() string { return strings.TrimPrefix(t.pkg, "coordd.dev/") + " " + t.name }

// cost returns the mean duration of a run, or batchTime if that is not known yet.
func (t *test) cost() time.Duration {
	if t.runs == 0 {
		return batchTime
	}
	return max(1, t.elapsed/time.Duration(t.runs))
}

// share returns the time that the test has used, including an estimate for unfinished batches.
func (t *test) share() time.Duration { return t.elapsed + time.Duration(t.pending)*t.cost() }

// nextBatch returns a batch of the unfinished test that has used the least time, or nil if there is none.
// Once the time is up, only tests that have never run are left.
func nextBatch(cfg config, tests []*test, timeUp bool) *batch {
	var next *test
	for _, t := range tests {
		finished := t.skipped || t.runs+t.pending >= cfg.count || timeUp && t.batches > 0
		if !finished && (next == nil || t.share() < next.share()) {
			next = t
		}
	}
	if next == nil {
		return nil
	}
	size := max(1, min(int(batchTime/next.cost()), cfg.count/minBatches, cfg.count-next.runs-next.pending))
	b := &batch{test: next, size: size, env: scheduleEnv(next.batches, cfg.race)}
	next.batches++
	next.pending += size
	return b
}

// repeat runs batches until all tests are finished or ctx is cancelled, and waits for its goroutines.
func repeat(ctx context.Context, cfg config, tests []*test, out io.Writer) (err error) {
	start, done, running := time.Now(), make(chan *batch), 0
	progress := time.Tick(30 * time.Second)
	for {
		for ; running < cfg.workers && ctx.Err() == nil && err == nil; running++ {
			b := nextBatch(cfg, tests, time.Since(start) >= cfg.duration)
			if b == nil {
				break
			}
			go func() {
				b.run(ctx, cfg)
				done <- b
			}()
		}
		if running == 0 {
			return err
		}
		select {
		case <-progress:
			fmt.Fprintf(out, "%v: %s\n", time.Since(start).Round(time.Second), summary(cfg, tests))
		case b := <-done:
			if running--; ctx.Err() == nil { // otherwise the batch may have been killed
				err = errors.Join(err, b.err, b.test.record(b, cfg.logDir, out))
			}
		}
	}
}

// record adds the results of a batch, and saves and announces the first failure.
func (t *test) record(b *batch, logDir string, out io.Writer) error {
	t.pending -= b.size
	t.runs += b.passed + b.failed
	t.failures += b.failed
	t.elapsed += b.elapsed
	t.skipped = t.runs == 0
	if b.failed == 0 || t.log != "" {
		return nil
	}
	t.log = filepath.Join(logDir, strings.NewReplacer("/", "-", " ", ".").Replace(t.String())+".log")
	fmt.Fprintf(out, "FAIL %s; see %s\n", t, t.log)
	if err := errors.Join(os.MkdirAll(logDir, 0o750), os.WriteFile(t.log, b.failure, 0o600)); err != nil {
		return fmt.Errorf("save output: %w", err)
	}
	return nil
}

func summary(cfg config, tests []*test) string {
	var runs, failures, complete, skipped int
	for _, t := range tests {
		runs += t.runs
		failures += t.failures
		if t.skipped {
			skipped++
		} else if t.runs >= cfg.count {
			complete++
		}
	}
	return fmt.Sprintf("%d of %d runs failed; %d of %d tests ran %d times; %d skipped",
		failures, runs, complete, len(tests)-skipped, cfg.count, skipped)
}

// report prints the failure rates, highest first. It returns an error if a test failed or none ran.
func report(cfg config, tests []*test, out io.Writer) error {
	rate := func(t *test) float64 { return 100 * float64(t.failures) / float64(t.runs) }
	ran := slices.DeleteFunc(slices.Clone(tests), func(t *test) bool { return t.runs == 0 })
	if len(ran) == 0 {
		return errors.New("no test ran; tests with real processes, ports or time need -short=false")
	}
	slices.SortStableFunc(ran, func(a, b *test) int { return cmp.Compare(rate(b), rate(a)) })
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, t := range ran {
		if t.failures > 0 || cfg.verbose {
			fmt.Fprintf(table, "%s\t%d of %d failed\t%.2f%%\t%v per run\t%s\n", t, t.failures, t.runs, rate(t), t.cost().Round(10*time.Microsecond), t.log)
		}
	}
	fmt.Fprintln(table, summary(cfg, tests))
	if err := table.Flush(); err != nil {
		return err
	}
	if ran[0].failures > 0 {
		return errors.New("some tests failed")
	}
	return nil
}
