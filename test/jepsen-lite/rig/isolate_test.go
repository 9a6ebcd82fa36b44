package rig

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// orphanVariable turns the test binary into a program that starts a process, leaves it behind as an
// orphan, and never ends itself.
const orphanVariable = "RIG_TEST_ORPHAN=1"

// callVariable holds an address. It turns the test binary into a program that connects its standard
// input and output to that address.
const callVariable = "RIG_TEST_CALL"

// All tests run in namespaces if possible, so each of them also tests Isolate.
func TestMain(m *testing.M) {
	code, done, err := Isolate()
	switch {
	case done:
	case slices.Contains(os.Environ(), orphanVariable):
		code = runOrphan()
	case os.Getenv(callVariable) != "":
		code = runCaller(os.Getenv(callVariable))
	default:
		if err != nil {
			fmt.Println("the tests run without namespaces:", err)
		}
		code = m.Run()
	}
	os.Exit(code)
}

func runOrphan() int {
	orphan := exec.Command("sh", "-c", "sleep 1000 & echo ready")
	orphan.Stdout = os.Stdout
	if err := orphan.Run(); err != nil {
		fmt.Println(err)
		return 1
	}
	for {
		time.Sleep(time.Hour) // without cgo, the runtime reports an empty select as a deadlock
	}
}

func runCaller(address string) int {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		fmt.Println(err)
		return 1
	}
	go func() { _, _ = io.Copy(conn, os.Stdin) }()
	if _, err := io.Copy(os.Stdout, conn); err != nil {
		return 1
	}
	return 0
}

// When the first process ends, all others end with it, including orphans. All of them have the
// write end of a pipe open, so the test reads EOF from the pipe only after the last one has ended.
func TestNamespacesEndWithProcess(t *testing.T) {
	testenv.System(t)
	if !Isolated() {
		t.Skip("namespaces are not available; the first line of the output has the reason")
	}
	// SIGTERM is forwarded to the program in the namespaces, whose exit code the first process
	// returns.
	for signal, want := range map[syscall.Signal]int{syscall.SIGKILL: -1, syscall.SIGTERM: 128 + int(syscall.SIGTERM)} {
		t.Run(signal.String(), func(t *testing.T) { testNamespacesEnd(t, signal, want) })
	}
}

func testNamespacesEnd(t *testing.T, signal syscall.Signal, want int) {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), "COORDD_RIG=", orphanVariable) // Isolate starts from the beginning
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(testenv.Patience, func() { _ = out.Close() })
	defer timer.Stop()
	lines := bufio.NewReader(out)
	line, err := lines.ReadString('\n')
	if err := cmd.Process.Signal(signal); err != nil {
		t.Error(err)
	}
	if err != nil || line != "ready\n" {
		t.Fatalf("read %q, %v; want ready", line, err)
	}
	if rest, err := io.ReadAll(lines); err != nil {
		t.Errorf("a process is still running: read %q, %v", rest, err)
	}
	_ = cmd.Wait() // the exit code is checked below
	if code := cmd.ProcessState.ExitCode(); code != want {
		t.Errorf("exit code %d, want %d", code, want)
	}
}
