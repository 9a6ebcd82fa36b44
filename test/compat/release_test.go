package compat

import (
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A release is a version whose programs and nodes must work with the current ones.
type release struct {
	name, commit string
	machine      uint64  // the latest version of the machine that it knows
	manual       *manual // nil if it has no Python and TypeScript clients
}

// releases has the oldest release first. That one lacks all features that depend on the version of the machine,
// so it serves to test how a mixed cluster refuses them.
var releases = []release{
	{"0.1.0", "b9daec5", 3, nil},
	{"0.2.0", "ca6b221", 8, &manual020},
	{"0.3.0", "11a6ab38", 9, &manual030},
	{"0.4.0", "0bf7213f", 10, &manual040},
}

var (
	full     = flag.Bool("full", false, "also run the tests that take the releases from the git history")
	selected selection
)

func TestMain(m *testing.M) {
	flag.Var(&selected, "releases", "with -full, build and test only the releases with these space-separated `commits` (default all)")
	var err error
	if sharedDir, err = os.MkdirTemp("", "coordd-compat-"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(sharedDir)
	m.Run()
}

// TestReleasesMatchChangelog fails if a release is missing from these tests, the Makefile or the changelog.
func TestReleasesMatchChangelog(t *testing.T) {
	var headings, commits []string
	for _, r := range releases {
		headings = append(headings, fmt.Sprintf("## %s (commit %s)", r.name, r.commit))
		commits = append(commits, r.commit)
	}
	slices.Reverse(headings)
	if got := regexp.MustCompile(`(?m)^## \d.*`).FindAllString(string(readFile(t, "../../CHANGELOG.md")), -1); !slices.Equal(got, headings) {
		t.Errorf("the changelog has the releases %q, want %q", got, headings)
	}
	if line := "\nRELEASE ?= " + strings.Join(commits, " ") + "\n"; !strings.Contains(string(readFile(t, "../../Makefile")), line) {
		t.Errorf("the Makefile lacks the line %q", line)
	}
}

// A selection lists the commits of the releases to test. An empty selection includes all releases.
type selection []string

func (s *selection) String() string { return strings.Join(*s, " ") }

func (s *selection) Set(value string) error {
	var known []string
	for _, r := range releases {
		known = append(known, r.commit)
	}
	*s = strings.Fields(value)
	for _, commit := range *s {
		if !slices.Contains(known, commit) {
			return fmt.Errorf("%s is not a release; choose from %s", commit, strings.Join(known, " "))
		}
	}
	return nil
}

// needReleases returns the candidates that -releases selects. It skips the test if there are none, or if -full is
// not set. Otherwise it marks the test as parallel, because rolling upgrades spend most of their time waiting.
func needReleases(t *testing.T, candidates ...release) []release {
	t.Helper()
	if !*full {
		t.Skip("the test needs the git history: run `make compat`")
	}
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(r release) bool {
		return len(selected) > 0 && !slices.Contains(selected, r.commit)
	})
	if len(candidates) == 0 {
		t.Skip("the test applies to none of the releases in -releases")
	}
	t.Parallel()
	return candidates
}

// eachRelease runs a check with the source tree of each selected release and the current one.
func eachRelease(t *testing.T, check func(t *testing.T, old, now string)) {
	for _, r := range needReleases(t, releases...) {
		t.Run(r.name, func(t *testing.T) { check(t, source(t, r.commit), checkout(t)) })
	}
}
