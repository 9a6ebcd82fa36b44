package failpoint_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/testenv"
)

// buildPasser builds the program in testdata.
func buildPasser(t *testing.T, flags ...string) string {
	t.Helper()
	testenv.System(t)
	out := filepath.Join(t.TempDir(), "passer")
	build := exec.CommandContext(t.Context(), "go", append(append([]string{"build", "-o", out}, flags...), "./testdata/passer")...)
	if b, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, b)
	}
	return out
}

// A build without the tag does not even have the names of the points.
func TestNormalBuildHasNoFailpoints(t *testing.T) {
	without, with := buildPasser(t), buildPasser(t, "-tags", "failpoints")
	for _, c := range []struct {
		binary string
		want   bool
	}{{without, false}, {with, true}} {
		b, err := os.ReadFile(c.binary)
		if err != nil {
			t.Fatal(err)
		}
		if got := bytes.Contains(b, []byte(failpoint.VoteWritten)); got != c.want {
			t.Errorf("%s contains the name of a point: %t, want %t", c.binary, got, c.want)
		}
	}
	run := exec.CommandContext(t.Context(), without)
	run.Env = append(os.Environ(), "COORDD_FAILPOINTS=vote-written=kill")
	if out, err := run.CombinedOutput(); err != nil || strings.Count(string(out), "passed false") != 3 {
		t.Errorf("a program without failpoints ended with %v:\n%s", err, out)
	}
}

func TestActions(t *testing.T) {
	binary := buildPasser(t, "-tags", "failpoints")
	for _, c := range []struct {
		actions string
		killed  bool
		code    int
		want    string
	}{
		{"", false, 0, "passed false\npassed false\npassed false\nvariables taken: 1\n"},
		{"vote-written=kill", true, -1, "failpoint: vote-written=kill\n"},
		{"vote-written=kill@3;log-written=kill", true, -1, "passed false\npassed false\nfailpoint: vote-written=kill@3\n"},
		{"vote-written=kill@4", false, 0, "passed false\npassed false\npassed false\nvariables taken: 1\n"},
		{"vote-written=sleep:11ms@2", false, 0, "passed false\nfailpoint: vote-written=sleep:11ms@2\npassed true\npassed false\nvariables taken: 1\n"},
		{"vote-writen=kill", false, 2, "there is no point \"vote-writen\"; there are file-written, "},
		{"vote-written=die", false, 2, "there is no action \"die\"; there are kill and sleep:200ms"},
		{"vote-written=kill@0", false, 2, "\"0\" is not a number from 1 on"},
		{"vote-written=sleep:1", false, 2, "\"1\" is not a duration"},
	} {
		run := exec.CommandContext(t.Context(), binary)
		run.Env = append(os.Environ(), "COORDD_FAILPOINTS="+c.actions)
		out, err := run.CombinedOutput()
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			t.Fatal(err)
		}
		status, _ := run.ProcessState.Sys().(syscall.WaitStatus)
		if killed := status.Signaled() && status.Signal() == syscall.SIGKILL; killed != c.killed || run.ProcessState.ExitCode() != c.code {
			t.Errorf("%q: the program ended with %v", c.actions, run.ProcessState)
		}
		if got := string(out); !strings.Contains(got, c.want) || c.code <= 0 && got != c.want {
			t.Errorf("%q: the program printed\n%s\nwant\n%s", c.actions, got, c.want)
		}
	}
}

// Each point has a constant with a comment, is in the list of all names, and marks one place in the
// code.
func TestPoints(t *testing.T) {
	source := readSources(t)
	points, err := os.ReadFile("points.go")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[failpoint.Name]bool{}
	for _, name := range failpoint.Names() {
		if seen[name] {
			t.Errorf("Names has %s twice", name)
		}
		seen[name] = true
		constant := ""
		for word := range strings.SplitSeq(string(name), "-") {
			constant += strings.ToUpper(word[:1]) + word[1:]
		}
		if !regexp.MustCompile(`\t` + constant + ` +Name = "` + string(name) + `" +// \w`).Match(points) {
			t.Errorf("there is no constant %s = %q with a comment", constant, name)
		}
		if n := strings.Count(source, "failpoint.Here(failpoint."+constant+")"); n != 1 {
			t.Errorf("%s marks %d places, want 1", name, n)
		}
	}
	if n := bytes.Count(points, []byte(" Name = ")); n != len(seen) {
		t.Errorf("there are %d constants, but Names returns %d", n, len(seen))
	}
	if len(seen) < 30 {
		t.Errorf("there are only %d points", len(seen))
	}
}

// readSources returns the code of all packages that may have points.
func readSources(t *testing.T) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range []string{"../../../internal", "../../../raftstore", "../../../cmd"} {
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.Contains(path, "/failpoint/") {
				return err
			}
			b, err := os.ReadFile(path)
			all.Write(b)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}
