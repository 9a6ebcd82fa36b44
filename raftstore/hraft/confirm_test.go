package hraft_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A delayingTransport calls a function between the answer to an AppendEntries and its return.
type delayingTransport struct {
	*raft.NetworkTransport
	delay *atomic.Pointer[func(from, to raft.ServerID)]
}

func (d delayingTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	err := d.NetworkTransport.AppendEntries(id, to, a, r)
	if delay := d.delay.Load(); delay != nil {
		(*delay)(raft.ServerID(a.ID), id)
	}
	return err
}

// A confirmCluster has a leader that does not step down for lack of answers, like one that is suspended.
type confirmCluster struct {
	*memCluster
	leader int
	term   uint64
	delay  atomic.Pointer[func(from, to raft.ServerID)]
}

func startConfirmCluster(t *testing.T, nodes int) *confirmCluster {
	c := &confirmCluster{memCluster: newMemCluster(t, nodes).(*memCluster)}
	c.tune = func(i int, cfg *hraft.Config) {
		cfg.Transport = delayingTransport{hraft.NewTransport(cfg.Stream), &c.delay}
		cfg.Stream = nil
		if i == c.leader {
			cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaseTimeout = time.Minute, time.Minute, time.Minute
		}
	}
	for i := range nodes {
		e, err := c.Start(i, noopMachine{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	if err := c.engines[awaitLeader(c.engines)].Transfer(t.Context(), host(c.leader)); err != nil {
		t.Fatal(err)
	}
	c.term = commitOn(t, c.engines[c.leader:c.leader+1])
	return c
}

// commitOn waits until one of the engines leads, commits an entry on it, and returns the term.
func commitOn(t *testing.T, engines []*hraft.Engine) uint64 {
	t.Helper()
	leader := engines[awaitLeader(engines)]
	state, _ := leader.State()
	if _, _, err := leader.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term})); err != nil {
		t.Fatal(err)
	}
	return state.Term
}

// confirm calls Confirm on the leader, and gives it a second.
func (c *confirmCluster) confirm() error {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	return c.engines[c.leader].Confirm(ctx, c.term)
}

// holdAnswers keeps all answers from the leader until release is called.
func (c *confirmCluster) holdAnswers() (release func()) {
	released := make(chan struct{})
	delay := func(from, _ raft.ServerID) {
		if string(from) == host(c.leader) {
			<-released
		}
	}
	c.delay.Store(&delay)
	return sync.OnceFunc(func() { close(released) })
}

// Fault 15: a leader gets answers to its heartbeats only after another node has committed an entry.
// VerifyLeader counts them, although it was called later. Confirm does not.
func TestFault15LateAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startConfirmCluster(t, 3)
		release := c.holdAnswers()
		defer release()
		confirmed := make(chan error, 1)
		go func() { confirmed <- c.confirm() }()
		c.engines[c.leader].Raft().VerifyLeader() // makes raft send heartbeats now
		synctest.Wait()
		c.network.Isolate(host(c.leader))
		commitOn(t, c.engines[1:])
		if <-confirmed == nil {
			t.Error("the leader confirms its term without answers")
		}

		verified := c.engines[c.leader].Raft().VerifyLeader()
		go func() { confirmed <- c.confirm() }()
		synctest.Wait()
		release()
		if err := verified.Error(); err != nil {
			t.Errorf("raft alone returned %v", err)
		}
		if <-confirmed == nil {
			t.Error("a deposed leader confirms its term")
		}
	})
}

// A leader learns from the answers to Confirm that its term has ended, before raft knows it.
func TestConfirmInLaterTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startConfirmCluster(t, 3)
		release := c.holdAnswers()
		defer release()
		c.engines[c.leader].Raft().VerifyLeader() // makes raft send heartbeats now
		time.Sleep(150 * time.Millisecond)        // until it has also sent its commit index
		c.network.Isolate(host(c.leader))
		commitOn(t, c.engines[1:])
		c.delay.Store(nil) // raft's own requests still wait
		c.network.Partition([]string{host(1 + awaitLeader(c.engines[1:]))})
		if err := c.confirm(); !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("Confirm returned %v, want ErrNotLeader", err)
		}
	})
}

// The answers of a minority do not suffice, even with those of a node without a vote.
func TestConfirmNeedsVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startConfirmCluster(t, 5)
		leader := c.engines[c.leader]
		if err := leader.Raft().DemoteVoter(raft.ServerID(host(4)), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		c.Partition([]int{0, 1, 2})
		if err := c.confirm(); err != nil {
			t.Errorf("with three of four voters, Confirm returned %v", err)
		}
		c.Partition([]int{0, 1, 4})
		if c.confirm() == nil {
			t.Error("two of four voters confirm the term")
		}
	})
}

// Confirm takes one round trip to the fastest majority, and has at most one request in flight to a slow voter.
func TestConfirmTakesOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startConfirmCluster(t, 3)
		var slow atomic.Int32
		released := make(chan struct{})
		defer close(released)
		delay := func(_, to raft.ServerID) {
			if string(to) == host(2) {
				slow.Add(1)
				<-released
				return
			}
			time.Sleep(time.Millisecond)
		}
		c.delay.Store(&delay)
		began := time.Now()
		for range 100 {
			if err := c.confirm(); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != 100*time.Millisecond {
			t.Errorf("100 confirmations took %v with round trips of 1ms", took)
		}
		if n := slow.Load(); n > 3 { // raft sends a heartbeat and entries
			t.Errorf("%d requests are in flight to the slow voter", n)
		}
	})
}

// Confirm repeats its requests if the connections were reset.
func TestConfirmAfterReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startConfirmCluster(t, 3)
		synctest.Wait()
		c.network.Reset(host(c.leader))
		if err := c.confirm(); err != nil {
			t.Error(err)
		}
	})
}
