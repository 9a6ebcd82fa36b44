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

// A fixedLeadership records attempts to depose its leader.
type fixedLeadership struct {
	leader  string
	deposed atomic.Bool
}

func (l *fixedLeadership) State() (raftstore.State, <-chan struct{}) {
	return raftstore.State{Term: 7, LeaderID: l.leader, CaughtUp: true}, nil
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
			var killed atomic.Bool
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
						switch broken := slices.Contains(test.broken, min(from, to)[:1]+max(from, to)[:1]); {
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
			engine := &fixedLeadership{leader: members[0].ID}
			for _, m := range muxes {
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
			if got := engine.deposed.Load(); got != (test.within > 0) {
				t.Errorf("%s: deposed is %t", name, got)
			}
		})
	}
}
