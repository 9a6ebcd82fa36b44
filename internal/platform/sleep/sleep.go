package sleep

import (
	"context"
	"time"
)

// For waits for d. It returns false if ctx is cancelled first.
func For(ctx context.Context, d time.Duration) bool { return Until(ctx, nil, d) }

// Until waits until it receives from event, but for at most limit. It returns false if ctx is cancelled first.
func Until(ctx context.Context, event <-chan struct{}, limit time.Duration) bool {
	if limit > 0 {
		select {
		case <-time.After(limit):
		case <-event:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
