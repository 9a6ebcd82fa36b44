package pty

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/testenv"
)

// Open returns a new terminal. master acts as its keyboard and screen, and tty is the file to pass to a
// command. Both are closed when the test ends. Closing master hangs up the terminal.
func Open(t testing.TB) (master, tty *os.File) {
	t.Helper()
	testenv.System(t)
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		testenv.Missing(t, "this machine has no pseudo-terminals: %v", err)
	}
	t.Cleanup(func() { _ = master.Close() })
	fd := int(master.Fd())
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tty.Close() })
	return master, tty
}
