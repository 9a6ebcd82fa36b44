package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"
)

// A binary is the compiled tests of one package.
type binary struct {
	pkg  string // import path
	dir  string // working directory of the tests
	path string
}

// testName matches the tests in the output of -test.list. It leaves out examples, which Go runs only once per process.
var testName = regexp.MustCompile(`(?m)^(Test|Fuzz)\S*$`)

// findTests builds the selected packages into dir and returns the selected tests.
func findTests(ctx context.Context, cfg config, dir string, out io.Writer) ([]*test, error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	listing, err := output(ctx, "", "go", append([]string{"list", "-f", format}, cfg.packages...)...)
	if err != nil {
		return nil, err
	}
	lines := slices.Collect(strings.Lines(listing))
	found := make([][]*test, len(lines))
	builds, ctx := errgroup.WithContext(ctx)
	builds.SetLimit(cfg.workers)
	for i, line := range lines {
		b := binary{path: filepath.Join(dir, strconv.Itoa(i)+".test")}
		b.pkg, b.dir, _ = strings.Cut(strings.TrimSpace(line), " ")
		fmt.Fprintln(out, "building", b.pkg)
		builds.Go(func() (err error) {
			found[i], err = b.build(ctx, cfg)
			return err
		})
	}
	if err := builds.Wait(); err != nil {
		return nil, err
	}
	tests := slices.Concat(found...)
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test in these packages matches %q", cfg.pattern)
	}
	return tests, nil
}

// build compiles the binary and returns its selected tests.
func (b binary) build(ctx context.Context, cfg config) (tests []*test, err error) {
	args := []string{"test", "-c", "-vet=off", "-ldflags=-s", "-o", b.path, b.pkg}
	if cfg.race {
		args = append(args, "-race", "-gcflags=all=-dwarf=false") // as in make race, to share its compiled packages
	}
	if _, err := output(ctx, "", "go", args...); err != nil {
		return nil, err
	}
	listing, err := output(ctx, b.dir, b.path, "-test.list=.", fmt.Sprint("-test.short=", cfg.short))
	if err != nil {
		return nil, fmt.Errorf("list the tests of %s: %w", b.pkg, err)
	}
	for _, name := range testName.FindAllString(listing, -1) {
		if cfg.pattern.MatchString(name) {
			tests = append(tests, &test{binary: b, name: name})
		}
	}
	return tests, nil
}

// output runs a command in dir and returns its standard output.
func output(ctx context.Context, dir, name string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s %s: %w\n%s%s", name, args[0], err, out, &stderr)
	}
	return string(out), nil
}
