package client_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/testenv"
)

// clusterAt starts a scripted node whose cluster uses the given state machine version.
func clusterAt(t *testing.T, version uint64) (*fleet, *fleetNode) {
	f := &fleet{}
	n := f.start(t, one, leads("a"))
	n.version.Store(version)
	return f, n
}

func TestOldClusterIsRefusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, n := clusterAt(t, core.OldestServed-1)
		began := time.Now()
		_, dialErr := f.dial(t, one)
		c := must(f.dial(t, one, client.WithLazyConnect()))(t)
		lock := func() error { return errOf(c.Mutex("m").LockContext(t.Context())) }
		for _, err := range []error{dialErr, lock(), lock(), c.Ping(t.Context())} {
			if !errors.Is(err, errors.ErrUnsupported) || errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "upgrade all nodes") {
				t.Errorf("got %v", err)
			}
		}
		wantAfter(t, began, 0)

		time.Sleep(25 * time.Second)
		wantEqual(t, "sessions left in the cluster", n.opened.Load(), 4)
		n.version.Store(core.OldestServed)
		time.Sleep(10 * time.Second)
		testenv.Must(t, c.Ping(t.Context()))
		testenv.Must(t, c.Session().Context().Err())
	})
}

func TestDialWaitsForTheFirstUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, n := clusterAt(t, core.FirstVersion)
		if _, err := f.dial(t, one); !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "the cluster is new") {
			t.Errorf("got %v", err)
		}
		time.AfterFunc(time.Second, func() { n.version.Store(core.OldestServed) })
		must(f.dial(t, one))(t)
	})
}
