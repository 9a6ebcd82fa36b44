package etcd

import (
	"context"
	"log/slog"
	"runtime"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// newZapLogger returns a zap.Logger for etcd that writes to a slog.Logger. After a fatal or panic message, it
// calls fatal and terminates the goroutine instead of the process (invariant 3).
func newZapLogger(to *slog.Logger, fatal func(message string)) *zap.Logger {
	hook := fatalHook(fatal)
	return zap.New(slogCore{to}, zap.WithFatalHook(hook), zap.WithPanicHook(hook))
}

// A fatalHook is called after a fatal message has been logged.
type fatalHook func(message string)

// OnWrite implements zapcore.CheckWriteHook.
func (h fatalHook) OnWrite(entry *zapcore.CheckedEntry, fields []zapcore.Field) {
	message := entry.Message
	for _, a := range attrs(fields) {
		if a.Key == "error" {
			message += ": " + a.Value.String()
		}
	}
	h(message)
	runtime.Goexit()
}

// A slogCore is a zapcore.Core that writes to a slog.Logger.
type slogCore struct{ to *slog.Logger }

var _ zapcore.Core = slogCore{}

// noStorageVersion is a message that etcd logs as an error although nothing is wrong. A new member has no
// storage version until it has written something, and etcd retries.
const noStorageVersion = "failed to update storage version"

// slogLevel converts a zap level to a slog level. It lowers etcd's warnings to info, because most of them
// describe transient states while members start or stop. The engine logs persistent problems itself.
func slogLevel(l zapcore.Level) slog.Level {
	switch {
	case l < zapcore.InfoLevel:
		return slog.LevelDebug
	case l < zapcore.ErrorLevel:
		return slog.LevelInfo
	}
	return slog.LevelError
}

// attrs converts zap fields to slog attributes. It omits the extra field that zap adds for some errors.
func attrs(fields []zapcore.Field) []slog.Attr {
	all := make([]slog.Attr, 0, len(fields))
	for _, f := range fields {
		if f.Type == zapcore.ErrorType {
			if err, ok := f.Interface.(error); ok {
				all = append(all, slog.String(f.Key, err.Error()))
			}
			continue
		}
		values := zapcore.NewMapObjectEncoder()
		f.AddTo(values)
		if v, ok := values.Fields[f.Key]; ok {
			all = append(all, slog.Any(f.Key, v))
		}
	}
	return all
}

// Enabled implements zapcore.Core.
func (c slogCore) Enabled(l zapcore.Level) bool {
	return c.to.Enabled(context.Background(), slogLevel(l))
}

// With implements zapcore.Core.
func (c slogCore) With(fields []zapcore.Field) zapcore.Core {
	return slogCore{slog.New(c.to.Handler().WithAttrs(attrs(fields)))}
}

// Check implements zapcore.Core.
func (c slogCore) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(e.Level) {
		return ce
	}
	return ce.AddCore(e, c)
}

// Write implements zapcore.Core.
func (c slogCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	if e.Message == noStorageVersion {
		e.Level = zapcore.DebugLevel
	}
	c.to.LogAttrs(context.Background(), slogLevel(e.Level), e.Message, attrs(fields)...)
	return nil
}

// Sync implements zapcore.Core.
func (slogCore) Sync() error { return nil }
