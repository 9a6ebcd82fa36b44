package logqueue

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"time"
)

// A Writer queues writes to an [io.Writer]. Each call to Write is treated as one line.
type Writer struct {
	queue
	next io.Writer
}

// NewWriter returns a Writer for w. The Writer calls report to log how many lines it has dropped.
func NewWriter(w io.Writer, report func(w io.Writer, dropped int64) error) *Writer {
	return &Writer{queue{reportDropped: func(n int64) error { return report(w, n) }}, w}
}

// WriteLast writes the last line of a program to w. It gives up after a second.
func WriteLast(w io.Writer, line string) {
	q := new(queue)
	q.add(func() error {
		_, err := io.WriteString(w, line)
		return err
	})
	q.Flush()
}

// Write never fails.
func (w *Writer) Write(line []byte) (int, error) {
	line = bytes.Clone(line)
	w.add(func() error {
		_, err := w.next.Write(line)
		return err
	})
	return len(line), nil
}

// A Handler queues records for a [slog.Handler]. Handlers derived from it share its queue.
type Handler struct {
	*queue
	next slog.Handler
}

// NewHandler returns a Handler for h.
func NewHandler(h slog.Handler) Handler {
	return Handler{&queue{reportDropped: func(n int64) error { return ReportDropped(h, n) }}, h}
}

// ReportDropped passes the warning about dropped lines to h.
func ReportDropped(h slog.Handler, lines int64) error {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, "lines of this log were dropped, because its reader did not take them", 0)
	r.AddAttrs(slog.Int64("lines", lines))
	return h.Handle(context.Background(), r)
}

// Unwrap returns the underlying handler.
func (h Handler) Unwrap() slog.Handler { return h.next }

// Enabled implements [slog.Handler].
func (h Handler) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

// Handle implements [slog.Handler]. It never fails.
func (h Handler) Handle(ctx context.Context, r slog.Record) error {
	r = r.Clone()
	h.add(func() error { return h.next.Handle(ctx, r) })
	return nil
}

// WithAttrs implements [slog.Handler].
func (h Handler) WithAttrs(a []slog.Attr) slog.Handler { return Handler{h.queue, h.next.WithAttrs(a)} }

// WithGroup implements [slog.Handler].
func (h Handler) WithGroup(name string) slog.Handler { return Handler{h.queue, h.next.WithGroup(name)} }
