package compat

import (
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The previous release, whose programs and nodes must work with the current ones.
const (
	releaseName    = "0.5.0"
	releaseCommit  = "b101c7f6"
	releaseVersion = 11 // the latest state machine version that it supports
)

var full = flag.Bool("full", false, "also run the tests that take the previous release from the git history")

func TestMain(m *testing.M) {
	var err error
	if sharedDir, err = os.MkdirTemp("", "coordd-compat-"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(sharedDir)
	m.Run()
}

// TestReleaseMatchesChangelog fails if these tests or the Makefile use a release other than the changelog's latest.
func TestReleaseMatchesChangelog(t *testing.T) {
	want := fmt.Sprintf("## %s (commit %s)", releaseName, releaseCommit)
	if got := regexp.MustCompile(`(?m)^## \d.*`).Find(readFile(t, "../../CHANGELOG.md")); string(got) != want {
		t.Errorf("the changelog's latest release is %q, want %q", got, want)
	}
	if line := "\nRELEASE := " + releaseCommit + "\n"; !strings.Contains(string(readFile(t, "../../Makefile")), line) {
		t.Errorf("the Makefile lacks the line %q", line)
	}
}

// needRelease skips the test unless -full is set. Otherwise it marks the test as parallel, because rolling
// upgrades spend most of their time waiting.
func needRelease(t *testing.T) {
	t.Helper()
	if !*full {
		t.Skip("the test needs the git history: run `make compat`")
	}
	t.Parallel()
}
