package disk_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/jepsen-lite/disk"
)

// mountDisk mounts a disk for one test, or skips the test.
func mountDisk(t testing.TB) (*disk.FS, string) {
	t.Helper()
	testenv.System(t)
	if err := disk.Available(); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	at := filepath.Join(dir, "at")
	f, err := disk.Mount(filepath.Join(dir, "backing"), at, 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Unmount(); err != nil {
			t.Error(err)
		}
	})
	return f, at
}

// awaitFaults waits until faults have applied to the given number of operations.
func awaitFaults(t *testing.T, f *disk.FS, want uint64) {
	t.Helper()
	testenv.Eventually(t, func() error {
		if got := f.Stats().Faults; got < want {
			return fmt.Errorf("faults have applied to %d operations, want %d", got, want)
		}
		return nil
	})
}

// writeFile writes content at a position of a file, and syncs the file if synced is set.
func writeFile(t testing.TB, path, content string, at int64, synced bool) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	testenv.Must(t, err)
	_, err = f.WriteAt([]byte(content), at)
	if synced {
		err = errors.Join(err, f.Sync())
	}
	testenv.Must(t, err, f.Close())
}

func syncDir(t testing.TB, dir string) {
	t.Helper()
	d, err := os.Open(dir)
	testenv.Must(t, err, d.Sync(), d.Close())
}

// contentOf lists all directories and files below a directory, with the content of the files.
func contentOf(t testing.TB, dir string) string {
	t.Helper()
	var all []string
	testenv.Must(t, filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err == nil && !e.IsDir() {
			var b []byte
			b, err = os.ReadFile(path)
			name += "=" + string(b)
		}
		all = append(all, name)
		return err
	}))
	return strings.Join(all, " ")
}

// A power failure leaves the content of files that were synced, and the names in directories that
// were synced.
func TestPowerFailure(t *testing.T) {
	for _, test := range []struct {
		name string
		do   func(at string)
		left string
	}{
		{"nothing", func(string) {}, "a=first d d/b=second"},
		{"synced content without its name", func(at string) { writeFile(t, at+"/c", "x", 0, true) }, "a=first d d/b=second"},
		{"synced name without its content", func(at string) { writeFile(t, at+"/c", "x", 0, false); syncDir(t, at) }, "a=first c= d d/b=second"},
		{"both", func(at string) { writeFile(t, at+"/c", "x", 0, true); syncDir(t, at) }, "a=first c=x d d/b=second"},
		{"overwritten", func(at string) { writeFile(t, at+"/a", "F", 0, false) }, "a=first d d/b=second"},
		{"appended, partly synced", func(at string) { writeFile(t, at+"/a", "+", 5, true); writeFile(t, at+"/a", "-", 6, false) }, "a=first+ d d/b=second"},
		{"truncated", func(at string) { testenv.Must(t, os.Truncate(at+"/a", 2)) }, "a=first d d/b=second"},
		{"truncated and written again", func(at string) { testenv.Must(t, os.WriteFile(at+"/a", []byte("XYZ"), 0o600)) }, "a=first d d/b=second"},
		{"removed", func(at string) { testenv.Must(t, os.Remove(at+"/a")) }, "a=first d d/b=second"},
		{"removed, directory synced", func(at string) { testenv.Must(t, os.Remove(at+"/a")); syncDir(t, at) }, "d d/b=second"},
		{"renamed", func(at string) { testenv.Must(t, os.Rename(at+"/a", at+"/c")) }, "a=first d d/b=second"},
		{"replaced", func(at string) { writeFile(t, at+"/c", "x", 0, true); testenv.Must(t, os.Rename(at+"/c", at+"/a")) }, "a=first d d/b=second"},
		{"replaced, directory synced", func(at string) {
			writeFile(t, at+"/c", "x", 0, true)
			testenv.Must(t, os.Rename(at+"/c", at+"/a"))
			syncDir(t, at)
		}, "a=x d d/b=second"},
		{"directory removed", func(at string) { testenv.Must(t, os.RemoveAll(at+"/d")) }, "a=first d d/b=second"},
		{"directory removed, parent synced", func(at string) { testenv.Must(t, os.RemoveAll(at+"/d")); syncDir(t, at) }, "a=first"},
		{"new directory without the names in it", func(at string) {
			testenv.Must(t, os.Mkdir(at+"/e.tmp", 0o700))
			writeFile(t, at+"/e.tmp/f", "x", 0, true)
			testenv.Must(t, os.Rename(at+"/e.tmp", at+"/e"))
			syncDir(t, at)
		}, "a=first d d/b=second e"},
		{"new directory without its own name", func(at string) {
			testenv.Must(t, os.Mkdir(at+"/e", 0o700))
			writeFile(t, at+"/e/f", "x", 0, true)
			syncDir(t, at+"/e")
		}, "a=first d d/b=second"},
	} {
		t.Run(test.name, func(t *testing.T) {
			f, at := mountDisk(t)
			writeFile(t, at+"/a", "first", 0, true)
			testenv.Must(t, os.Mkdir(at+"/d", 0o700))
			writeFile(t, at+"/d/b", "second", 0, true)
			syncDir(t, at+"/d")
			syncDir(t, at)
			test.do(at)
			for range 2 { // a second power failure changes nothing
				testenv.Must(t, f.Crash(disk.LoseAll))
				if got := contentOf(t, at); got != test.left {
					t.Errorf("the power failure left %q, want %q", got, test.left)
				}
			}
			if got := contentOf(t, f.BackingDir()); got != test.left {
				t.Errorf("the backing directory has %q", got)
			}
		})
	}
}

