package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/mod/semver"
)

// Without git, a source archive yields the commit's files, and a version after the latest release.
func TestSourceArchive(t *testing.T) {
	tracked, err := git(t.Context(), "../..", "-c", "core.quotePath=off", "ls-tree", "-r", "--name-only", "HEAD")
	if err != nil {
		need(t, "git, and a checkout")
	}
	root := t.TempDir()
	if out, err := exec.Command("sh", "-c", `git -C ../.. archive HEAD | tar -x -C "$0"`, root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, ignored := range []string{"bin/coordd", "docs/coordd-data/log", "client/client.test", "clients/typescript/node_modules/a/index.js"} {
		if err := writeFile(filepath.Join(root, ignored), nil); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(filepath.Join(root, "deploy"))
	t.Setenv("PATH", "")
	r, err := newRelease(t.Context(), options{out: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(r.work)
	if !semver.IsValid(r.latestRelease) || semver.Compare(r.version, r.latestRelease) <= 0 {
		t.Errorf("the version is %s, want one after %s", r.version, r.latestRelease)
	}
	for dir, prefix := range map[string]string{".": "", "client": "client/", "README.md": "README.md"} {
		sources, err := r.sources(t.Context(), dir)
		var got []string
		for _, s := range sources {
			got = append(got, s.Path())
		}
		want := slices.DeleteFunc(slices.Clone(tracked), func(name string) bool { return !strings.HasPrefix(name, prefix) })
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s has %d sources, %v, want the %d files of the commit", dir, len(got), err, len(want))
		}
	}
}

func TestListArchiveOmitsIgnoredFiles(t *testing.T) {
	tree := fstest.MapFS{
		".gitignore":     {Data: []byte("# output\n/bin/\r\n\ncoordd-data/\n*.out\n!golden.out\n")},
		"web/.gitignore": {Data: []byte("/dist/\n")},
	}
	for _, name := range []string{"bin/a", "cpu.out", "dist/a", "golden.out", "web/bin/a", "web/coordd-data/a", "web/dist/a", "website/a"} {
		tree[name] = &fstest.MapFile{}
	}
	for dir, want := range map[string][]string{
		".":   {".gitignore", "dist/a", "golden.out", "web/.gitignore", "web/bin/a", "website/a"},
		"web": {"web/.gitignore", "web/bin/a"},
	} {
		if got, err := listArchive(tree, dir); err != nil || !slices.Equal(got, want) {
			t.Errorf("listArchive(%q) = %q, %v; want %q", dir, got, err, want)
		}
	}
}
