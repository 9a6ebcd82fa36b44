package node

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"

	"coordd.dev/internal/logqueue"
)

// Logger returns a logger with the configured level and format. After [Config.Load], its level follows
// the settings whenever the node reads them again.
func (c *Config) Logger(w io.Writer) *slog.Logger {
	var level slog.Leveler = c.LogLevel
	if c.source != nil {
		level = c.source.level
	}
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: formatAddress}
	if c.LogFormat == "json" {
		return slog.New(traceHandler{slog.NewJSONHandler(w, options)})
	}
	return slog.New(traceHandler{slog.NewTextHandler(w, options)})
}

// LogQueue returns a writer for [Config.Logger] that does not wait if w stalls.
func (c *Config) LogQueue(w io.Writer) *logqueue.Writer {
	return logqueue.NewWriter(w, func(w io.Writer, n int64) error { return logqueue.ReportDropped(c.Logger(w).Handler(), n) })
}

// formatAddress writes an address as host:port in every format. JSON would otherwise have its
// parts.
func formatAddress(_ []string, a slog.Attr) slog.Attr {
	if address, ok := a.Value.Any().(net.Addr); ok {
		a.Value = slog.StringValue(address.String())
	}
	return a
}

// A traceHandler adds trace_id and span_id to messages that are logged with the context of a span.
type traceHandler struct{ slog.Handler }

// Handle implements slog.Handler.
func (h traceHandler) Handle(ctx context.Context, r slog.Record) error {
	if sc := trace.SpanContextFromContext(ctx); sc.IsValid() {
		r = r.Clone()
		r.AddAttrs(
			slog.String("trace_id", sc.TraceID().String()),
			slog.String("span_id", sc.SpanID().String()),
		)
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h traceHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return traceHandler{h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h traceHandler) WithGroup(name string) slog.Handler {
	return traceHandler{h.Handler.WithGroup(name)}
}

const (
	// repeatWindow is how long a limitedHandler drops repetitions of a message.
	repeatWindow = 10 * time.Second

	// restartTime is how long another node may be unreachable before that is logged.
	restartTime = 30 * time.Second

	// maxRecentLines bounds the memory of a limitedHandler. When it has so many messages, it
	// forgets them all.
	maxRecentLines = 256
)

// A limitedHandler reduces what a library logs. It is for raft, which repeats several times a
// second that another node is down, and for OpenTelemetry.
//
//   - Information becomes debug output, and so does what raft warns of in normal operation.
//   - An error about the connection to another node becomes a warning, because alerts on errors should
//     be about this node. It is logged only once it has lasted for restartTime: the other node may just
//     be restarting.
//   - Warnings and errors are logged once in repeatWindow.
//   - Nothing is logged once muted is closed: while a node stops, every connection breaks.
type limitedHandler struct {
	next   slog.Handler
	muted  <-chan struct{}
	recent *recentLines
}

// newLimitedHandler returns a limitedHandler. muted may be nil.
func newLimitedHandler(next slog.Handler, muted <-chan struct{}) slog.Handler {
	return &limitedHandler{next: next, muted: muted, recent: &recentLines{lines: make(map[string]recentLine)}}
}

// Enabled implements slog.Handler.
func (h *limitedHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, loweredLevel(level))
}

func loweredLevel(level slog.Level) slog.Level {
	if level == slog.LevelInfo {
		return slog.LevelDebug
	}
	return level
}

// Handle implements slog.Handler.
func (h *limitedHandler) Handle(ctx context.Context, r slog.Record) error {
	select {
	case <-h.muted:
		return nil
	default:
	}
	r.Level = loweredLevel(r.Level)
	delay := time.Duration(0)
	switch {
	case isRoutine(&r):
		r.Level = slog.LevelDebug
	case r.Level >= slog.LevelWarn && aboutPeer(r):
		r.Level, delay = slog.LevelWarn, restartTime
	}
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	if r.Level >= slog.LevelWarn {
		dropped, ok := h.recent.allow(lineKey(r), r.Time, delay)
		if !ok {
			return nil
		}
		if dropped > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("times_held_back", dropped))
		}
	}
	return h.next.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *limitedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &limitedHandler{next: h.next.WithAttrs(attrs), muted: h.muted, recent: h.recent}
}

// WithGroup implements slog.Handler.
func (h *limitedHandler) WithGroup(name string) slog.Handler {
	return &limitedHandler{next: h.next.WithGroup(name), muted: h.muted, recent: h.recent}
}

// isRoutine reports whether raft logs a message in normal operation: when a node starts or ends, when
// a follower lacks entries, and while a snapshot is written.
func isRoutine(r *slog.Record) bool {
	if r.Message == "failed to get log" { // the leader sends a snapshot instead of an entry that it has deleted
		missing := false
		r.Attrs(func(a slog.Attr) bool {
			missing = missing || a.Value.String() == raft.ErrLogNotFound.Error()
			return !missing
		})
		return missing
	}
	if r.Level != slog.LevelWarn {
		return false
	}
	for _, prefix := range []string{
		"heartbeat timeout reached", "Election timeout reached", "new leader elected", "no known peers", "not part of stable configuration",
		"rejecting vote request", "rejecting pre-vote request",
		"failed to get previous log", "previous log term mis-match", "clearing log suffix", "found temporary snapshot",
	} {
		if strings.HasPrefix(r.Message, prefix) {
			return true
		}
	}
	return false
}

// aboutPeer reports whether a message of raft is about the connection to another node. raft then
// has the node as the first attribute, except in a few messages.
func aboutPeer(r slog.Record) bool {
	about := slices.Contains([]string{
		"failed to decode incoming command", "failed to flush response", "failed to copy snapshot", "failed to receive whole snapshot",
	}, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		about = about || a.Key == "peer" || a.Key == "target" || a.Key == "server-id"
		return false
	})
	return about
}

// lineKey returns what two repetitions of a message have in common: the text and the first
// attribute.
func lineKey(r slog.Record) string {
	key := r.Message
	r.Attrs(func(a slog.Attr) bool {
		key += " " + a.Value.String()
		return false
	})
	return key
}

// A recentLines has the messages that a handler, and all handlers derived from it, have logged
// lately.
type recentLines struct {
	mu    sync.Mutex
	lines map[string]recentLine
}

type recentLine struct {
	began   time.Time // when the first of a series of repetitions came
	last    time.Time // when the last one came
	logged  time.Time // when one was last logged
	dropped int       // since then
}

// allow reports whether to log a message now, and if so, how many repetitions of it were dropped
// since the last time. It returns false until the message has been repeated for the given delay.
func (l *recentLines) allow(key string, now time.Time, delay time.Duration) (dropped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line, known := l.lines[key]
	if !known && len(l.lines) >= maxRecentLines {
		clear(l.lines)
	}
	if now.Sub(line.last) >= max(repeatWindow, delay) {
		line.began = now
	}
	line.last = now
	if now.Sub(line.began) < delay || now.Sub(line.logged) < repeatWindow {
		line.dropped++
		l.lines[key] = line
		return 0, false
	}
	dropped = line.dropped
	line.logged, line.dropped = now, 0
	l.lines[key] = line
	return dropped, true
}
