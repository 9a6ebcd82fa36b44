package hraft

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// newHCLog returns a logger for raft and raft-wal that writes to a slog.Logger.
func newHCLog(logger *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(slogSink{logger})
	return l
}

// A slogSink passes hclog's messages to a slog.Logger, whose handler decides which levels to log.
type slogSink struct{ logger *slog.Logger }

func toSlogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Trace:
		return slog.LevelDebug - 4 // slog has no such level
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
// every leadership transfer, so slogSink downgrades it to info.
const newerTermMessage = "peer has newer term, stopping replication"

// Accept implements hclog.SinkAdapter.
func (s slogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	slogLevel := toSlogLevel(level)
	postponed := slices.Contains(args, any(raft.ErrNothingNewToSnapshot))
	if msg == newerTermMessage || postponed {
		slogLevel = min(slogLevel, slog.LevelInfo)
	}
	if level == hclog.Off || !s.logger.Enabled(context.Background(), slogLevel) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
	}
	s.logger.Log(context.Background(), slogLevel, msg, args...)
}
