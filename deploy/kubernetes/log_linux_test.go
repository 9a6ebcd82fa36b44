package kubernetes

import (
	"bytes"
	"regexp"
	"sync"
	"testing"
	"time"
)

// A podLog keeps what the container of a pod prints, over all its starts.
type podLog struct {
	mu      sync.Mutex
	text    []byte
	seen    int           // how much of it await has returned
	written chan struct{} // closed and replaced at each Write
}

func newPodLog() *podLog { return &podLog{written: make(chan struct{})} }

// Write implements io.Writer.
func (l *podLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, b...)
	close(l.written)
	l.written = make(chan struct{})
	return len(b), nil
}

// String returns the whole log.
func (l *podLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(bytes.Clone(l.text))
}

// skip lets await ignore everything that has been printed so far.
func (l *podLog) skip() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = len(l.text)
}

// await waits until something in the log matches, after what the last await has found.
func (l *podLog) await(t *testing.T, pattern string) string {
	t.Helper()
	wanted, timeout := regexp.MustCompile(pattern), time.After(time.Minute)
	for {
		l.mu.Lock()
		found, written := wanted.FindIndex(l.text[l.seen:]), l.written
		if found != nil {
			match := string(l.text[l.seen+found[0] : l.seen+found[1]])
			l.seen += found[1]
			l.mu.Unlock()
			return match
		}
		l.mu.Unlock()
		select {
		case <-written:
		case <-timeout:
			t.Fatalf("the log does not contain %s after a minute:\n%s", pattern, l)
		}
	}
}
