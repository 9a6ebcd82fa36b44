package hraft_test

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// startAll starts all nodes, and returns the number of the leader.
func startAll(t *testing.T, c *memCluster) int {
	t.Helper()
	for i := range c.engines {
		restart(t, c, i)
	}
	return awaitLeader(c.engines)
}

func restart(t *testing.T, c *memCluster, i int) {
	t.Helper()
	if _, err := c.Start(i, new(entryCounter)); err != nil {
		t.Fatal(err)
	}
}

// timeToCatchUp waits until a follower has the last entry of the leader.
func timeToCatchUp(follower, leader *hraft.Engine) time.Duration {
	began := time.Now()
	for follower.Raft().LastIndex() < leader.Raft().LastIndex() {
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

// Fault 17: raft pauses for up to 10 s between two attempts to send entries or a snapshot to a follower.
func TestReturningFollowerGetsEntries(t *testing.T) {
	for _, needsSnapshot := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, n := startSlow(t, 0, 0)
			defer closeAll(t, c.engines)
			state, _ := c.engines[n].State()
			late := (n + 1) % 3
			c.Kill(late)
			for range 20 { // eight stay in the log after a snapshot
				appendAs(t, c.engines[n], state.Term)
			}
			if needsSnapshot {
				if err := c.engines[n].Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(12 * time.Second)
			restart(t, c, late)
			if d := timeToCatchUp(c.engines[late], c.engines[n]); d > 200*time.Millisecond {
				t.Errorf("needsSnapshot %v: the follower got its entries after %v", needsSnapshot, d)
			}
		})
	}
}

// A follower takes much longer for a snapshot than the leader waits for the response. It gets the following entries
// as soon as it is done.
func TestEntriesFollowASlowInstall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const install = 50 * time.Second
		c, n := startSlow(t, 0, 0)
		defer closeAll(t, c.engines)
		state, _ := c.engines[n].State()
		late := (n + 1) % 3
		c.Kill(late)
		for range 20 {
			appendAs(t, c.engines[n], state.Term)
		}
		if err := c.engines[n].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		appendAs(t, c.engines[n], state.Term)
		c.tune = withSlowDisk(0, install)
		restart(t, c, late)
		if d := timeToCatchUp(c.engines[late], c.engines[n]); d > install+300*time.Millisecond {
			t.Errorf("the follower got its entries after %v", d)
		}
	})
}

// A follower that is far behind needs few writes of its disk.
func TestCatchUpInLargeSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		n := startAll(t, c)
		defer closeAll(t, c.engines)
		state, _ := c.engines[n].State()
		late := (n + 1) % 3
		c.Kill(late)
		for range 640 {
			appendAs(t, c.engines[n], state.Term)
		}
		const write = time.Second
		c.tune = withSlowDisk(write, 0)
		restart(t, c, late)
		if d := timeToCatchUp(c.engines[late], c.engines[n]); d >= 3*write {
			t.Errorf("the follower needed %d writes", d/write)
		}
	})
}

// The leader is killed soon after a follower has returned. The next leader need not bring that one up to date first.
func TestFirstCommitAfterARestart(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, n int, state raftstore.State) {
		restarted := max((n+1)%3, (n+2)%3) // the other one campaigns first
		c.Kill(restarted)
		for range 640 {
			appendAs(t, c.engines[n], state.Term)
		}
		time.Sleep(6 * time.Second)
		const write = 15 * time.Millisecond
		c.tune = withSlowDisk(write, 0)
		restart(t, c, restarted)
		time.Sleep(1500 * time.Millisecond)
		began := time.Now()
		c.Kill(n)
		next := c.engines[3-n-restarted]
		appendAs(t, next, awaitState(next, isLeader).Term)
		if d := time.Since(began); d > 3*write { // raft's own first entry, and ours
			t.Errorf("the first commit came after %v", d)
		}
	})
}

