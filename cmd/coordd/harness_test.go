package main

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"go.uber.org/goleak"

	"coordd.dev/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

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
	go func() { code <- execute(signals, args, environ, new(testenv.Log), log) }()
	return func() int {
		signals <- syscall.SIGTERM
		return <-code
	}
}
