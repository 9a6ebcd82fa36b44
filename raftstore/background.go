package raftstore

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// backgroundDelay is how long a command of ProposeBackground waits for an entry of others.
const backgroundDelay = 4 * time.Millisecond

// ProposeBackground is Propose for a step of long work that should not delay other commands. Those would have to
// wait for an entry of the step, so it joins their next one. It gets its own only if none comes within 4 ms.
//
// An entry has at most one such command, beyond Config.MaxEntryBytes. Keep it small and quick to apply.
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
