package onetcd_test

import (
	"context"
	"errors"
	"testing"

	"go.uber.org/goleak"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/coordtest/onetcd"
	"coordd.dev/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func lock(t *testing.T, c *client.Client, name string) *client.Hold {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	h, err := c.Mutex(name).LockContext(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// All nodes are killed and restarted, and the lock is still held. Then the leader is isolated, and
// another node takes over.
func TestClusterOnEtcdSurvivesFaults(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.NewCluster(t, 3, onetcd.New(t))
	c := cluster.Dial(client.WithTTL(testenv.Patience))
	h := lock(t, c, "m")
	for i := range 3 {
		cluster.Node(i).Kill()
	}
	for i := range 3 {
		cluster.Node(i).Restart()
	}
	other := cluster.Dial(client.WithTTL(testenv.Patience))
	if _, err := other.Mutex("m").TryLockContext(t.Context()); !errors.Is(err, client.ErrBusy) {
		t.Errorf("TryLockContext returned %v, want ErrBusy", err)
	}
	old := cluster.Leader()
	old.Isolate()
	if err := h.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	if next := lock(t, other, "m"); next.Token() <= h.Token() {
		t.Errorf("the token %d of the next hold is not greater than %d", next.Token(), h.Token())
	}
	if cluster.Leader() == old {
		t.Error("the leader is an isolated node")
	}
}
