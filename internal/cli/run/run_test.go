package run

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

func TestChildEnv(t *testing.T) {
	outer := []string{
		"PATH=/bin", "COORD_FENCING_TOKEN=1", "COORD_LOCK_NAME=outer", "COORD_LOCK_KIND=lock",
		"COORD_SESSION_ID=000000000000000a", "COORD_LINEAGE=lock:x:outer", "COORD_ENDPOINTS=h:1",
	}
	ancestors := lineage{{kind: client.KindLock, name: "outer"}}

	exclusive := childEnv(outer, ancestor{kind: client.KindLock, name: "a b"}, 7, "000000000000000b", ancestors)
	if d := cmp.Diff([]string{
		"PATH=/bin", "COORD_ENDPOINTS=h:1", "COORD_FENCING_TOKEN=7", "COORD_LOCK_NAME=a b", "COORD_LOCK_KIND=lock",
		"COORD_SESSION_ID=000000000000000b", "COORD_LINEAGE=lock:x:outer lock:x:a%20b",
	}, exclusive); d != "" {
		t.Error(d)
	}

	// Permits have no token, and the command must not take an outer one for theirs.
	shared := childEnv(outer, ancestor{kind: client.KindSemaphore, name: "pool", share: share{count: 2, limit: 4}}, 0, "000000000000000b", ancestors)
	if d := cmp.Diff([]string{
		"PATH=/bin", "COORD_ENDPOINTS=h:1", "COORD_LOCK_NAME=pool", "COORD_LOCK_KIND=semaphore",
		"COORD_SESSION_ID=000000000000000b", "COORD_LINEAGE=lock:x:outer semaphore:2:pool",
	}, shared); d != "" {
		t.Error(d)
	}
}

// A holdLostOnUnlock is a hold that is lost while it is released.
type holdLostOnUnlock struct{ Hold }

func (holdLostOnUnlock) Err() error { return nil }

func (holdLostOnUnlock) Unlock(context.Context) error {
	return &client.LostError{Reason: client.ReasonRevoked}
}

// If the hold is lost during the release, it is free, and coordctl needs no confirmation.
func TestNoWarningIfLostDuringRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr bytes.Buffer
		r := newTestRunner(Options{}, Claim{})
		r.Stderr = &stderr
		r.release(t.Context(), coordtest.New(t).Dial(client.WithTTL(time.Hour)), holdLostOnUnlock{})
		if stderr.Len() > 0 {
			t.Error(&stderr)
		}
	})
}

// If the session of waitgroup run is lost during Done, the cluster has already taken off its 1.
// coordctl must not take off a second one, which another process has added.
func TestDoneAfterLostSessionKeepsOtherWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 2 * time.Second
		cluster := coordtest.New(t)
		c, other := cluster.Dial(client.WithTTL(ttl)), cluster.Dial()
		h, err := JoinGroup("round")(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		cluster.Pause(c)
		done := make(chan error)
		go func() { done <- h.(taskHold).complete(t.Context()) }()
		time.Sleep(2 * ttl) // the group is cut short
		other.WaitGroup("round").Add(1)
		cluster.Resume(c)
		if err := <-done; !errors.Is(err, client.ErrLost) {
			t.Error(err)
		}
		time.Sleep(time.Minute) // by now the client has a new session
		d, err := other.Describe(t.Context(), client.KindWaitGroup, "round")
		if err != nil {
			t.Fatal(err)
		}
		if d.Held != 1 {
			t.Errorf("the count is %d, want 1", d.Held)
		}
	})
}
