package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/replica"
)

// runAndClose returns a function that makes the calls in a session, and closes it.
func runAndClose(calls ...string) func(*testing.T) *node {
	return func(t *testing.T) *node {
		t.Helper()
		n := startLeader(t)
		s := newScript(t, n.conn)
		for _, call := range calls {
			s.do(call)
		}
		if _, err := n.sessions.CloseSession(t.Context(), &coordv1.CloseSessionRequest{Lease: s.lease}); err != nil {
			t.Fatal(err)
		}
		return n
	}
}

// wantNoEntries checks that the node writes nothing for an hour.
func (n *node) wantNoEntries() {
	n.t.Helper()
	before := n.engine.numEntries()
	time.Sleep(time.Hour)
	if got := n.engine.numEntries() - before; got != 0 {
		n.t.Errorf("the leader has written %d entries in an hour, although nothing waits for the clock", got)
	}
}

// In each case, something takes ten minutes while no client calls. A new term in the middle of them loses
// only seconds, and the leader stops writing once they are over.
func TestQuietClusterKeepsItsTime(t *testing.T) {
	const takes = 10 * time.Minute
	runEach(t, map[string]func(*testing.T) *node{
		"delayed element": runAndClose(`Send name:"c" capacity:1 delay{seconds:600}`),
		"minimum hold":    runAndClose(`Lock names:"x" min_hold{seconds:600}`),
		"result of a once": runAndClose(`Begin request_id:"run" name:"o"`,
			`Complete run:"run" keep{seconds:600}`),
		"limiter": runAndClose(`TakeTokens name:"l" count:600 bucket{rate:1 burst:600}`),
		"limiter that stays": runAndClose(`SetLimiter name:"l" rate:1 burst:600`,
			`TakeTokens name:"l" count:600`),
		"lease": func(t *testing.T) *node {
			n := startLeader(t)
			newUnaryClientWithTTL(t, n.conn, takes)
			return n
		},
		"Redis key": func(t *testing.T) *node {
			n := startLeader(t)
			connectRedis(t, n.server).want(true, takeOp("k", "v", takes))
			return n
		},
		"wait after a restore": func(t *testing.T) *node {
			old, n := startLeader(t), startNewCluster(t)
			newUnaryClientWithTTL(t, old.conn, takes)
			time.Sleep(time.Minute) // the new cluster has found that it needs no entries
			if _, err := restoreBackup(t.Context(), n.conn, saveBackup(t, old.conn)); err != nil {
				t.Fatal(err)
			}
			return n
		},
	}, func(t *testing.T, start func(*testing.T) *node) {
		const quiet = takes/2 - time.Millisecond
		n := start(t)
		synctest.Wait()
		clock, entries := n.replica.State().Clock, n.engine.numEntries()
		time.Sleep(quiet)
		if got, most := n.engine.numEntries()-entries, int(quiet/replica.MaxTickInterval)+10; got > most {
			t.Errorf("the leader has written %d entries in %v, want at most %d", got, quiet, most)
		}
		n.engine.lead()
		synctest.Wait()
		if lost := quiet - time.Duration(n.replica.State().Clock-clock); lost > 4*time.Second {
			t.Errorf("the cluster clock has lost %v with the new term", lost)
		}
		time.Sleep(takes)
		n.wantNoEntries()
	})
}

// What stays without a deadline needs no entries.
func TestClusterWithoutDeadlinesWritesNothing(t *testing.T) {
	runEach(t, map[string]func(*testing.T) *node{
		"element":                 runAndClose(`Send name:"c" capacity:1`),
		"result of a once":        runAndClose(`Begin request_id:"run" name:"o"`, `Complete run:"run"`),
		"full limiter":            runAndClose(`SetLimiter name:"l" rate:1 burst:5`),
		"limiter without a limit": runAndClose(`SetLimiter name:"l" rate:inf burst:5`, `TakeTokens name:"l" count:9`),
		"limiter with the rate 0": runAndClose(`SetLimiter name:"l" rate:0 burst:5`, `TakeTokens name:"l" count:5`),
	}, func(t *testing.T, start func(*testing.T) *node) {
		n := start(t)
		time.Sleep(2 * time.Minute) // until the closed session is forgotten
		n.wantNoEntries()
	})
}

// The cluster clock lags while an entry is slow, and catches up with the next one. The leader's timer must follow.
func TestLeasesEndOnTimeAfterASlowEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		n.engine.setDelay(1500 * time.Millisecond)
		newUnaryClientWithTTL(t, n.conn, 2*time.Second)
		synctest.Wait()
		n.engine.setDelay(0)
		newUnaryClientWithTTL(t, n.conn, time.Second)
		time.Sleep(time.Second)
		synctest.Wait()
		if left := n.replica.State().Counts.Sessions; left != 0 {
			t.Errorf("%d sessions have outlived their leases", left)
		}
	})
}
