package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

func main() {
	debug.SetGCPercent(400) // runs are short and allocate a lot
	if err := mainErr(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func mainErr(args []string, out io.Writer) error {
	f := flag.NewFlagSet("sim", flag.ContinueOnError)
	duration := f.Duration("duration", 10*time.Second, "run seeds for at least this long, in real time")
	seeds := f.Uint64("seeds", 1, "run at least this many seeds")
	first := f.Uint64("seed", uint64(time.Now().UnixNano()), "the first seed")
	workers := f.Int("workers", runtime.GOMAXPROCS(0), "run this many seeds at the same time")
	with := f.String("with", "", "change the case of each seed, such as 'kinds=lock faults=renewal'")
	one := f.String("case", "", "run this one case")
	shrinking := f.Bool("shrink", true, "after a failure, look for a smaller case that fails in the same way")
	trace := f.Bool("trace", false, "print each event of the case")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *one != "" {
		c, err := parseCase(*one)
		if err != nil {
			return err
		}
		to := io.Writer(nil)
		if *trace {
			to = out
		}
		return run(c, newCoverage(), to)
	}
	if _, err := changedCase(*first, *with); err != nil {
		return err
	}
	return runSeeds(*first, *seeds, *duration, *workers, *shrinking, *with, out)
}

// changedCase returns the case of a seed, changed by the flag -with.
func changedCase(seed uint64, with string) (testCase, error) {
	c := caseOf(seed)
	for _, word := range strings.Fields(with) {
		k, v, _ := strings.Cut(word, "=")
		if err := c.set(k, v); err != nil {
			return c, fmt.Errorf("-with: %s: %w", word, err)
		}
	}
	return c, nil
}

// runSeeds runs at least the given number of seeds, for at least the given time, or until one
// fails.
func runSeeds(first, seeds uint64, d time.Duration, workers int, shrinking bool, with string, out io.Writer) error {
	begin := time.Now()
	results := make([]batch, workers)
	var next atomic.Uint64
	var failed atomic.Bool
	var all sync.WaitGroup
	for i := range results {
		all.Go(func() {
			b := &results[i]
			b.coverage = newCoverage()
			for n := next.Add(1); (n <= seeds || time.Since(begin) < d) && !failed.Load(); n = next.Add(1) {
				b.c, _ = changedCase(first+n-1, with) // mainErr has checked that there is no error
				b.err = run(b.c, b.coverage, nil)
				b.runs++
				b.virtual += b.c.Span
				if b.err != nil {
					failed.Store(true)
					return
				}
			}
		})
	}
	all.Wait()
	total := batch{coverage: newCoverage()}
	for i := range results {
		b := &results[i]
		total.coverage.add(b.coverage)
		total.runs += b.runs
		total.virtual += b.virtual
		if b.err != nil && total.err == nil {
			total.c, total.err = b.c, b.err
		}
	}
	took := time.Since(begin)
	fmt.Fprintf(out, "%d seeds from %d in %.1fs: %.0f a second, %v of faults\n%s",
		total.runs, first, took.Seconds(), float64(total.runs)/took.Seconds(),
		total.virtual.Round(time.Minute), total.coverage)
	if total.err != nil {
		fmt.Fprintf(out, "FAILED %v\n%v\n", total.c, total.err)
		if shrinking {
			total.c, total.err = shrink(total.c, total.err, func(c testCase) error { return run(c, newCoverage(), nil) })
		}
		return fmt.Errorf("%w\nrun it again: go run ./test/sim -case '%v' -trace", total.err, total.c)
	}
	if missing := total.coverage.missing(); len(missing) > 0 && total.runs >= enoughRuns {
		return fmt.Errorf("%d runs have not reached these situations: %q", total.runs, missing)
	}
	return nil
}

// enoughRuns is the number of runs after which each situation must have been reached.
const enoughRuns = 10_000

// A batch has the results of the cases that one worker has run.
type batch struct {
	c        testCase // the last case
	err      error    // of the last case, which ends the batch
	runs     int
	virtual  time.Duration
	coverage *coverage
}
