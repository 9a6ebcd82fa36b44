package main

import (
	"bytes"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestExecute(t *testing.T) {
	tests := []struct {
		args           string
		code           int
		stdout, stderr string
	}{
		{"version", 0, "coordd devel go", ""},
		{"--help", 0, "COORDD_DATA_DIR", ""},
		{"serve --help", 0, "--bootstrap-expect", ""},
		{"dev --help", 0, "--nodes", ""},
		{"snapshot --help", 0, "permanently lost quorum", ""},
		{"snapshot", exitUsage, "", "takes one argument, the name of the file"},
		{"snapshot --data-dir /nowhere /nowhere.backup", exitFailed, "", "contains no node data"},
		{"frobnicate", exitUsage, "", `unknown command "frobnicate"`},
		{"dve", exitUsage, "", `unknown command "dve"; did you mean coordd dev?` + "\n"},
		{"serve --loglevel debug", exitUsage, "", "unknown flag: --loglevel; did you mean --log-level?\n"},
		{"serve now", exitUsage, "", `serve takes no arguments, but got "now"`},
		{"--frobnicate", exitUsage, "", "unknown flag: --frobnicate; try coordd --help"},
		{"--bootstrap-expect x", exitUsage, "", `"--bootstrap-expect" flag: must be an integer; try coordd --help`},
		{"--snapshot-entries -1", exitUsage, "", `"--snapshot-entries" flag: must be a non-negative integer; try`},
		{"--max-ttl 5", exitUsage, "", `"--max-ttl" flag: not a duration: use a value such as 500ms, 90s, 5m or 1d12h; try`},
		{"--pprof=maybe", exitUsage, "", `"--pprof" flag: must be true or false; try`},
		{"--etcd-endpoints a:1", exitUsage, "", "requires --engine etcd"},
		{"serve --listen-client 0.0.0.0:1", exitUsage, "", "--insecure-allow-remote"},
		{"--config /nowhere", exitUsage, "", "no such file"},
		{"dev --nodes 0", exitUsage, "", "must be from 1 to 7"},
		{"dev --nodes 8", exitUsage, "", "must be from 1 to 7"},
		{"dev --port 65530", exitUsage, "", "must be from 1 to 65513 for 3 nodes"},
		{"dev --name x", exitUsage, "", "unknown flag: --name"},
	}
	for _, tt := range tests {
		t.Run(tt.args, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			code := execute(nil, append([]string{"bin/coordd"}, strings.Fields(tt.args)...), nil, &stdout, &stderr)
			if code != tt.code || !strings.Contains(stdout.String(), tt.stdout) || !strings.Contains(stderr.String(), tt.stderr) {
				t.Errorf("exit %d\nstdout: %s\nstderr: %s", code, &stdout, &stderr)
			}
		})
	}
}

// A second signal ends coordd at once, even if the first stop hangs. Here the reader of the output
// makes it hang.
func TestSecondSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, code, out := make(chan os.Signal), make(chan int, 1), &blockedWriter{done: make(chan struct{})}
		go func() { code <- execute(signals, []string{"coordd", "version"}, nil, out, out) }()
		signals <- syscall.SIGINT
		time.Sleep(2 * sameSignalWindow)
		signals <- syscall.SIGINT
		if got := <-code; got != exitSignal+int(syscall.SIGINT) {
			t.Errorf("exit %d", got)
		}
		close(out.done)
	})
}

// Two signals within sameSignalWindow count as one.
func TestDoubledSignalCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, code, out := make(chan os.Signal), make(chan int, 1), &blockedWriter{done: make(chan struct{})}
		go func() { code <- execute(signals, []string{"coordd", "version"}, nil, out, out) }()
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		close(out.done)
		if got := <-code; got != 0 {
			t.Errorf("exit %d", got)
		}
	})
}

// A blockedWriter blocks until done is closed.
type blockedWriter struct{ done chan struct{} }

func (s *blockedWriter) Write(p []byte) (int, error) {
	<-s.done
	return len(p), nil
}
