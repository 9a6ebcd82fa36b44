package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"syscall"
	"time"
)

// A batch is a number of runs of one test in one process.
type batch struct {
	test *test
	size int
	env  []string // varies the schedule

	// The results.
	passed, failed int
	failure        []byte // output of the first failed run
	elapsed        time.Duration
	err            error // the process could not start
}

// scheduleEnv returns the settings of Go's runtime for a test's nth batch.
func scheduleEnv(n int, race bool) []string {
	// The lengths are coprime, so that every combination occurs.
	procs, gc := []int{2, 8, 1, 4}, []int{200, 100, 25}
	if race {
		procs = []int{1} // see RACETEST in .ci/tiers.mk
	}
	return []string{fmt.Sprint("GOMAXPROCS=", procs[n%len(procs)]), fmt.Sprint("GOGC=", gc[n%len(gc)])}
}

// run runs the batch and sets its results.
func (b *batch) run(ctx context.Context, cfg config) {
	// The binary enforces the timeout itself and prints its goroutines. This limit covers TestMain too.
	ctx, cancel := context.WithTimeout(ctx, cfg.timeout+time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, b.test.path, "-test.v=test2json", "-test.paniconexit0", "-test.run=^"+b.test.name+"$",
		fmt.Sprint("-test.count=", b.size), fmt.Sprint("-test.short=", cfg.short), fmt.Sprint("-test.timeout=", cfg.timeout))
	cmd.Dir = b.test.dir
	cmd.Env = append(cmd.Environ(), b.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not look like a crash
	cmd.WaitDelay = 10 * time.Second
	start := time.Now()
	out, err := cmd.CombinedOutput()
	b.elapsed = time.Since(start)
	if cmd.Process == nil {
		b.err = fmt.Errorf("start %s: %w", b.test, err)
		return
	}
	if err != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // a crashed test may leave children behind
	}
	b.count(out, err)
}

// count sets the results from the output and the exit status of the process.
func (b *batch) count(out []byte, exit error) {
	// With -test.v=test2json, this byte precedes each status line, which tells it from the test's own output.
	const marker = "\x16"
	has := func(run []byte, status string) bool {
		return bytes.Contains(run, []byte(marker+"--- "+status+": "+b.test.name+" ("))
	}
	runs := bytes.Split(out, []byte(marker+"=== RUN   "+b.test.name+"\n"))
	if len(runs) > 1 {
		runs = runs[1:]
	}
	for i, run := range runs {
		// A process can fail after all its runs have passed, for example in a check for leaked goroutines.
		failedAtExit := exit != nil && b.failed == 0 && i == len(runs)-1
		switch {
		case !failedAtExit && has(run, "PASS"):
			b.passed++
		case !failedAtExit && has(run, "SKIP"):
		default:
			if b.failed++; b.failed == 1 {
				b.failure = fmt.Appendf(nil, "%s with %v: %v\n%s", b.test, b.env, exit, bytes.ReplaceAll(run, []byte(marker), nil))
			}
		}
	}
}
