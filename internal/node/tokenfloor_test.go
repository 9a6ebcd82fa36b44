package node

import (
	"testing"
	"time"
)

func TestAgreedOffset(t *testing.T) {
	const s, year = time.Second, 365 * 24 * time.Hour
	for _, c := range []struct {
		offsets []time.Duration
		voters  int
		want    time.Duration
		agreed  bool
	}{
		{[]time.Duration{0}, 1, 0, true},
		{[]time.Duration{0}, 2, 0, false},
		{[]time.Duration{0, year}, 3, 0, false},
		{[]time.Duration{0, year, s}, 3, s, true},
		{[]time.Duration{0, -year, s - year}, 3, s - year, true}, // the leader's own clock is wrong
		{[]time.Duration{0, -year, year}, 3, 0, false},
		{[]time.Duration{0, s, year, year}, 5, 0, false},
	} {
		if got, agreed := agreedOffset(c.offsets, c.voters); got != c.want || agreed != c.agreed {
			t.Errorf("%v of %d voters: got %v, %v; want %v, %v", c.offsets, c.voters, got, agreed, c.want, c.agreed)
		}
	}
}
