package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// A missingToolError says that this machine lacks a tool for a library, and how to get it.
type missingToolError struct{ advice string }

func (e *missingToolError) Error() string { return e.advice }

// findFlit returns a Python that has flit_core. The packages of a distribution serve only its own Python,
// which need not be the first in PATH.
func findFlit(ctx context.Context) (python string, err error) {
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.CommandContext(ctx, python, "-c", "import flit_core.wheel").Run() == nil {
			return python, nil
		}
	}
	return "", &missingToolError{"it needs Python 3 with flit_core: run `apt install flit` or `pip install flit_core`"}
}

func checkFlit(ctx context.Context) error {
	_, err := findFlit(ctx)
	return err
}

// oldestNode is the major version of Node.js that the TypeScript client needs.
const oldestNode = 26

func checkNPM(ctx context.Context) error {
	_, err := exec.LookPath("npm")
	version, _ := exec.CommandContext(ctx, "node", "--version").Output() // such as v26.1.0; nothing without Node.js
	major, _, _ := strings.Cut(strings.TrimPrefix(string(version), "v"), ".")
	if n, _ := strconv.Atoi(major); err != nil || n < oldestNode {
		return &missingToolError{fmt.Sprintf("it needs Node.js %d or later and npm: get them from nodejs.org", oldestNode)}
	}
	return nil
}

// checkRequested reports each part that was asked for by name and cannot be built, and names the parts that can.
func checkRequested(ctx context.Context, o options) error {
	var errs []error
	possible := slices.Clone(o.parts)
	refuse := func(name string, reason error) {
		errs = append(errs, fmt.Errorf("cannot build %s: %w", name, reason))
		possible = slices.DeleteFunc(possible, func(p string) bool { return p == name })
	}
	for _, l := range o.libraries() {
		if err := l.check(ctx); err != nil {
			refuse(l.name, err)
		}
	}
	for _, p := range o.platformParts() {
		if !slices.ContainsFunc(o.platforms, func(target platform) bool { return !p.skips(target) }) {
			refuse(p.name, errors.New("it is for Linux only: add linux/amd64 or linux/arm64 to PLATFORMS (flag -platforms)"))
		}
	}
	if len(errs) > 0 && len(possible) > 0 {
		errs = append(errs, fmt.Errorf("or build the rest with ONLY=%s (flag -only)", strings.Join(possible, ",")))
	}
	return errors.Join(errs...)
}
