package server_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// startLeaderWithPeer starts a leader whose other member supports only the given version.
func startLeaderWithPeer(t *testing.T, version uint64) (*node, *testenv.Log) {
	log := new(testenv.Log)
	n := startNode(t, func(c *server.Config, _ *raftstore.Config) {
		c.Logger, c.Heard = slog.New(slog.NewTextHandler(log, nil)), func(string) string { return "" }
		c.Ask = func(_ context.Context, address string) (membership.Peer, error) {
			return membership.Peer{NodeID: "n2", ClusterID: "c1", Address: address, Member: true, Progress: replica.Progress{Version: version}}, nil
		}
	})
	testenv.Must(t, n.engine.SetMember(t.Context(), raftstore.Member{ID: "n2", Address: "n2:7601", Voter: true}))
	n.engine.lead()
	synctest.Wait()
	return n, log
}

// startLeaderAt starts the leader of a cluster that keeps the given version until finishUpgrade is called.
func startLeaderAt(t *testing.T, version uint64) *node {
	n, _ := startLeaderWithPeer(t, version)
	return n
}

func (n *node) finishUpgrade() {
	n.t.Helper()
	_, _, err := n.log.Propose(n.t.Context(), machine.AppendCommand(nil, &machine.Upgrade{Version: machine.Version}))
	testenv.Must(n.t, err)
}

// A feature of version 12 reaches the log if and only if every member supports it. The numbers are literals because
// released nodes depend on them.
func TestFeaturesAreProposedFromTheirVersion(t *testing.T) {
	features := []string{
		"RemoveJob", "fresh", "fresh on a stream",
		"prefetch", "prefetch on a stream", "indexes", "indexes on a stream", "unused", "unused on a stream",
		"over limit", "over limit on a stream",
		"large capacity", "large capacity on a stream", "unfinished on a stream",
	}
	runEach(t, map[string]uint64{"older peer": 11, "same peer": 12, "newer peer": 13}, func(t *testing.T, version uint64) {
		n := startLeaderAt(t, version)
		n.requestFeatures()
		logged := n.loggedFeatures()
		for _, feature := range features {
			if logged[feature] != (version >= 12) {
				t.Errorf("%s is in the log: %t", feature, logged[feature])
			}
		}
	})
}

// requestFeatures ignores errors, because only the effect on the log matters.
func (n *node) requestFeatures() {
	s, c := newScript(n.t, n.conn), n.newStreamClient(1)
	for _, options := range []string{`capacity:1 fresh_only:true`, `capacity:65537`, `capacity:1 prefetch:2`} {
		s.park(`Receive name:"c" acknowledge:true try:true ` + options)
		c.send(parseText(n.t, new(coordv1.Op), `wait{try:true arms{kind:KIND_CHAN name:"c" side:SIDE_RECEIVE acknowledge:true `+strings.Replace(options, "capacity", "limit", 1)+`}}`))
	}
	s.park(`Nack delivery:"d" over_limit:true`)
	c.send(parseText(n.t, new(coordv1.Op), `nack{target:1 over_limit:true}`))
	for _, options := range []string{`indexes:[1]`, `unused:true`} {
		s.park(`Nack delivery:"d" ` + options)
		c.send(parseText(n.t, new(coordv1.Op), `nack{target:1 `+options+`}`))
	}
	c.send(parseText(n.t, new(coordv1.Op), `add{name:"g" delta:-1 unfinished:true}`))
	_, _ = coordv1.NewUsageServiceClient(n.conn).RemoveJob(n.t.Context(), &coordv1.RemoveJobRequest{Name: "c", Id: "1-1"})
	synctest.Wait()
}

// loggedFeatures returns the command types in the log, and the optional features that they use.
func (n *node) loggedFeatures() map[string]bool {
	found := map[string]bool{}
	note := func(feature string, used bool) { found[feature] = found[feature] || used }
	noteOp := func(op *machine.Op, where string) {
		note("over limit"+where, op.OverLimit)
		note("indexes"+where, len(op.Slots) > 0)
		note("unused"+where, op.Unused)
		note("unfinished"+where, op.Unfinished)
		for _, a := range op.Wait.Arms {
			note("fresh"+where, a.Fresh)
			note("prefetch"+where, a.Prefetch != 0)
			note("large capacity"+where, a.Limit > 65_536)
		}
	}
	for _, entry := range n.loggedEntries() {
		for _, data := range entry.Commands {
			command, err := machine.DecodeCommand(data)
			testenv.Must(n.t, err)
			note(strings.TrimPrefix(fmt.Sprintf("%T", command), "*machine."), true)
			switch c := command.(type) {
			case *machine.Frame:
				for _, op := range c.Ops {
					noteOp(&op, " on a stream")
				}
			case *machine.Call:
				noteOp(&c.Op, "")
			}
		}
	}
	return found
}

