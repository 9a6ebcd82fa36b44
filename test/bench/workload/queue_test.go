package workload

import (
	"context"
	"io"
	"strings"
	"testing"
)

// A replayedQueue delivers a fixed list of elements.
type replayedQueue struct {
	Queue
	elements []string
}

func (q replayedQueue) Work(_ context.Context, job func(string)) error {
	for _, element := range q.elements {
		job(element)
	}
	return nil
}

func TestWorkChecksJobs(t *testing.T) {
	a, b := Element(0, 20), Element(1, 20)
	for name, c := range map[string]struct {
		elements []string
		want     string
	}{
		"complete":  {[]string{b, a}, ""},
		"lost":      {[]string{a}, "job 1 of 2 ran 0 times"},
		"repeated":  {[]string{a, a, b}, "job 0 of 2 ran 2 times"},
		"foreign":   {[]string{a, b, Element(7, 20)}, "never sent"},
		"truncated": {[]string{a, b[:12]}, "never sent"},
	} {
		client := Client{Queue: func(Request) Queue { return replayedQueue{elements: c.elements} }}
		err := Serve(t.Context(), client, strings.NewReader(`{"workload": "work", "count": 2, "size": 20}`), io.Discard)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
