package app

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRunAfterRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, called := time.Now(), make(chan time.Time, 1)
		defer RunAfterRunning(time.Second, func() { called <- time.Now() })()
		if after := (<-called).Sub(start); after != time.Second {
			t.Errorf("f was called after %v, want 1s", after)
		}
		stop := RunAfterRunning(time.Second, func() { t.Error("f was called after stop") })
		time.Sleep(time.Second / 2)
		stop()
		time.Sleep(time.Second)
	})
}
