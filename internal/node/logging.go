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

	"coordd.dev/internal/platform/logqueue"
)

// Logger returns a logger with the configured level and format. If c was loaded with [Config.Load], the level
// is updated whenever the node reloads its settings.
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

// LogQueue returns a writer for [Config.Logger] that does not block if w stalls.
func (c *Config) LogQueue(w io.Writer) *logqueue.Writer {
	return logqueue.NewWriter(w, func(w io.Writer, n int64) error { return logqueue.ReportDropped(c.Logger(w).Handler(), n) })
}

// formatAddress formats a net.Addr as host:port. The JSON handler would otherwise encode its fields separately.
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
	// repeatWindow is how long a limitedHandler suppresses duplicates of a message.
	repeatWindow = 10 * time.Second

	// restartTime is how long another node must be unreachable before its connection errors are logged.
	restartTime = 30 * time.Second

	// maxRecentLines limits the memory of a limitedHandler. When the handler has tracked this many messages, it
	// forgets them all.
	maxRecentLines = 256
)

// A limitedHandler reduces the log output of a library. It is used for OpenTelemetry and for raft, which logs
// several times a second while another node is down.
//
//   - Info messages, and the warnings that raft logs during normal operation, are lowered to the debug level.
//   - Errors about the connection to another node are lowered to warnings, because alerts on errors should
//     concern this node. They are logged only after they have persisted for restartTime, because the other node
//     may just be restarting.
//   - Each warning or error is logged at most once per repeatWindow.
//   - Nothing is logged after muted is closed, because every connection breaks during shutdown.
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

// isRoutine reports whether r is a message that raft logs during normal operation: when a node starts or stops,
// when a follower is missing entries, or while a snapshot is being written.
func isRoutine(r *slog.Record) bool {
	if r.Message == "failed to get log" { // the entry has been deleted, so the leader sends a snapshot instead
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

// aboutPeer reports whether a raft message is about the connection to another node. With a few exceptions, such
// messages name that node in their first attribute.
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

// lineKey returns the key that identifies duplicates of a message: its text and its first attribute.
func lineKey(r slog.Record) string {
	key := r.Message
	r.Attrs(func(a slog.Attr) bool {
		key += " " + a.Value.String()
		return false
	})
	return key
}

// A recentLines tracks recently logged messages. It is shared by a handler and all handlers derived from it.
type recentLines struct {
	mu    sync.Mutex
	lines map[string]recentLine
}

type recentLine struct {
	began   time.Time // first occurrence in the current series
	last    time.Time // most recent occurrence
	logged  time.Time // when the message was last logged
	dropped int       // occurrences dropped since the message was last logged
}

// allow reports whether to log a message now. If so, it also returns how many duplicates were dropped since the message
// was last logged. It returns false until the message has been recurring for the given delay.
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
