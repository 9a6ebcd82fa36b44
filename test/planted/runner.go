package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"coordd.dev/test/overlay"
)

// testLimit is how long a test may take with a bug. A test that hangs has caught the bug.
const testLimit = 10 * time.Second

// seedsPerSecond is how many seeds the simulation runs in a second on two idle cores. On a busy machine
// the simulation takes longer, but runs as many seeds.
const seedsPerSecond = 800

// A runner runs the simulation and the tests of packages, with and without bugs.
type runner struct {
	root       string            // of the module
	dir        string            // for the programs
	edits      []overlay.Edit    // with all bugs
	overlay    string            // argument of go build -overlay
	simTime    time.Duration     // for each bug
	searchTime time.Duration     // for each bug, in searchAtRandom
	programs   map[string]string // by package
}

// A result says whether a bug was caught, and how.
type result struct {
	caught  bool
	message string        // the failure that shows the bug, or why the bug was not caught
	took    time.Duration // of the run with the bug, without the build

	outputWithout string // of a test that fails without the bug; it must show why
}

// try runs the catcher of a bug with the bug.
func (r *runner) try(ctx context.Context, number int, b *bug) (result, error) {
	pkg, args, _ := strings.Cut(b.catcher, " ")
	if pkg == clusterSimulation {
		return r.searchFixedSeeds(ctx, number, b)
	}
	program, err := r.build(ctx, pkg)
	if err != nil {
		return result{}, err
	}
	if pkg == simulation {
		return r.simulate(ctx, program, number, args)
	}
	return r.test(ctx, program, number, pkg, args)
}

// build builds the simulation, jepsen-lite, or the tests of another package, unless it has done so
// before. It returns the path of the program.
func (r *runner) build(ctx context.Context, pkg string) (string, error) {
	if program := r.programs[pkg]; program != "" {
		return program, nil
	}
	program := filepath.Join(r.dir, strings.ReplaceAll("bin/"+pkg, "/", "-"))
	args := []string{"test", "-c", "-vet=off"}
	if pkg == simulation || pkg == jepsenLite {
		args = []string{"build", "-buildvcs=false"}
	}
	cmd := exec.CommandContext(ctx, "go", append(args, "-o", program, "-overlay", r.overlay, "-ldflags=-w", "./"+pkg)...)
	cmd.Dir = r.root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	r.programs[pkg] = program
	return program, nil
}

// simulate runs the simulation with a bug. A case that fails without the bug as well does not count.
func (r *runner) simulate(ctx context.Context, program string, number int, with string) (result, error) {
	seeds := strconv.Itoa(int(r.simTime.Seconds() * seedsPerSecond))
	begin := time.Now()
	out, failed, err := r.run(ctx, program, number, simulation,
		"-seed", "1", "-shrink=false", "-duration", r.simTime.String(), "-seeds", seeds, "-with", with)
	res := result{took: time.Since(begin), message: "NOT CAUGHT"}
	if err != nil || !failed {
		return res, err
	}
	_, failure, ok := strings.Cut(out, "FAILED ")
	lines := strings.SplitN(failure, "\n", 3) // the case, the error, the rest
	if !ok || len(lines) < 2 {
		return res, fmt.Errorf("the simulation ended without a failed case:\n%s", out)
	}
	_, failed, err = r.run(ctx, program, 0, simulation, "-case", lines[0])
	if failed {
		res.message = fmt.Sprintf("NOT CAUGHT: the case fails without the bug too: -case '%s'", lines[0])
		return res, err
	}
	res.caught, res.message = true, lines[1]
	return res, err
}

// test runs a test with a bug. The failure does not count if the test fails without the bug as well.
// A test that was only too slow gets three times as long as it needs without the bug.
func (r *runner) test(ctx context.Context, program string, number int, pkg, name string) (result, error) {
	args := []string{"-test.run", "^" + name + "$", "-test.failfast", "-test.timeout"}
	begin := time.Now()
	out, failed, err := r.run(ctx, program, number, pkg, append(args, testLimit.String())...)
	res := result{took: time.Since(begin), message: "NOT CAUGHT"}
	if err == nil && !failed && strings.Contains(out, "no tests to run") {
		err = fmt.Errorf("%s has no test %s", pkg, name)
	}
	if err != nil || !failed {
		return res, err
	}
	begin = time.Now()
	outWithout, failed, err := r.run(ctx, program, 0, pkg, append(args, (12*testLimit).String())...)
	if failed || err != nil {
		res.message, res.outputWithout = "NOT CAUGHT: the test fails without the bug too", outWithout
		return res, err
	}
	if limit := 3 * time.Since(begin); limit > testLimit && strings.Contains(out, "panic: test timed out") {
		if out, failed, err = r.run(ctx, program, number, pkg, append(args, limit.String())...); !failed {
			return res, err
		}
	}
	res.caught, res.message = true, firstFailure(out)
	return res, err
}

// run runs a program in the directory of its package, with the bug of a number or, for 0, without a
// bug. failed reports whether the program ended with an error code.
func (r *runner) run(ctx context.Context, program string, number int, pkg string, args ...string) (out string, failed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 60*testLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = filepath.Join(r.root, pkg)
	cmd.Env = append(os.Environ(), bugVariable+"="+strconv.Itoa(number), "RAPID_NOFAILFILE=true") // leave the source as it is
	text, err := cmd.CombinedOutput()
	if _, ended := errors.AsType[*exec.ExitError](err); ended {
		return string(text), true, nil
	}
	return string(text), false, err
}

var failureLine = regexp.MustCompile(`(?m)^\s*(\w+_test\.go:\d+: .*|panic: .*|fatal error: .*|.*goleak: .*)$`)

// firstFailure returns the first failure message of a test, or else the whole output.
func firstFailure(out string) string {
	if m := failureLine.FindStringSubmatch(out); m != nil {
		return m[1]
	}
	return strings.TrimSpace(out)
}
