package testenv

import (
	"strings"
	"sync"
	"testing"
	"time"
)

// A Log collects output that a test reads while other goroutines write it. The zero value is an empty log.
type Log struct {
	mu      sync.Mutex
	text    strings.Builder
	written chan struct{} // closed by the next write; nil if nobody has waited since the previous write
}

// Write appends to the log. It never fails.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written != nil {
		close(l.written)
		l.written = nil
	}
	return l.text.Write(p)
}

// String returns everything that has been written so far.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Count returns the number of times that text occurs in the log.
func (l *Log) Count(text string) int { return strings.Count(l.String(), text) }

// Await waits until the log contains text, and fails the test after [Patience]. It does not poll, so in a
// synctest bubble it returns at the instant of the write.
func (l *Log) Await(t testing.TB, text string) {
	t.Helper()
	timeout := time.After(Patience)
	for written := l.nextWrite(); l.Count(text) == 0; written = l.nextWrite() {
		select {
		case <-written:
		case <-timeout:
			t.Fatalf("after %v, the log does not contain %q:\n%s", Patience, text, l)
		}
	}
}

func (l *Log) nextWrite() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written == nil {
		l.written = make(chan struct{})
	}
	return l.written
}