// A leader whose follower is down sends to its new address.
func TestFollowerThatIsDownMoves(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, n int, state raftstore.State) {
		moved := (n + 1) % 3
		c.Kill(moved)
		appendAs(t, c.engines[n], state.Term)
		time.Sleep(time.Second)
		address := host(moved) + ":7701"
		c.tune = func(_ int, cfg *hraft.Config) {
			var err error
			if err = cfg.Stream.Close(); err == nil {
				cfg.Stream, err = c.network.Stream(address)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		restart(t, c, moved)
		if err := c.engines[n].SetMember(t.Context(), raftstore.Member{ID: host(moved), Address: address, Voter: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(500 * time.Millisecond)
		if got, want := c.engines[moved].Raft().LastIndex(), c.engines[n].Raft().LastIndex(); got != want {
			t.Errorf("the follower has %d of %d entries", got, want)
		}
	})
}

// Fault 22: only the node that is to be removed would get the entry that removes it, and then the leader fails. The
// three nodes that are left elect another one.
func TestLeaderFailsWhileItRemovesANode(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *memCluster, n int, _ raftstore.State) {
		removed := (n + 1) % 4
		c.Partition([]int{n, removed}, []int{(n + 2) % 4, (n + 3) % 4})
		if err := c.engines[n].RemoveMember(t.Context(), host(removed)); !errors.Is(err, raftstore.ErrUnknown) {
			t.Errorf("remove: %v", err)
		}
		c.Kill(n)
		c.Heal()
		time.Sleep(5 * time.Second)
		if state, _ := c.engines[removed].State(); state.LeaderID == "" {
			t.Error("three of four nodes have no leader")
		}
	})
}

// A removal cannot be committed, because the remaining follower's disk is full. The removed node receives no more
// entries, so it must not appear to follow the leader.
func TestRemovedNodeLosesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks, _, n := startOnSmallDisks(t, 3)
		removed, full := (n+1)%3, (n+2)%3
		disks[full].room.Store(0)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := c.engines[n].RemoveMember(ctx, host(removed)); !errors.Is(err, raftstore.ErrUnknown) {
			t.Fatalf("remove: %v", err)
		}
		if state, _ := c.engines[removed].State(); state.LeaderID != "" {
			t.Errorf("the removed node still follows %s", state.LeaderID)
		}
	})
}

// Fault 25: only the leader gets the entry that promotes a node. The first entry of the next leader would reach only
// that node, and then that leader fails. The three nodes that are left elect another one.
func TestLeadersFailWhileTheyPromoteANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const promoted = 0
		c := newMemCluster(t, 4).(*memCluster)
		defer closeAll(t, c.engines)
		c.tune = func(_ int, cfg *hraft.Config) { cfg.Bootstrap[promoted].Voter = false }
		first := startAll(t, c)
		time.Sleep(time.Second)

		a, b := first%3+1, (first+1)%3+1
		c.Partition([]int{promoted, a, b})
		c.Kill(a)
		c.Kill(b)
		promotion := raftstore.Member{ID: host(promoted), Address: host(promoted) + ":7601", Voter: true}
		if err := c.engines[first].SetMember(t.Context(), promotion); !errors.Is(err, raftstore.ErrUnknown) {
			t.Errorf("promote: %v", err)
		}

		c.tune = withSlowDisk(time.Second, 0)
		restart(t, c, a)
		restart(t, c, b)
		state := awaitState(c.engines[promoted], func(s raftstore.State) bool { return s.LeaderID == host(a) || s.LeaderID == host(b) })
		if state.LeaderID == host(a) {
			a, b = b, a
		}
		time.Sleep(1500 * time.Millisecond) // b has written its first entry, and a is writing it
		c.Kill(a)
		c.Kill(b)

		c.tune = nil
		restart(t, c, a)
		c.Heal()
		time.Sleep(5 * time.Second)
		if state, _ := c.engines[a].State(); state.LeaderID == "" {
			t.Error("three of four nodes have no leader")
		}
	})
}

