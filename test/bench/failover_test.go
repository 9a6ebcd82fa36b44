package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// The load has grants every millisecond, but none from 5 ms to 60 ms after the loss of the leader. The
// answers that were on their way do not count.
func TestAwaitGrant(t *testing.T) {
	lost := time.Now().Add(-time.Second)
	l := &load{callers: failoverClients}
	for at := -20; at < 700; at++ {
		if at <= 5 || at >= 60 {
			l.grants = append(l.grants, lost.Add(time.Duration(at)*time.Millisecond))
		}
	}
	got, err := l.awaitGrant(t.Context(), lost)
	if want := 60 * time.Millisecond; err != nil || got != want {
		t.Errorf("the next grant came after %v (%v), want %v", got, err, want)
	}
}

func TestReadLog(t *testing.T) {
	lost := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	var o outage
	for i, log := range []string{
		`{"time":"2026-01-02T03:04:04.999Z","msg":"leadership","leader":"a","leading":true}
{"time":"2026-01-02T03:04:05.003Z","msg":"the leader's process has ended"}
{"time":"2026-01-02T03:04:05.009Z","msg":"leadership","leader":"b","leading":false}
{"time":"2026-01-02T03:04:05.012Z","msg":"leadership","leader":"b","leading":true}
`,
		`goroutine 1
{"time":"2026-01-02T03:04:05.007Z","msg":"leadership","leader":"","leading":false}
{"time":"2026-01-02T03:04:05.008Z","msg":"leadership","leader":"b","leading":false}
{"time":"2026-01-02T03:04:05.800Z","msg":"heartbeat timeout reached, starting election"}
`,
	} {
		file := filepath.Join(t.TempDir(), "log")
		if err := os.WriteFile(file, []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := o.readLog(file, lost); err != nil {
			t.Fatalf("log %d: %v", i, err)
		}
	}
	want := outage{Noticed: 3 * time.Millisecond, Elected: 8 * time.Millisecond, Committed: 12 * time.Millisecond}
	if diff := cmp.Diff(want, o); diff != "" {
		t.Error(diff)
	}
}
