package hraft

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"coordd.dev/internal/testenv"
)

// An ext4 file system of this size has 16 MiB that count as free but that not even root can write. That is as much
// as logReserve.
func TestFreeSpaceOfRootOnExt4(t *testing.T) {
	testenv.System(t)
	if os.Geteuid() != 0 {
		t.Skip("only root can mount the file system that the test needs")
	}
	image, dir := filepath.Join(t.TempDir(), "image"), t.TempDir()
	const script = `truncate -s 1G "$1" && mkfs.ext4 -q -b 4096 "$1" && mount -o loop "$1" "$2"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", image, dir).CombinedOutput(); err != nil {
		t.Skipf("the file system that the test needs cannot be mounted: %v: %s", err, out)
	}
	t.Cleanup(func() { testenv.Must(t, syscall.Unmount(dir, 0)) })
	if free := freeSpace(dir); free < 800<<20 {
		t.Errorf("the empty disk has only %d bytes free", free)
	}

	filler, err := os.Create(filepath.Join(dir, "filler"))
	testenv.Must(t, err)
	defer filler.Close()
	if err := syscall.Fallocate(int(filler.Fd()), 0, 0, 1<<30); !errors.Is(err, syscall.ENOSPC) { // keeps what it could allocate
		t.Fatalf("filling the disk returned %v", err)
	}
	if free := freeSpace(dir); free != 0 {
		t.Errorf("the full disk has %d bytes free", free)
	}
}