// A node learns that it was removed.
func TestRemovedNodeGetsItsRemoval(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, n int, _ raftstore.State) {
		removed := (n + 1) % 3
		if err := c.engines[n].RemoveMember(t.Context(), host(removed)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if members := c.engines[removed].Members(); len(members) != 2 {
			t.Errorf("the node has the members %v", members)
		}
	})
}

// A leader that has just started knows of no committed entry. It needs a new voter for its majority, and sends it
// the configurations from before that node was added.
func TestNewVoterGetsEarlierConfigurations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		defer closeAll(t, c.engines)
		c.tune = func(i int, cfg *hraft.Config) {
			if cfg.Bootstrap = cfg.Bootstrap[:2]; i == 2 {
				cfg.Bootstrap = nil
			}
		}
		restart(t, c, 0)
		restart(t, c, 1)
		leader := c.engines[awaitLeader(c.engines[:2])]
		state, _ := leader.State()
		for range 70 { // more than fit into one request
			entry := raftstore.Entry{Term: state.Term, Commands: [][]byte{make([]byte, 17<<10)}}
			if _, _, err := leader.Append(t.Context(), raftstore.AppendEntry(nil, entry)); err != nil {
				t.Fatal(err)
			}
		}
		if err := leader.SetMember(t.Context(), raftstore.Member{ID: host(2), Address: host(2) + ":7601", Voter: true}); err != nil {
			t.Fatal(err)
		}
		c.Kill(0)
		c.Kill(1)
		restart(t, c, 0)
		restart(t, c, 2)
		time.Sleep(3 * time.Second)
		if c.engines[0].Raft().CommitIndex() == 0 {
			t.Error("two of three voters have committed nothing")
		}
	})
}

// A follower catches up over a link that cannot carry a full request within the timeout. Requests grow again afterwards.
func TestCatchUpOverNarrowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		link := new(narrowLink)
		c.tune = func(_ int, cfg *hraft.Config) {
			cfg.Transport = narrowTransport{hraft.NewTransport(cfg.Stream), link}
			cfg.Stream, cfg.TrailingEntries = nil, 1000
		}
		n := startAll(t, c)
		defer closeAll(t, c.engines)
		state, _ := c.engines[n].State()
		late := (n + 1) % 3
		for _, rate := range []int64{250_000, 1 << 30} {
			c.Kill(late)
			entry := raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term, Commands: [][]byte{make([]byte, 60<<10)}})
			for range 100 {
				if _, _, err := c.engines[n].Append(t.Context(), entry); err != nil {
					t.Fatal(err)
				}
			}
			link.rate.Store(rate)
			link.delivered.Store(0)
			restart(t, c, late)
			time.Sleep(time.Minute)
			if got := link.delivered.Load(); got < 100*60<<10 {
				t.Fatalf("at %d bytes per second, the follower has received %d bytes", rate, got)
			}
			link.rate.Store(0)
		}
		if largest := link.largest.Load(); largest < 1<<20 {
			t.Errorf("on a fast link, the largest request has %d bytes", largest)
		}
	})
}

// A narrowLink delays each request by its size, and fails it if that takes longer than the transport's timeout.
type narrowLink struct {
	rate               atomic.Int64 // bytes per second; 0 disables the link and its counters
	delivered, largest atomic.Int64
}

type narrowTransport struct {
	*raft.NetworkTransport
	link *narrowLink
}

func (n narrowTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	const timeout = 3 * time.Second
	size, rate := int64(0), n.link.rate.Load()
	for _, l := range a.Entries {
		size += int64(len(l.Data))
	}
	if rate == 0 || size == 0 {
		return n.NetworkTransport.AppendEntries(id, to, a, r)
	}
	delay := time.Duration(size * int64(time.Second) / rate)
	if time.Sleep(min(delay, timeout)); delay > timeout {
		return os.ErrDeadlineExceeded
	}
	err := n.NetworkTransport.AppendEntries(id, to, a, r)
	if err == nil && r.Success {
		n.link.delivered.Add(size)
		n.link.largest.Store(max(n.link.largest.Load(), size))
	}
	return err
}
