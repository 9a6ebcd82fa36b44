package trigger

import "testing"

func TestThresholds(t *testing.T) {
	limits := Thresholds{Entries: 100, Bytes: 128 << 20}
	for _, test := range []struct {
		grown              Growth
		size               int64
		reached, premature bool
	}{
		{Growth{Entries: 99, Bytes: 127 << 20}, 0, false, true},
		{Growth{Entries: 100}, 50 << 20, true, false},
		{Growth{Bytes: 128 << 20}, 50 << 20, true, false},
		{Growth{Entries: 999, Bytes: 639 << 20}, 640 << 20, true, true},
		{Growth{Entries: 1000}, 640 << 20, true, false},
		{Growth{Bytes: 640 << 20}, 640 << 20, true, false},
		{Growth{Entries: 100, ApplyTime: maxReplayTime}, 640 << 20, true, false},
	} {
		reached, premature := limits.Reached(test.grown), limits.Premature(test.grown, test.size)
		if reached != test.reached || premature != test.premature {
			t.Errorf("%+v: got reached %t, premature %t", test, reached, premature)
		}
	}
}
