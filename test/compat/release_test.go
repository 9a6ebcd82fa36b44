package compat

import (
	"flag"
	"testing"
)

var full = flag.Bool("full", false, "also run the tests that take the releases from the git history")

// A release is a version whose programs and nodes must work with the present ones.
type release struct {
	name, commit string
	machine      uint64 // the latest version of the machine that it knows
}

// releases has the oldest release first. That one lacks all features that depend on the version of the machine,
// so it serves to test how a mixed cluster refuses them.
var releases = []release{
	{"0.1.0", "b9daec5", 3},
	{"0.2.0", "ca6b221", 8},
}

// needHistory skips a test that takes minutes because it builds the releases, unless -full is set. Such
// tests run in parallel, because rolling upgrades wait most of the time.
func needHistory(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("the test needs the git history: run `make compat`")
	}
	t.Parallel()
}

// eachRelease runs a check with the source tree of each release and the present one.
func eachRelease(t *testing.T, check func(t *testing.T, old, now string)) {
	needHistory(t)
	for _, r := range releases {
		t.Run(r.name, func(t *testing.T) { check(t, source(t, r.commit), checkout(t)) })
	}
}
