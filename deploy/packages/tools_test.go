package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// usePrograms makes git and the given shell scripts the only programs in PATH.
func usePrograms(t *testing.T, scripts map[string]string) {
	t.Helper()
	git, err := exec.LookPath("git")
	if err != nil {
		need(t, "git")
	}
	dir := t.TempDir()
	if err := os.Symlink(git, filepath.Join(dir, "git")); err != nil {
		t.Fatal(err)
	}
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, want := range texts {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

// If a part that was asked for cannot be built, the build ends before it writes anything, and says how to go on.
func TestMissingTool(t *testing.T) {
	usePrograms(t, nil)
	out := filepath.Join(t.TempDir(), "dist")
	for _, c := range []struct{ args, advice, rest string }{
		{"-only goproxy,npm,deb", "nodejs.org", "ONLY=goproxy,deb "},
		{"-only deb,tarball -platforms darwin/arm64", "cannot build deb: it is for Linux only", "ONLY=tarball "},
	} {
		o, err := parseOptions(append(strings.Fields(c.args), "-out", out), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		wantError(t, build(t.Context(), o, io.Discard), c.advice, c.rest)
	}
	if _, err := os.Stat(out); err == nil {
		t.Error("the build has begun")
	}
}

// Without -only, a part whose tool is missing is left out. The build succeeds, and ends with advice.
func TestLeftOut(t *testing.T) {
	for name, c := range map[string]struct {
		programs map[string]string
		advice   string
	}{
		"no npm":      {nil, "nodejs.org"},
		"old Node.js": {map[string]string{"npm": "", "node": "echo v25.9.0"}, "Node.js 26 or later"},
		"no registry": {map[string]string{"npm": "exit 1", "node": "echo v26.0.0"}, "could not download the TypeScript compiler"},
	} {
		t.Run(name, func(t *testing.T) {
			usePrograms(t, c.programs)
			o, err := parseOptions([]string{"-dirty", "-out", t.TempDir()}, io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			o.parts = []string{"goproxy", "npm"} // the others would compile the programs
			if err := writeFile(filepath.Join(o.out, "coordd-0.0.1.tgz"), nil); err != nil {
				t.Fatal(err)
			}
			var stdout strings.Builder
			if err := build(t.Context(), o, &stdout); err != nil {
				t.Fatal(err)
			}
			if _, advice, _ := strings.Cut(stdout.String(), "SHA256SUMS\nleft out npm: "); !strings.Contains(advice, c.advice) {
				t.Errorf("the build does not end with the advice %q:\n%s", c.advice, &stdout)
			}
			if sums := read(t, filepath.Join(o.out, checksumsName)); !strings.Contains(sums, ".zip") || strings.Contains(sums, ".tgz") {
				t.Errorf("want the Go module, and no package for npm of an earlier build:\n%s", sums)
			}
			o.requested = true
			wantError(t, build(t.Context(), o, io.Discard), c.advice)
		})
	}
}

// A tool that is there and fails is an error, also without -only.
func TestFailingTool(t *testing.T) {
	usePrograms(t, map[string]string{"npm": `[ "$1" != run ]`, "node": "echo v26.0.0"})
	wantError(t, build(t.Context(), options{out: t.TempDir(), dirty: true, parts: []string{"npm"}}, io.Discard), "npm run build")
}
