package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// The clock counts each jump of the wall clock ahead of the monotonic clock, and never takes it
// back.
func TestClockCountsJumps(t *testing.T) {
	var s skew
	for _, step := range []struct {
		ahead, counted time.Duration // the lead of the wall clock, and the sum of the jumps that were counted
	}{
		{0, 0},
		{100 * time.Nanosecond, 100 * time.Nanosecond}, // jitter between two readings
		{-400 * time.Nanosecond, 100 * time.Nanosecond},
		{100 * time.Nanosecond, 100 * time.Nanosecond}, // jitter does not add up
		{time.Hour, time.Hour},                         // the machine was suspended, or the clock was set
		{time.Hour - time.Microsecond, time.Hour},
		{0, time.Hour},                          // the clock was set back: the sum stays
		{time.Minute, time.Hour + time.Minute},  // the next jump counts again
		{-time.Minute, time.Hour + time.Minute}, // the wall clock is behind
		{time.Second, time.Hour + 2*time.Minute + time.Second},
	} {
		if s.differs(step.ahead) {
			s = s.after(step.ahead)
		}
		if s.counted != step.counted {
			t.Fatalf("%v ahead: counted %v, want %v", step.ahead, s.counted, step.counted)
		}
	}
}

func TestClockNeverRunsBackwards(t *testing.T) {
	c := newClock()
	last := c.now()
	for range 100_000 {
		now := c.now()
		if now < last {
			t.Fatalf("the clock went back from %[2]v to %[1]v", now, last)
		}
		last = now
	}
	if s := c.skew.Load(); s.counted > skewSlack {
		t.Errorf("jitter added up to %v", s.counted)
	}
}

// runTimer never misses the end of the pause after a loss. NextDue may change at the moment at
// which the timer fires: runTimer then stops the timer, but still has to wake runStreams.
func TestTheEndOfARestIsNeverMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &session{
			clock:      newClock(),
			mayBeDue:   make(chan struct{}, 1),
			mayConnect: make(chan struct{}, 1),
			protocol:   clientsession.New(clientsession.Config{TTL: core.MinTTL}), // has nothing to do
			lease:      newLease(0, 0),
		}
		ctx, stop := context.WithCancel(t.Context())
		k.wg.Go(func() { k.runTimer(ctx) })
		synctest.Wait()
		<-k.mayConnect // the timer fires once at the start
		notify(k.mayBeDue)
		synctest.Wait()
		select {
		case <-k.mayConnect:
		default:
			t.Error("nothing is due any more, but runStreams was not woken")
		}
		stop()
		k.wg.Wait()
	})
}