// Some power failures tear a write that was not synced, but none changes synced data.
func TestTornWrites(t *testing.T) {
	f, at := mountDisk(t)
	const sectors, size = 64, 512
	old, young := bytes.Repeat([]byte("o"), sectors*size), bytes.Repeat([]byte("y"), sectors*size)
	torn := 0
	for range 20 {
		writeFile(t, at+"/a", string(old)+"end", 0, true)
		syncDir(t, at)
		writeFile(t, at+"/a", string(young), 0, false)
		writeFile(t, at+"/b", "x", 0, true)
		testenv.Must(t, f.Crash(disk.LoseSome))
		b, err := os.ReadFile(at + "/a")
		testenv.Must(t, err)
		if string(b[sectors*size:]) != "end" {
			t.Fatalf("the synced end of the file is %q, want end", b[sectors*size:])
		}
		for i := range sectors {
			if s := b[i*size : (i+1)*size]; !bytes.Equal(s, old[:size]) && !bytes.Equal(s, young[:size]) {
				t.Fatalf("sector %d mixes old and new data", i)
			}
		}
		if n := bytes.Count(b, []byte("y")); n > 0 && n < sectors*size {
			torn++
		}
	}
	if torn == 0 {
		t.Error("no power failure tore a write")
	}
}

// Logs are truncated and extended again to remove a torn end. If the power fails before the next
// sync, the synced content before the truncation is still there.
func TestTruncationKeepsSyncedStart(t *testing.T) {
	f, at := mountDisk(t)
	const size, kept = 8192, 3000 // within a page and a sector
	for range 20 {
		writeFile(t, at+"/a", strings.Repeat("s", size), 0, true)
		syncDir(t, at)
		testenv.Must(t, os.Truncate(at+"/a", kept), os.Truncate(at+"/a", size), f.Crash(disk.LoseSome))
		b, err := os.ReadFile(at + "/a")
		testenv.Must(t, err)
		if n := len(b) - len(bytes.TrimLeft(b, "s")); n < kept {
			t.Fatalf("only %d synced bytes are left, want at least %d", n, kept)
		}
	}
}

// After a failed sync, a second sync succeeds although the data is lost.
func TestFailedSync(t *testing.T) {
	f, at := mountDisk(t)
	writeFile(t, at+"/a", "old", 0, true)
	syncDir(t, at)
	a, err := os.OpenFile(at+"/a", os.O_WRONLY, 0)
	testenv.Must(t, err)
	_, err = a.WriteAt([]byte("new"), 0)
	testenv.Must(t, err)
	f.Inject(disk.SyncFails("a"))
	if err := a.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("sync returned %v, want EIO", err)
	}
	testenv.Must(t, a.Sync(), a.Close())
	if got := contentOf(t, at); got != "a=new" {
		t.Errorf("before the power failure, the disk has %q", got)
	}
	testenv.Must(t, f.Crash(disk.LoseAll))
	if got := contentOf(t, at); got != "a=old" {
		t.Errorf("after the power failure, the disk has %q", got)
	}
	if s := f.Stats(); s.Retries != 1 || s.Faults != 1 || s.Syncs != 4 {
		t.Errorf("Stats returned %+v", s)
	}
}

func TestFaults(t *testing.T) {
	f, at := mountDisk(t)
	writeFile(t, at+"/a", "old", 0, true)
	write := func() error { return os.WriteFile(at+"/a", []byte("new"), 0o600) }
	create := func() error { return os.Mkdir(at+"/d", 0o700) }
	remove := func() error { return os.Remove(at + "/a") }
	for _, test := range []struct {
		name  string
		fault disk.Fault
		do    func() error
		want  error
	}{
		{"write", disk.WritesFail(), write, syscall.EIO},
		{"full", disk.NoSpace(), write, syscall.ENOSPC},
		{"full", disk.NoSpace(), create, syscall.ENOSPC},
		{"read-only", disk.ReadOnly(), write, syscall.EROFS},
		{"read-only", disk.ReadOnly(), remove, syscall.EROFS},
		{"fault of another file", disk.Fault{Ops: disk.All, Files: "b", Err: syscall.EIO}, write, nil},
		{"fault of another directory", disk.Fault{Ops: disk.All, Files: "d/*", Err: syscall.EIO}, write, nil},
		{"fault of a directory", disk.Fault{Ops: disk.Create, Files: "d", Err: syscall.EIO}, create, syscall.EIO},
	} {
		removeFault := f.Inject(test.fault)
		if err := test.do(); !errors.Is(err, test.want) {
			t.Errorf("%s: %v", test.name, err)
		}
		removeFault()
	}
	testenv.Must(t, write(), create(), remove())
}

