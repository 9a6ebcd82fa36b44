package main

import (
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// sourceTree returns a small source tree, in which only some files belong to the client.
func sourceTree(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	for name, content := range map[string]string{
		"api/v1/api.go":            `package api`,
		"client/client.go":         `package client; import _ "coordd.dev/internal/used"`,
		"client/client_plan9.go":   `package client; import _ "coordd.dev/internal/plan9"`,
		"client/client_test.go":    `package client; import _ "coordd.dev/internal/server"`,
		"client/client.test":       ``,
		"client/fence/fence.go":    `package fence`,
		"client/testdata/main.go":  `package main`,
		"internal/plan9/plan9.go":  `package plan9`,
		"internal/server/serve.go": `package server`,
		"internal/tagged/on.go":    `package tagged`,
		"internal/used/on.go":      "//go:build on\n\npackage used; import _ \"coordd.dev/internal/tagged\"",
		"internal/used/used.go":    "package used; import _ \"embed\"\n\n//go:embed data.txt\nvar data string",
		"internal/used/data.txt":   ``,
	} {
		write(t, root, name, content)
	}
	return root
}

var derived = []string{
	"api/v1/api.go", manifestName, "client/client.go", "client/client_plan9.go", "client/fence/fence.go", "go.mod", "go.sum",
	"internal/plan9/plan9.go", "internal/tagged/on.go", "internal/used/data.txt", "internal/used/on.go", "internal/used/used.go",
}

func write(t *testing.T, dir, name, content string) {
	t.Helper()
	file := filepath.Join(dir, name)
	testenv.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	testenv.Must(t, os.WriteFile(file, []byte(content), 0o600))
}

// contents returns the files below dir, by name.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	testenv.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(content)
		return err
	}))
	return files
}

func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	if got := slices.Sorted(maps.Keys(contents(t, dir))); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("%s has %q, want %q", dir, got, want)
	}
}

func TestDirectories(t *testing.T) {
	root, home := sourceTree(t), t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(home)
	for argument, name := range map[string]string{
		filepath.Join(home, "an absolute path"): "an absolute path",
		"./a relative/path/":                    "a relative/path",
		"~/at home":                             "at home",
	} {
		var stdout strings.Builder
		testenv.Must(t, run(root, argument, &stdout))
		dir := filepath.Join(home, name)
		wantFiles(t, dir, derived...)
		if want := "go mod edit -replace 'coordd.dev=" + dir + "'\n"; !strings.Contains(stdout.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &stdout)
		}
	}
	if err := run(root, "", io.Discard); err == nil || !strings.Contains(err.Error(), "DIR=") {
		t.Errorf("without a directory: %v", err)
	}
}

// Git ignores a module inside the source tree, and the next run does not mistake it for a source.
func TestInsideSourceTree(t *testing.T) {
	root := sourceTree(t)
	dir := filepath.Join(root, "client", "only")
	for range 2 {
		testenv.Must(t, run(root, dir, io.Discard))
		wantFiles(t, dir, slices.Concat(derived, []string{".gitignore"})...)
	}
}

func TestRerunRemovesOnlyStaleFiles(t *testing.T) {
	root, dir := sourceTree(t), t.TempDir()
	write(t, root, "client/old/deep/old.go", "package deep")
	write(t, root, "client/fence/old.go", "package fence")
	testenv.Must(t, run(root, dir, io.Discard))
	testenv.Must(t, os.RemoveAll(filepath.Join(root, "client/old")))
	testenv.Must(t, os.Remove(filepath.Join(root, "client/fence/old.go")))
	write(t, root, "client/fence/fence.go", "package fence // new")
	write(t, dir, "client/fence/notes.txt", "mine")
	testenv.Must(t, os.Remove(filepath.Join(dir, "go.sum")))

	testenv.Must(t, run(root, dir, io.Discard))
	wantFiles(t, dir, slices.Concat(derived, []string{"client/fence/notes.txt"})...)
	if got := contents(t, dir)["client/fence/fence.go"]; got != "package fence // new" {
		t.Errorf("fence.go was not updated: %q", got)
	}
	if _, err := os.Stat(filepath.Join(dir, "client/old")); err == nil {
		t.Error("the directory of a removed package remains")
	}
}

func TestKeepsFilesOfUser(t *testing.T) {
	for name, c := range map[string]struct {
		rerun      bool
		file, want string
	}{
		"another directory":           {false, ".profile", "not empty"},
		"another module":              {false, "go.mod", "not empty"},
		"an edited file":              {true, "internal/used/used.go", "internal/used/used.go was edited"},
		"an edited stale file":        {true, "client/old.go", "client/old.go was edited"},
		"a file that is now a source": {true, "client/new.go", "client/new.go was edited or added"},
	} {
		t.Run(name, func(t *testing.T) {
			root, dir := sourceTree(t), t.TempDir()
			write(t, root, "client/old.go", "package client")
			if c.rerun {
				testenv.Must(t, run(root, dir, io.Discard))
			}
			testenv.Must(t, os.Rename(filepath.Join(root, "client/old.go"), filepath.Join(root, "client/new.go")))
			write(t, dir, c.file, "mine")
			before := contents(t, dir)
			if err := run(root, dir, io.Discard); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
			if !maps.Equal(contents(t, dir), before) {
				t.Error("the directory has changed")
			}
		})
	}
}
