package hraft

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// levelTrace corresponds to hclog's Trace level, which slog lacks.
const levelTrace = slog.LevelDebug - 4

// An hcLog is an hclog.Logger that writes to a slog.Logger. It supports only the hclog features that raft and
// raft-wal use: levels, key-value pairs and names.
type hcLog struct {
	logger *slog.Logger
	name   string
	args   []any // the arguments of With
}

var _ hclog.Logger = (*hcLog)(nil)

func newHCLog(logger *slog.Logger) *hcLog { return &hcLog{logger: logger} }

func toSlogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Trace:
		return levelTrace
	case hclog.Debug:
		return slog.LevelDebug
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Error:
		return slog.LevelError
	case hclog.NoLevel, hclog.Info, hclog.Off:
	}
	return slog.LevelInfo
}

// newerTermMessage is the error that a leader logs when it learns of a newer term. This happens in
// every leadership transfer, so hcLog downgrades it to info.
const newerTermMessage = "peer has newer term, stopping replication"

// Log is part of hclog.Logger.
func (h *hcLog) Log(level hclog.Level, msg string, args ...any) {
	slogLevel := toSlogLevel(level)
	postponed := slices.Contains(args, any(raft.ErrNothingNewToSnapshot))
	if msg == newerTermMessage || postponed {
		slogLevel = min(slogLevel, slog.LevelInfo)
	}
	if level == hclog.Off || !h.logger.Enabled(context.Background(), slogLevel) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	h.logger.Log(context.Background(), slogLevel, msg, args...)
}

// The following methods implement the rest of hclog.Logger.

func (h *hcLog) Trace(msg string, args ...any) { h.Log(hclog.Trace, msg, args...) }
func (h *hcLog) Debug(msg string, args ...any) { h.Log(hclog.Debug, msg, args...) }
func (h *hcLog) Info(msg string, args ...any)  { h.Log(hclog.Info, msg, args...) }
func (h *hcLog) Warn(msg string, args ...any)  { h.Log(hclog.Warn, msg, args...) }
func (h *hcLog) Error(msg string, args ...any) { h.Log(hclog.Error, msg, args...) }

func (h *hcLog) enabled(l hclog.Level) bool {
	return h.logger.Enabled(context.Background(), toSlogLevel(l))
}

func (h *hcLog) IsTrace() bool { return h.enabled(hclog.Trace) }
func (h *hcLog) IsDebug() bool { return h.enabled(hclog.Debug) }
func (h *hcLog) IsInfo() bool  { return h.enabled(hclog.Info) }
func (h *hcLog) IsWarn() bool  { return h.enabled(hclog.Warn) }
func (h *hcLog) IsError() bool { return h.enabled(hclog.Error) }

func (h *hcLog) ImpliedArgs() []any { return h.args }
func (h *hcLog) Name() string       { return h.name }

func (h *hcLog) With(args ...any) hclog.Logger {
	all := append(append([]any(nil), h.args...), args...)
	return &hcLog{logger: h.logger.With(args...), name: h.name, args: all}
}

func (h *hcLog) Named(name string) hclog.Logger {
	if h.name != "" {
		name = h.name + "." + name
	}
	return h.ResetNamed(name)
}

func (h *hcLog) ResetNamed(name string) hclog.Logger {
	return &hcLog{logger: h.logger, name: name, args: h.args}
}

// SetLevel does nothing, because the slog.Handler controls the level.
func (h *hcLog) SetLevel(hclog.Level) {}

func (h *hcLog) GetLevel() hclog.Level {
	for _, l := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn} {
		if h.enabled(l) {
			return l
		}
	}
	return hclog.Error
}

func (h *hcLog) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(h.logger.Handler(), slog.LevelInfo)
}

func (h *hcLog) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return h.StandardLogger(o).Writer()
}