// New ops are invalid until the cluster uses their version. Then they work on the same stream.
func TestNewOpsWaitForTheirVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const done, invalid = coordv1.Code_CODE_DONE, coordv1.Code_CODE_INVALID
		n := startLeaderAt(t, 11)
		c, other := n.newStreamClient(1), n.newStreamClient(2)
		c.wantOp(`require_version{version:11}`, done)
		ops := []string{`require_version{version:12}`, `wait{arms{kind:KIND_CHAN name:"c" limit:65537 side:SIDE_SEND}}`}
		for _, op := range ops {
			c.wantOp(op, invalid)
		}
		before := other.reattach().GetVersion()
		n.finishUpgrade()
		if after := other.reattach().GetVersion(); before != 11 || after != machine.Version {
			t.Errorf("Attached has version %d before the upgrade and %d after it", before, after)
		}
		for _, op := range ops {
			c.wantOp(op, done)
		}
		c.wantOp(`require_version{version:18446744073709551615}`, invalid)
	})
}

// A leader serves no call until it has switched to at least the previous release's version.
func TestFirstVersionThatIsServed(t *testing.T) {
	const down = 0
	type test struct {
		stored uint64 // the version of the cluster's data, or 0 for a new cluster
		manual bool
		peers  [2]uint64 // the versions that the other members support
		want   uint64    // 0 if the leader must not serve
	}
	runEach(t, map[string]test{
		"new cluster":                     {0, true, [2]uint64{12, 12}, 12},
		"new cluster, a member down":      {0, true, [2]uint64{12, down}, 12},
		"new cluster, previous release":   {0, false, [2]uint64{12, 11}, 11},
		"new cluster, a member too old":   {0, false, [2]uint64{12, 10}, 0},
		"old data":                        {3, false, [2]uint64{12, 12}, 12},
		"old data, manual upgrade":        {10, true, [2]uint64{12, 12}, 11},
		"old data, previous release":      {10, false, [2]uint64{11, 11}, 11},
		"old data, a member down":         {10, false, [2]uint64{12, down}, 11},
		"old data, no member responds":    {10, false, [2]uint64{down, down}, 0},
		"old data, a member too old":      {10, false, [2]uint64{12, 10}, 0},
		"previous version, a member down": {11, false, [2]uint64{12, down}, 11},
	}, func(t *testing.T, test test) {
		peers := map[string]uint64{"n2": test.peers[0], "n3": test.peers[1]}
		n := startNode(t, func(c *server.Config, _ *raftstore.Config) {
			c.ManualUpgrade, c.Heard = test.manual, func(string) string { return "" }
			c.Ask = func(_ context.Context, id string) (membership.Peer, error) {
				if peers[id] == down {
					return membership.Peer{}, context.DeadlineExceeded
				}
				return membership.Peer{NodeID: id, ClusterID: "c1", Address: id, Member: true, Progress: replica.Progress{Version: peers[id]}}, nil
			}
		})
		for id := range peers {
			testenv.Must(t, n.engine.SetMember(t.Context(), raftstore.Member{ID: id, Address: id, Voter: true}))
		}
		if test.stored != 0 {
			_, err := n.replica.Apply(1, raftstore.Entry{Commands: [][]byte{
				machine.AppendCommand(nil, &machine.Bootstrap{Cluster: "c1"}), machine.AppendCommand(nil, &machine.Upgrade{Version: test.stored}),
			}})
			testenv.Must(t, err)
			n.engine.index = 1
		}
		n.engine.lead()
		_, err := n.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
		time.Sleep(time.Minute)
		got := n.replica.State().Version
		if test.want == 0 {
			wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
			if got >= core.OldestServed || n.server.Ready() == nil {
				t.Errorf("the cluster uses version %d, and Ready returns %v", got, n.server.Ready())
			}
		} else if err != nil || got != test.want {
			t.Errorf("the first call returned %v, and the cluster uses version %d; want %d", err, got, test.want)
		}
	})
}

// A failover and the first upgrade must together stay within the promised recovery time.
func TestFirstCallAfterFounderFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
		clear(c.peers)
		c.start()
		c.crash(c.leader())
		successor := c.leader()
		began := time.Now()
		newScript(t, c.conns[successor]).do(`CloseSession`)
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the first calls took %v, want at most 2s", took)
		}
	})
}
