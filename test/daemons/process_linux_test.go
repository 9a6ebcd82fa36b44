package daemons

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// startBusyProcess starts a process that uses all the time that it gets.
func startBusyProcess(t *testing.T) *Process {
	t.Helper()
	testenv.System(t)
	p := &Process{
		Name: "busy", Binary: "/bin/sh", Args: []string{"-c", "while :; do :; done"},
		LogFile: filepath.Join(t.TempDir(), "log"),
	}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// isStopped reports whether the process was stopped with SIGSTOP.
func isStopped(t *testing.T, p *Process) bool {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID()))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(stat))[2] == "T"
}

func TestStarve(t *testing.T) {
	p := startBusyProcess(t)
	stop, err := p.Starve(0.2)
	if err != nil {
		t.Fatal(err)
	}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	const samples, attempts = 300, 20 // a busy machine distorts some attempts
	for attempt := 1; ; attempt++ {
		stopped := 0
		for range samples {
			<-tick.C
			if isStopped(t, p) {
				stopped++
			}
		}
		if stopped >= samples/2 && stopped < samples {
			break
		}
		t.Logf("the process was stopped in %d of %d samples, want about four fifths", stopped, samples)
		if attempt == attempts {
			t.Fatal("the process does not get a fifth of the time")
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	testenv.Eventually(t, func() error {
		if isStopped(t, p) {
			return errors.New("the process is still stopped after Starve has ended")
		}
		return nil
	})
}

func TestUsage(t *testing.T) {
	u, err := startBusyProcess(t).Usage()
	if err != nil || u.Files < 3 || u.Memory <= 0 || u.PeakMemory < u.Memory {
		t.Errorf("Usage returns %+v, %v, want three files and some memory", u, err)
	}
}
