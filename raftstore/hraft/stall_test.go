package hraft

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestStallLimitOnSlowDisks(t *testing.T) {
	for name, test := range map[string]struct {
		writes []int // in milliseconds
		want   error
	}{
		"several slow syncs":        {[]int{500, 500, 3000}, nil},
		"stall after a slow write":  {[]int{1, 1, 1900, 2100}, errStalled},
		"stall on a slow disk":      {[]int{1900, 1900, 6100}, errStalled},
		"stall on a recovered disk": {[]int{500, 500, 1, 1, 2100}, errStalled},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := storeWriter{newFailure(), 2 * time.Second, new(writeTimes), nil}
			var err error
			for _, ms := range test.writes {
				err = w.write("write", func() error {
					time.Sleep(time.Duration(ms) * time.Millisecond)
					return nil
				})
			}
			if !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		})
	}
}
