package stream

import (
	"context"
	"sync/atomic"
)

// A byteWindow tracks how many bytes from a stream have been proposed but not yet applied. Only the
// reader goroutine increases the count or waits for it to drop (see await). The log decreases the
// count as commands complete (see release).
type byteWindow struct {
	used  atomic.Int64
	freed chan struct{} // signaled by release
}

func (w *byteWindow) release(n int) {
	w.used.Add(-int64(n))
	select {
	case w.freed <- struct{}{}:
	default:
	}
}

// await blocks until at most n bytes are in use. It returns false if ctx is cancelled or the stream
// ends first.
func (w *byteWindow) await(ctx context.Context, over <-chan struct{}, n int64) bool {
	for w.used.Load() > n {
		select {
		case <-w.freed:
		case <-over:
			return false
		case <-ctx.Done():
			return false
		}
	}
	select {
	case <-over:
		return false
	default:
		return true
	}
}
