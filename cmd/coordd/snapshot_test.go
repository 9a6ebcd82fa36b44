package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"coordd.dev/internal/testenv"
)

func TestSnapshotChecksItsFile(t *testing.T) {
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	testenv.Must(t, os.WriteFile(path("file"), nil, 0o600), os.Symlink("file", path("link")), syscall.Mkfifo(path("pipe"), 0o600))
	for _, c := range []struct {
		name  string
		force bool
		want  string
	}{
		{"file", false, "already exists: choose another name, or replace it with --force"},
		{"link", true, "it is a symbolic link, not a regular file: choose another name"},
		{"pipe", false, "it is a named pipe, not a regular file: choose another name"},
		{"file", true, "no-data"},
	} {
		s := snapshotter{dataDir: path("no-data"), force: c.force}
		if err := s.run(t.Context(), path(c.name), io.Discard); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s, force %t: got %v, want %q", c.name, c.force, err, c.want)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 3 {
		t.Errorf("the directory has %v, %v, want no new file", entries, err)
	}
}
