package kubernetes

import (
	"fmt"
	"regexp"
	"sync/atomic"
	"testing"

	"coordd.dev/internal/testenv"
)

// A podLog keeps what the container of a pod prints, over all its starts.
type podLog struct {
	testenv.Log
	seen atomic.Int64 // the offset at which await starts to search
}

// skip lets await ignore everything that has been printed so far.
func (l *podLog) skip() { l.seen.Store(int64(len(l.String()))) }

// await waits for the next match of a pattern and returns it.
func (l *podLog) await(t *testing.T, pattern string) (match string) {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	testenv.Eventually(t, func() error {
		seen := l.seen.Load()
		text := l.String()[seen:]
		found := wanted.FindStringIndex(text)
		if found == nil {
			return fmt.Errorf("the log does not contain %s:\n%s", pattern, l)
		}
		match = text[found[0]:found[1]]
		l.seen.CompareAndSwap(seen, seen+int64(found[1])) // a concurrent skip takes precedence
		return nil
	})
	return match
}
