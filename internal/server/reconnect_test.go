package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/testenv"
)

const smallFleet = 256 // see retry.Spread

// startFollower returns a ready follower of a cluster with the given number of sessions. No client is connected to it.
func startFollower(t *testing.T, sessions uint64) *node {
	t.Helper()
	n := startLeader(t)
	for i := range sessions {
		n.newStreamClient(i + 1)
	}
	n.engine.follow("n2")
	synctest.Wait()
	return n
}

func wantSettled(t *testing.T, n *node, when string, want bool) {
	t.Helper()
	synctest.Wait()
	testenv.Must(t, n.server.Ready())
	if err := n.server.Settled(); (err == nil) != want {
		t.Fatalf("%s: Settled returned %v", when, err)
	}
}

func TestFollowerSettlesWhenTheFleetHasReconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFollower(t, smallFleet+3)
		for range 3 {
			wantSettled(t, n, "while too many clients are missing", false)
			go func() { _, _ = awaitNextLeader(t.Context(), n) }()
		}
		wantSettled(t, n, "when few clients are missing", true)
		n.engine.follow("n3") // ends the calls
		time.Sleep(time.Millisecond)
		wantSettled(t, n, "after a leader change", true)
	})
}

func TestFollowerSettlesIfTheFleetStaysAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sessions = smallFleet + 100
		n := startFollower(t, sessions)
		wantSettled(t, n, "at first", false)
		time.Sleep(2*retry.Spread(sessions) - time.Millisecond)
		wantSettled(t, n, "before the limit", false)
		time.Sleep(time.Millisecond)
		wantSettled(t, n, "at the limit", true)
	})
}

func TestFollowerOfASmallFleetSettlesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantSettled(t, startFollower(t, smallFleet), "at first", true)
	})
}

func TestLeaderSettlesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startFollower(t, smallFleet+100)
		wantSettled(t, n, "as a follower", false)
		n.engine.lead()
		wantSettled(t, n, "as the leader", true)
	})
}

func TestUnreadyNodeHasNotSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		wantSettled(t, n, "as the leader", true)
		n.engine.follow("")
		synctest.Wait()
		if n.server.Settled() == nil {
			t.Error("Settled succeeds without a leader")
		}
	})
}
