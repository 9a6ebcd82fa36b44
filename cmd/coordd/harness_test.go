package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"coordd.dev/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A logBuffer collects the output of a command that runs.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// await waits until the output contains the text.
func (l *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		if log := l.String(); !strings.Contains(log, text) {
			return fmt.Errorf("the output does not contain %q:\n%s", text, log)
		}
		return nil
	})
}

// startDaemon runs coordd with flags in this process. The returned function stops it with SIGTERM and
// returns the exit code.
func startDaemon(t *testing.T, log io.Writer, environ []string, args ...string) (stop func() int) {
	t.Helper()
	testenv.System(t)
	signals, code := make(chan os.Signal, 2), make(chan int, 1)
	args = append([]string{
		"coordd", "--data-dir", filepath.Join(t.TempDir(), "d"), "--disk-stall-limit", testenv.Patience.String(),
		"--listen-client", "127.0.0.1:0", "--listen-peer", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0",
	}, args...)
	go func() { code <- execute(signals, args, environ, new(logBuffer), log) }()
	return func() int {
		signals <- syscall.SIGTERM
		return <-code
	}
}
