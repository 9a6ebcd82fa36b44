package admission

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPacingDelaysOnlyTheBusyConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Config{})
		connect := func() context.Context {
			return context.WithValue(t.Context(), connectionKey{}, newConnection(false, 0))
		}
		wantPrompt := func(ctx context.Context) {
			t.Helper()
			began := time.Now()
			if err := c.PaceStream(ctx, nil); err != nil || time.Since(began) > TimeToAdmit(streamBurst+3) {
				t.Errorf("a stream waited for %v: %v", time.Since(began), err)
			}
		}
		busy := connect()
		impatient, giveUp := context.WithCancel(busy)
		var streams sync.WaitGroup
		for range 2 * streamBurst {
			streams.Go(func() { _ = c.PaceStream(impatient, nil) })
		}
		synctest.Wait()
		wantPrompt(connect())
		giveUp()
		wantPrompt(busy)
		streams.Wait()
	})
}
