package testenv

import (
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"
)

// Patience is how long a test waits for something that must happen. Its only purpose is to fail a test that
// would otherwise hang, so it is far longer than any stall on a busy machine.
const Patience = 2 * time.Minute

// System skips the test under -short. A test calls it if it starts a program, opens a port or waits for the
// real clock.
func System(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("it needs real processes, ports or time: run make test-system")
	}
}

// Needs is like [System], for a test that runs the given programs. It calls [Missing] if one of them is not on
// the PATH.
func Needs(t testing.TB, programs ...string) {
	t.Helper()
	System(t)
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			Missing(t, "%v; .ci/README.md says what to install", err)
		}
	}
}

// Missing skips a test because the machine lacks a prerequisite. If the CI environment variable is set, it
// fails the test instead, because CI must run everything.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Eventually calls check until it returns nil, and fails the test with the last error after [Patience]. Use it
// when there is no event to wait for, such as when another process writes a file.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	deadline := time.Now().Add(Patience)
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		// Read the clock before calling check. If the process stalls past the deadline, check then runs once more
		// before the test fails.
		late := time.Now().After(deadline)
		err := check()
		if err == nil {
			return
		}
		if late {
			t.Fatalf("still after %v: %v", Patience, err)
		}
		time.Sleep(pause)
	}
}

// Size returns full by default. It returns short under -short, and under the race detector, which slows code
// down about tenfold. A test that is slow only because of its size should use Size for its number of iterations
// or objects.
func Size(short, full int) int {
	if testing.Short() || raceDetector {
		return short
	}
	return full
}

// Must fails the test immediately if any of the errors is not nil.
func Must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
