package node

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"
)

// Problems with another node are warnings, and problems of this node are errors.
func TestLimitedHandlerLevels(t *testing.T) { synctest.Test(t, testLimitedHandlerLevels) }

func testLimitedHandlerLevels(t *testing.T) {
	for level, want := range map[slog.Level]string{
		slog.LevelInfo:  "WARN failed to heartbeat to;ERROR failed to commit logs;",
		slog.LevelError: "ERROR failed to commit logs;",
	} {
		var out bytes.Buffer
		short := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.LevelKey || a.Key == slog.MessageKey {
				return a
			}
			return slog.Attr{}
		}
		l := slog.New(newLimitedHandler(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level, ReplaceAttr: short}), nil))
		for range restartTime/time.Second + 1 {
			l.Error("failed to heartbeat to", "peer", "a:1")
			time.Sleep(time.Second)
		}
		l.Error("failed to commit logs", "error", "disk")
		got := strings.NewReplacer("level=", "", "msg=", "", `"`, "", "\n", ";").Replace(out.String())
		if got != want {
			t.Errorf("at level %v: %q, want %q", level, got, want)
		}
	}
}

func TestLimitedHandlerDropsRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		muted := make(chan struct{})
		l := slog.New(newLimitedHandler(slog.NewTextHandler(&out, nil), muted)).With("part", "raft")
		count := func(want int) {
			t.Helper()
			if got := strings.Count(out.String(), "\n"); got != want {
				t.Errorf("%d lines, want %d:\n%s", got, want, &out)
			}
		}
		l.Info("entering follower state")
		l.Warn("heartbeat timeout reached, starting election")
		l.Error("failed to get log", "index", 7, "error", raft.ErrLogNotFound) // a follower gets a snapshot
		count(0)
		for range 50 {
			l.Error("cannot write", "file", "a", "at", time.Now())
			l.Error("cannot write", "file", "b", "at", time.Now())
			time.Sleep(100 * time.Millisecond)
		}
		count(2)
		time.Sleep(repeatWindow)
		l.Error("cannot write", "file", "a")
		count(3)
		if !strings.Contains(out.String(), "part=raft file=a times_held_back=49") {
			t.Errorf("the log does not say how many repetitions were dropped:\n%s", &out)
		}
		close(muted)
		l.Error("something else")
		count(3)
	})
}

// A node that cannot be reached is mentioned only if that lasts longer than its restart, and then as a
// warning.
func TestLimitedHandlerWaitsForRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := slog.New(newLimitedHandler(slog.NewTextHandler(&out, nil), nil))
		outage := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				l.Error("failed to heartbeat to", "peer", "a:1")
			}
		}
		for range 3 { // restarts
			outage(restartTime)
			time.Sleep(restartTime)
		}
		if out.Len() > 0 {
			t.Errorf("the log mentions restarts:\n%s", &out)
		}
		outage(restartTime + 2*repeatWindow)
		if got := out.String(); strings.Count(got, "level=WARN") != 2 || strings.Count(got, "\n") != 2 {
			t.Errorf("after 50 seconds the log is:\n%s", got)
		}
	})
}

func TestTraceLog(t *testing.T) {
	var log bytes.Buffer
	cfg := Config{LogFormat: "json"}
	logger := cfg.Logger(&log).With("node", "n1")
	sc := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
	logger.Info("without")
	logger.InfoContext(trace.ContextWithSpanContext(t.Context(), sc), "with", "k", "v")
	logger.WithGroup("g").InfoContext(context.Background(), "grouped", "k", "v")
	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	if len(lines) != 3 || strings.Contains(lines[0], "trace_id") || strings.Contains(lines[2], "trace_id") ||
		!strings.Contains(lines[1], `"node":"n1","k":"v","trace_id":"01000000000000000000000000000000","span_id":"0200000000000000"`) {
		t.Errorf("log:\n%s", &log)
	}
}

// Both formats have addresses as host:port.
func TestAddressesInTheLog(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		c, _, err := settings(t, []string{"--log-format", format}, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		c.Logger(&log).Info("starts", "admin", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7602})
		if !strings.Contains(log.String(), "127.0.0.1:7602") {
			t.Errorf("%s: %s", format, &log)
		}
	}
}
