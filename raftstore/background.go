package raftstore

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// backgroundDelay is how long a background command waits to share an entry with other commands.
const backgroundDelay = 4 * time.Millisecond

// ProposeBackground is like [Log.Propose], but is meant for one step of a long-running task that
// should not delay other commands. The command is added to the next entry that the Log proposes
// anyway. It gets its own entry only if none is proposed within 4 ms.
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
