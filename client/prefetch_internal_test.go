package client

import (
	"testing"
	"time"
)

func TestWindowFollowsTheNetwork(t *testing.T) {
	for _, c := range []struct {
		n, size int
		took    time.Duration
		want    int
	}{
		{2, 120_000, 0, 17},
		{2, 120_000, 5 * time.Millisecond, 17},
		{8, 480_000, 200 * time.Millisecond, 9},
		{17, 1_020_000, 8 * time.Second, 2},
		{1, 65_536, time.Minute, 1},
		{1024, 65_536, time.Minute, 2047}, // a slow commit does not shrink a window of small jobs
	} {
		if got := numFitting(c.n, c.size, c.took); got != c.want {
			t.Errorf("after %d jobs of %d bytes in %v, %d fit; want %d", c.n, c.size, c.took, got, c.want)
		}
	}
}
