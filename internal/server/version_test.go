package server_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// wantOldOpsOnly checks that the log has no op at which a node without limiters would stop.
func (n *node) wantOldOpsOnly() {
	n.t.Helper()
	for _, entry := range n.loggedEntries() {
		for _, data := range entry.Commands {
			command, err := machine.DecodeCommand(data)
			var ops []machine.Op
			switch c := command.(type) {
			case *machine.Frame:
				ops = c.Ops
			case *machine.Call:
				ops = []machine.Op{c.Op}
			}
			if err != nil || slices.ContainsFunc(ops, func(op machine.Op) bool { return op.Version() >= core.VersionOfLimiters }) {
				n.t.Errorf("the log has %+v, %v", ops, err)
			}
		}
	}
}

// New ops are invalid, not forbidden, until the cluster uses their version. Then they work on the same stream.
func TestNewOpsWaitForTheirVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const granted, done, invalid = coordv1.Code_CODE_GRANTED, coordv1.Code_CODE_DONE, coordv1.Code_CODE_INVALID
		n := startSecuredWithOldMachine(t, admission.Quota{}, principalJSON("p", ruleJSON("*", "*", "read acquire", "")))
		n.useVersion(core.VersionOfLimiters - 1)
		c := n.newStreamClientAs("p", 1)
		wantText(t, c.wantOp(`wait{arms{kind:KIND_SEMAPHORE name:"s" count:2 limit:3}}`, granted), `seq:1 code:CODE_GRANTED`)
		c.wantOp(`wait{arms{kind:KIND_ONCE name:"o"}}`, granted)
		c.wantOp(`wait{arms{kind:KIND_CHAN name:"c" limit:5 side:SIDE_SEND}}`, done)
		c.wantOp(`wait{arms{kind:KIND_CHAN name:"c" limit:5 side:SIDE_RECEIVE acknowledge:true}}`, granted)
		c.wantOp(fmt.Sprintf(`end{target:%d unused:true}`, c.mustLock("x").GetSeq()), done)
		c.wantOp(`require_version{version:5}`, done)
		ops := [][2]string{ // with the outcome after the upgrade
			{`require_version{version:6}`, `code:CODE_DONE`},
			{`wait{arms{kind:KIND_LIMITER name:"l" count:1 bucket{rate:1 burst:1}} fail_fast:true}`, `code:CODE_DONE`},
			{`limiter_op{name:"l" verb:LIMITER_VERB_ADJUST tokens:1}`, `code:CODE_DONE`},
			{`describe{kind:KIND_LIMITER name:"none"}`, `code:CODE_NOT_FOUND`},
			{`release_slots{target:1 slots:0}`, `code:CODE_DONE`},
			{`wait{arms{kind:KIND_SEMAPHORE name:"s" count:2} group:"g"}`, `code:CODE_GRANTED slots{count:1} slots{first:2 count:1}`},
			{`wait{arms{kind:KIND_LOCK name:"x" shared:true} min_hold{seconds:1}}`, `code:CODE_GRANTED`},
			{`complete{target:2 end:ONCE_END_RETURNED keep{seconds:9}}`, `code:CODE_DONE`},
			{`wait{arms{kind:KIND_CHAN name:"c" limit:5 side:SIDE_SEND delay{seconds:1}}}`, `code:CODE_DONE`},
			{`set_retry_policy{name:"c" capacity:-1 policy{dead_letter:"dead"}}`, `code:CODE_DONE`},
			{`nack{target:4 permanent:true}`, `code:CODE_DONE value:2`},
			{`redrive{name:"c" dead_letter:"dead" count:9}`, `code:CODE_DONE value:1`},
		}
		for _, op := range ops {
			c.wantOp(op[0], invalid)
		}
		n.wantOldOpsOnly()
		n.useLatestVersion()
		wantText(t, c.wantOutcome(1, granted), `seq:1 code:CODE_GRANTED slots{count:2}`)
		for _, op := range ops {
			got := c.wantOp(op[0], parseText(t, new(coordv1.Outcome), op[1]).GetCode())
			wantText(t, got, fmt.Sprintf("seq:%d %s", c.seq, op[1]))
		}
		c.wantOp(`require_version{version:18446744073709551615}`, invalid)
	})
}

func TestNewCallsWaitForTheirVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		n.useVersion(core.VersionOfLimiters - 1)
		s, c := newScript(t, n.conn), n.newStreamClient(1)
		calls := []string{
			`TakeTokens request_id:"1" name:"l" bucket{burst:1}`,
			`DeleteObject request_id:"2" kind:KIND_LIMITER name:"l"`,
			`Lock request_id:"3" names:"x" min_hold{seconds:1}`,
		}
		for _, call := range calls {
			s.refused(call, "UNFIT", "upgrade and start all members")
		}
		n.wantOldOpsOnly()
		before := c.reattach().GetVersion()
		n.useLatestVersion()
		if after := c.reattach().GetVersion(); before != core.VersionOfLimiters-1 || after != machine.Version {
			t.Errorf("Attached has version %d before the upgrade and %d after it", before, after)
		}
		for _, call := range calls {
			s.do(call)
		}
	})
}

// The first call of a new cluster waits for a member that is slow to answer, but not for one that is down
// or old. Later calls never wait.
func TestFirstCallOfNewCluster(t *testing.T) {
	type test struct {
		silent  time.Duration // until the other members answer
		version uint64        // that they know
		longest time.Duration
		slots   string
	}
	runEach(t, map[string]test{
		"slow members": {time.Second, machine.Version, 2 * time.Second, `slots:0`},
		"old members":  {0, core.VersionOfLimiters - 1, time.Second, ``},
		"members down": {time.Hour, machine.Version, 4 * time.Second, ``},
	}, func(t *testing.T, test test) {
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
		clear(c.peers)
		c.start()
		follower := (c.leader() + 1) % 3
		defer time.AfterFunc(test.silent, func() { c.setVersions(test.version) }).Stop()
		began := time.Now()
		for range 3 {
			s := newScript(t, c.conns[follower])
			s.want(`Acquire name:"s" limit:1`, test.slots)
			s.do(`CloseSession`)
		}
		if took := time.Since(began); took > test.longest {
			t.Errorf("the calls took %v, want at most %v", took, test.longest)
		}
	})
}

// A failover and the wait for the first upgrade must together stay within the promised recovery time.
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

func TestNewClusterUsesItsInitialVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
		initial := uint64(machine.Version - 1)
		c.configure = func(cfg *server.Config, log *raftstore.Config) {
			c.configureNode(cfg, log)
			version := initial
			cfg.InitialVersion = func() uint64 { return version }
		}
		clear(c.peers) // no member responds
		c.start()
		newScript(t, c.conns[c.leader()]).want(`Acquire name:"s" limit:1`, `slots:0`)

		initial = machine.Version // it must not count after a cold start
		for i := range c.nodes {
			c.crash(i)
		}
		for i, n := range c.nodes {
			c.nodes[i] = c.startNode(n.id, n.disk)
		}
		time.Sleep(5 * time.Second)
		if got := c.nodes[c.leader()].replica.State().Version; got != machine.Version-1 {
			t.Errorf("the cluster uses version %d, want %d", got, machine.Version-1)
		}
	})
}
