package process

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// The names of the helper processes. They do not contain "coordctl", so that `pkill -9 coordctl` spares the keeper.
const (
	keeperName  = "coord-keeper"
	witnessName = "coord-witness"
)

// RunHelper does the work of a helper and exits, if this process was started as one. A program that uses a
// [Launcher] must call it before anything else.
func RunHelper() {
	if len(os.Args) != 2 || os.Args[0] != keeperName && os.Args[0] != witnessName {
		return
	}
	fd, err := strconv.Atoi(os.Args[1])
	if err != nil {
		return
	}
	signals := make(chan os.Signal, 16)
	catch(signals, append(commonSignals(), syscall.SIGWINCH))
	setName(os.Args[0])
	if conn := openEnd(fd); os.Args[0] == keeperName {
		keep(conn, signals)
	} else {
		testify(conn, signals)
	}
	os.Exit(0)
}

// A helper is a running helper process. conn is coordctl's end of a socket pair that connects the two
// processes. If either process dies, the other one sees the connection close.
type helper struct {
	cmd  *exec.Cmd
	conn *os.File
}

// startHelper starts the named helper. cmd supplies the helper's standard streams and process attributes.
func startHelper(name string, cmd *exec.Cmd) (*helper, error) {
	path, err := ownProgram()
	if err != nil {
		return nil, fmt.Errorf("find executable: %w", err)
	}
	// The helper inherits its end of the socket pair under the same descriptor number as in this process.
	// ExtraFiles would replace descriptor 3, which the caller of coordctl may have opened for the command.
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", name, err)
	}
	defer func() { _ = syscall.Close(ends[1]) }()
	h := &helper{cmd: cmd, conn: openEnd(ends[0])}
	cmd.Path, cmd.Args, cmd.Env = path, []string{name, strconv.Itoa(ends[1])}, append(os.Environ(), "GOMAXPROCS=1")
	if err := cmd.Start(); err != nil {
		_ = h.conn.Close()
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	return h, nil
}

// openEnd wraps one end of a helper's socket pair in a file that child processes do not inherit.
func openEnd(fd int) *os.File {
	syscall.CloseOnExec(fd)
	_ = syscall.SetNonblock(fd, true) // so that a waiting read does not occupy an OS thread
	return os.NewFile(uintptr(fd), "helper")
}

// ownProgram returns the path of this executable. It prefers /proc/self/exe, which refers to the same file
// even after an upgrade.
func ownProgram() (string, error) {
	const running = "/proc/self/exe"
	if _, err := os.Stat(running); err == nil {
		return running, nil
	}
	if path, err := os.Executable(); err == nil {
		return path, nil
	}
	return exec.LookPath(os.Args[0])
}

// stop kills the helper and then closes the connection. The order matters, because a keeper kills its job when it
// sees the connection close.
func (h *helper) stop() {
	_ = h.cmd.Process.Kill()
	_ = h.cmd.Wait() // fails if ReapOrphans has already reaped the helper
	_ = h.conn.Close()
}
