//go:build unix

package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// begin returns a File with the given content that is not committed yet.
func begin(t *testing.T, path string, replace bool, content string) *File {
	t.Helper()
	f, err := Create(path, replace)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	_, err = f.WriteString(content)
	testenv.Must(t, err)
	return f
}

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %q, %v, want %q", path, got, err, want)
	}
}

func wantNames(t *testing.T, dir string, want ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if slices.Sort(want); err != nil || !slices.Equal(got, want) {
		t.Errorf("the directory has %q, %v, want %q", got, err, want)
	}
}

func TestOverlappingWritersDoNotMix(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	slow := begin(t, path, true, "slow")
	quick := begin(t, path, true, "the quick one")
	testenv.Must(t, quick.Commit(), quick.Close())
	_, err := slow.WriteString("ly")
	testenv.Must(t, err)
	wantContent(t, path, "the quick one")
	testenv.Must(t, slow.Commit(), slow.Close())
	wantContent(t, path, "slowly")
	wantNames(t, filepath.Dir(path), "f")
}

// Every writer looks for abandoned files, and must not disturb the others by doing so.
func TestConcurrentWritersSucceed(t *testing.T) {
	dir := t.TempDir()
	var writers sync.WaitGroup
	for i := range 4 {
		writers.Go(func() {
			for j := range 10 {
				if err := CreateFile(filepath.Join(dir, fmt.Sprint(i, "-", j)), nil); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
}

func TestFileThatAppearsIsKept(t *testing.T) {
	for name, commit := range map[string]func(*File) error{
		"before Commit":      (*File).Commit,
		"after its check":    func(f *File) error { return renameExclusive(f.Name(), f.path) },
		"without hard links": func(f *File) error { return reserveAndRename(f.Name(), f.path) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "f")
			first, second := begin(t, path, false, "first"), begin(t, path, false, "second")
			testenv.Must(t, commit(first))
			if err := commit(second); !errors.Is(err, fs.ErrExist) {
				t.Errorf("the second writer got %v, want ErrExist", err)
			}
			testenv.Must(t, first.Close(), second.Close())
			wantContent(t, path, "first")
			wantNames(t, filepath.Dir(path), "f")
		})
	}
}

func TestOnlyRegularFilesAreReplaced(t *testing.T) {
	for kind, create := range map[string]func(string) error{
		"a named pipe":    func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"a symbolic link": func(path string) error { return os.Symlink("elsewhere", path) },
		"a directory":     func(path string) error { return os.Mkdir(path, 0o700) },
	} {
		path := filepath.Join(t.TempDir(), "f")
		early := begin(t, path, true, "new")
		testenv.Must(t, create(path))
		_, err := Create(path, true)
		for _, err := range []error{err, early.Commit()} {
			if !errors.Is(err, ErrNotRegular) || !errors.Is(err, fs.ErrExist) || !strings.Contains(err.Error(), kind) {
				t.Errorf("replacing %s returned %v", kind, err)
			}
		}
		if info, err := os.Lstat(path); err != nil || info.Mode().IsRegular() {
			t.Errorf("%s is gone: %v", kind, err)
		}
	}
}

func TestFailedCommitKeepsOldContent(t *testing.T) {
	for _, replace := range []bool{false, true} {
		dir := t.TempDir()
		path := filepath.Join(dir, "f")
		var want []string
		if replace {
			want = []string{"f"}
			testenv.Must(t, CreateFile(path, []byte("old")))
		}
		f := begin(t, path, replace, "new")
		testenv.Must(t, os.Remove(f.Name()))
		if err := f.Commit(); err == nil {
			t.Error("Commit succeeded without its temporary file")
		}
		if wantNames(t, dir, want...); replace {
			wantContent(t, path, "old")
		}
	}
}

func TestAbandonedFilesAreRemoved(t *testing.T) {
	for _, c := range []struct {
		name                      string
		killed, remote, old, kept bool
	}{
		{name: "killed", killed: true},
		{name: "running", kept: true},
		{name: "suspended for a long time", old: true, kept: true},
		{name: "on a host whose locks are invisible", killed: true, remote: true, kept: true},
		{name: "killed on another host", killed: true, remote: true, old: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			f := begin(t, filepath.Join(dir, "monday"), false, "half")
			scratch, err := f.ScratchDir()
			testenv.Must(t, err, os.WriteFile(filepath.Join(scratch, "copy"), nil, 0o600))
			name := f.Name()
			if c.killed {
				testenv.Must(t, f.File.Close())
			}
			if c.remote {
				name = strings.Replace(name, hostPrefix(), ".coordd-otherbox-", 1)
				testenv.Must(t, os.Rename(f.Name(), name), os.Rename(scratch, name+scratchSuffix))
			}
			if c.old {
				testenv.Must(t, os.Chtimes(name, time.Time{}, time.Now().Add(-2*abandonedAfter)))
			}
			want := []string{".coordd-notes.partial", "tuesday"}
			testenv.Must(t, os.WriteFile(filepath.Join(dir, want[0]), nil, 0o600), os.Chtimes(filepath.Join(dir, want[0]), time.Time{}, time.Unix(1, 0)))
			testenv.Must(t, CreateFile(filepath.Join(dir, "tuesday"), nil))
			if c.kept {
				want = append(want, filepath.Base(name), filepath.Base(name)+scratchSuffix)
			}
			wantNames(t, dir, want...)
		})
	}
}
