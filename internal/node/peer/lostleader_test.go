package peer

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/raftstore"
)

// A fixedLeadership is one node's view of a leader that never changes. It records attempts to depose the leader.
type fixedLeadership struct {
	leader  string
	deposed *atomic.Bool

	mu      sync.Mutex
	hidden  bool
	changes int
	changed chan struct{}
}

func (l *fixedLeadership) State() (raftstore.State, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := raftstore.State{Term: 7, LeaderID: l.leader, CaughtUp: true}
	if l.hidden {
		state.LeaderID = ""
	}
	return state, l.changed
}

func (l *fixedLeadership) SetUnreachable(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hidden != (term == 7) {
		close(l.changed)
		l.hidden, l.changes, l.changed = term == 7, l.changes+1, make(chan struct{})
	}
}

func (l *fixedLeadership) Depose(_ context.Context, term uint64) error {
	l.deposed.Store(term == 7)
	return nil
}

// Node a leads.
func TestReplaceLostLeaders(t *testing.T) {
	for name, test := range map[string]struct {
		broken []string // links that drop packets
		refuse bool     // they refuse connections instead
		kill   bool
		within time.Duration // 0 if the leader must stay
	}{
		"healthy":           {},
		"killed":            {kill: true, within: 10 * time.Millisecond},
		"isolated leader":   {broken: []string{"ab", "ac"}, within: 4 * time.Second},
		"isolated follower": {broken: []string{"ab", "bc"}},
		"one broken link":   {broken: []string{"ab"}},
		"firewalls":         {broken: []string{"ab", "ac", "bc"}, refuse: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var members []raftstore.Member
			var muxes []*Mux
			var killed, healed, deposed atomic.Bool
			network, cluster := newNetwork(), NewClusterID()
			for _, from := range threeAddresses() {
				id := openIdentity(t, t.TempDir())
				defer closeIdentity(t, id)
				if err := id.Adopt(cluster); err != nil {
					t.Fatal(err)
				}
				members = append(members, raftstore.Member{ID: id.NodeID(), Address: from, Voter: true})
				m := NewMux(MuxConfig{
					Listener: network.listen(t, from), Identity: id, Address: from,
					SelfInfo: func() NodeInfo { return NodeInfo{} }, Members: func() []raftstore.Member { return members },
					Dial: func(ctx context.Context, to string) (net.Conn, error) {
						switch broken := !healed.Load() && slices.Contains(test.broken, min(from, to)[:1]+max(from, to)[:1]); {
						case broken && test.refuse, killed.Load() && to == "a:1":
							return nil, syscall.ECONNREFUSED
						case broken:
							<-ctx.Done()
							return nil, ctx.Err()
						}
						return network.dial(ctx, to)
					},
				})
				defer m.Close()
				muxes = append(muxes, m)
			}
			var running sync.WaitGroup
			defer running.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var engines []*fixedLeadership
			for _, m := range muxes {
				engine := &fixedLeadership{leader: members[0].ID, deposed: &deposed, changed: make(chan struct{})}
				engines = append(engines, engine)
				running.Go(func() { m.ReplaceLostLeaders(ctx, engine) })
			}
			if test.kill {
				time.Sleep(1600 * time.Millisecond)
				killed.Store(true)
				_ = muxes[0].Close()
			}
			if time.Sleep(test.within); test.within == 0 {
				time.Sleep(20 * time.Second)
			}
			if got := deposed.Load(); got != (test.within > 0) {
				t.Errorf("%s: deposed is %t", name, got)
			}
			if test.kill {
				return
			}
			healed.Store(true)
			time.Sleep(4 * time.Second)
			b, want := engines[1], 0
			if slices.Contains(test.broken, "ab") {
				want = 2 // hidden once, and shown again
			}
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.changes != want {
				t.Errorf("%s: b's view of the leader changed %d times, want %d", name, b.changes, want)
			}
		})
	}
}
