package testenv

import (
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"
)

// Patience is how long a test waits for something that must happen. It only ends a test that would hang, so
// it is far longer than any stall of a busy machine.
const Patience = 2 * time.Minute

// System skips the test under -short. A test calls it if it starts a program, opens a port or waits for the
// real clock.
func System(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("it needs real processes, ports or time: run make test-system")
	}
}

// Needs is [System] for a test that runs these programs. It calls [Missing] if one of them is not on the PATH.
func Needs(t testing.TB, programs ...string) {
	t.Helper()
	System(t)
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			Missing(t, "%v; CONTRIBUTING.md says what to install", err)
		}
	}
}

// Missing ends a test for which the machine lacks something. It skips the test, or fails it if the
// environment variable CI is set, because CI must run everything.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Eventually calls check until it returns nil, and fails the test with the last error after [Patience]. Use it
// for a state that announces itself by no event, such as a file that another process writes.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	deadline := time.Now().Add(Patience)
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		late := time.Now().After(deadline) // before the check, so that a stall is followed by one more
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

// Size returns full, or short under -short and under the race detector, which makes code about ten times as
// slow. A test that is slow only because of its size takes its number of rounds or objects from here.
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
