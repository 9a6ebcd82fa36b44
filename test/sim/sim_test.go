package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/testenv"
)

// The seeds are fixed, so that a test run reaches the same situations until the code changes.
func TestSeeds(t *testing.T) {
	total := newCoverage()
	for seed := range uint64(testenv.Size(100, 2_000)) {
		c := caseOf(seed)
		if err := run(c, total, nil); err != nil {
			small, err := shrink(c, err, silent)
			t.Fatalf("%v\nrun it again: go run ./test/sim -case '%v' -trace", err, small)
		}
	}
	if testing.Short() {
		return // there are too few seeds for all situations
	}
	t.Logf("\n%v", total)
	for _, name := range total.missing() {
		t.Errorf("no seed has reached this situation: %s", name)
	}
}

func silent(c testCase) error { return run(c, newCoverage(), nil) }

// TestCases runs the saved cases.
func TestCases(t *testing.T) {
	data, err := os.ReadFile("testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(string(data), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		c, err := parseCase(line)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := parseCase(c.String()); err != nil || again != c {
			t.Errorf("the case\n%s\nis printed as\n%v\nwhich is not parsed as the same case", line, c)
		}
		if err := silent(c); err != nil {
			t.Errorf("%v\nrun it again: go run ./test/sim -case '%v' -trace", err, c)
		}
	}
}

// A case determines its run. The run may not depend on the order of a map or on a real clock.
func TestSameSeedSameRun(t *testing.T) {
	for seed := range uint64(testenv.Size(5, 20)) {
		c := caseOf(seed)
		var first, second bytes.Buffer
		if err := errors.Join(run(c, newCoverage(), &first), run(c, newCoverage(), &second)); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(first.Bytes(), second.Bytes()) {
			t.Fatalf("two runs of the case %v differ: %s", c, cmp.Diff(
				strings.Split(first.String(), "\n"), strings.Split(second.String(), "\n")))
		}
	}
}

func TestShrink(t *testing.T) {
	fails := func(c testCase) error {
		switch {
		case c.Faults.has(faultCut) && c.Clients >= 2:
			return errors.New("at 1s: exclusion: as planted")
		case c.Faults.has(faultElect):
			return errors.New("at 1s: liveness: another one")
		}
		return nil
	}
	c := caseOf(5)
	c.Faults, c.Kinds, c.Clients, c.Users, c.Nodes, c.Objects = faultsAll, kindsAll, 3, 3, 3, 3
	small, err := shrink(c, fails(c), fails)
	if small.Faults != faultCut || small.Kinds&(small.Kinds-1) != 0 || small.Clients != 2 || small.Users != 1 || small.Nodes != 1 || small.Objects != 1 {
		t.Errorf("the smallest case is %v", small)
	}
	if failureKind(err) != "exclusion" {
		t.Errorf("the smallest case fails with %v, not with the failure of the first one", err)
	}
}

func TestParseCaseRefuses(t *testing.T) {
	for _, s := range []string{"", "seed", "seed=x", "seed=1 faults=quake", "seed=1 kinds=barrier", "seed=1 span=1", "seed=1 colour=red"} {
		if c, err := parseCase(s); err == nil {
			t.Errorf("parseCase accepts %q as %v", s, c)
		}
	}
}

func TestCommand(t *testing.T) {
	var out bytes.Buffer
	duration := fmt.Sprint(testenv.Size(0, 50), "ms") // of real time
	if err := mainErr([]string{"-duration", duration, "-seed", "1", "-workers", "1"}, &out); err != nil {
		t.Fatal(err)
	}
	var seeds int
	if _, err := fmt.Sscanf(out.String(), "%d seeds from 1 in", &seeds); err != nil || seeds < 1 {
		t.Errorf("printed %q", out.String())
	}
	out.Reset()
	if err := mainErr([]string{"-case", "seed=1 span=100ms", "-trace"}, &out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "is attached to session 1") {
		t.Errorf("traced %q", out.String())
	}
}