// A stalled operation ends when its process is killed, but not because of other signals. It also
// ends when the fault is removed and when the disk is unmounted.
func TestStall(t *testing.T) {
	f, at := mountDisk(t)
	sync := func(file string) *exec.Cmd { // separate files, because the kernel locks a file during a sync
		writeFile(t, at+file, "x", 0, false)
		cmd := exec.Command("sync", at+file)
		testenv.Must(t, cmd.Start())
		return cmd
	}
	removeFault := f.Inject(disk.Stalled(disk.Sync))
	killed, waits := sync("/a"), sync("/b")
	awaitFaults(t, f, 2)
	testenv.Must(t, waits.Process.Signal(syscall.SIGSTOP), waits.Process.Signal(syscall.SIGCONT), killed.Process.Kill())
	if err := killed.Wait(); err == nil {
		t.Error("the killed process exited with code 0")
	}
	removeFault()
	testenv.Must(t, waits.Wait())

	f.Inject(disk.Stalled(disk.Sync))
	left := sync("/c")
	awaitFaults(t, f, 3)
	testenv.Must(t, f.Unmount())
	if err := left.Wait(); err == nil {
		t.Error("sync succeeded on a disk that was unmounted")
	}
}

// A process that maps a file sees the writes of others. bbolt depends on it.
func TestSharedMapping(t *testing.T) {
	_, at := mountDisk(t)
	writeFile(t, at+"/a", strings.Repeat("o", 8192), 0, true)
	f, err := os.OpenFile(at+"/a", os.O_RDWR, 0)
	testenv.Must(t, err)
	b, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE)
	testenv.Must(t, err)
	_, err = f.WriteAt([]byte("new"), 4095)
	testenv.Must(t, err)
	if got := string(b[4094:4099]); got != "onewo" {
		t.Errorf("the mapped memory has %q, want onewo", got)
	}
	testenv.Must(t, unix.Munmap(b), f.Close())
}

func TestDamage(t *testing.T) {
	f, at := mountDisk(t)
	testenv.Must(t, os.Mkdir(at+"/wal", 0o700))
	old := strings.Repeat("o", 100)
	writeFile(t, at+"/wal/1.wal", old, 0, true)
	writeFile(t, at+"/b", "b", 0, true)
	testenv.Must(t, os.Truncate(at+"/wal/1.wal", 1<<20))
	backup := filepath.Join(t.TempDir(), "backup")
	testenv.Must(t, f.Backup(backup))

	open, err := os.Open(at + "/wal/1.wal")
	testenv.Must(t, err)
	b := make([]byte, 100)
	_, err = open.ReadAt(b, 0)
	testenv.Must(t, err)
	d, err := f.FlipBit("wal/*.wal")
	testenv.Must(t, err)
	_, err = open.ReadAt(b, 0)
	testenv.Must(t, err, open.Close())
	if changed := bytes.Count(b, []byte("o")); changed != 99 || d.File != "wal/1.wal" || b[d.Offset] == 'o' {
		t.Errorf("%v: the file has %q", d, b)
	}
	d, err = f.Truncate("*.wal")
	testenv.Must(t, err)
	if info, err := os.Stat(at + "/wal/1.wal"); err != nil || info.Size() != d.Offset || d.Offset >= 100 {
		t.Errorf("%v: got %v, %v", d, info, err)
	}
	if _, err := f.FlipBit("*.none"); err == nil {
		t.Error("FlipBit damaged a file, but none matches")
	}
	testenv.Must(t, os.Remove(at+"/b"), f.Restore(backup))
	if got := strings.TrimRight(contentOf(t, at), "\x00"); got != "b=b wal wal/1.wal="+old {
		t.Errorf("the restored disk has %.200q", got)
	}
}

// Appends small records like a log, with and without a sync, through the disk and directly.
func BenchmarkAppend(b *testing.B) {
	f, at := mountDisk(b)
	for _, bench := range []struct {
		name, dir string
		sync      bool
	}{
		{"fuse/sync", at, true}, {"fuse/write", at, false}, {"bare/sync", f.BackingDir(), true}, {"bare/write", f.BackingDir(), false},
	} {
		b.Run(bench.name, func(b *testing.B) {
			file, err := os.Create(bench.dir + "/log")
			testenv.Must(b, err)
			data := make([]byte, 300)
			for i := 0; b.Loop(); i++ {
				_, err := file.WriteAt(data, int64(i*len(data)))
				if testenv.Must(b, err); bench.sync {
					testenv.Must(b, file.Sync())
				}
			}
			testenv.Must(b, file.Close())
		})
	}
}
