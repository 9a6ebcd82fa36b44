package raftstore

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// backgroundDelay is how long a background command waits to share an entry with other commands.
const backgroundDelay = 4 * time.Millisecond

// ProposeBackground is like [Log.Propose], but avoids delaying other commands. Use it for the steps of
// a long-running task. The command piggybacks on the next entry that the Log proposes. If no entry is
// proposed within 4 ms, the command gets its own entry.
//
// Each entry carries at most one background command, which does not count against
// Config.MaxEntryBytes. Keep the command small and quick to apply.
func (l *Log) ProposeBackground(ctx context.Context, cmd []byte) (index uint64, result any, err error) {
	if ctx.Err() != nil {
		return 0, nil, fmt.Errorf("propose: %w", context.Cause(ctx))
	}
	p := newPendingPropose()
	l.Submit(cmd, 0, background, p.done, trace.SpanContextFromContext(ctx))
	for overdue := time.Tick(backgroundDelay); ; {
		select {
		case <-p.ready:
			return p.index, p.result, p.err
		case <-ctx.Done():
			return 0, nil, fmt.Errorf("propose: %w: %w", ErrUnknown, context.Cause(ctx))
		case <-overdue:
			if l.backgroundWaits() {
				l.Tick()
			}
		}
	}
}

func (l *Log) backgroundWaits() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.background.len() > 0
}
