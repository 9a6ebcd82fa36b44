package node

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A memberList is an engine that only has members.
type memberList struct {
	raftstore.Engine
	members []raftstore.Member
}

func (r memberList) Members() []raftstore.Member { return r.members }

func (memberList) State() (raftstore.State, <-chan struct{}) {
	return raftstore.State{LeaderID: "another"}, nil
}

// Another leader may undo the entry that adds a node. If the node took itself for a member, it could not be added again.
func TestNodeIsAMemberOnceItVotes(t *testing.T) {
	identity, err := peer.OpenIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer identity.Close()
	if err := identity.Adopt("c1"); err != nil {
		t.Fatal(err)
	}
	n := &Node{identity: identity, cfg: Config{Engine: EngineRaft}}
	for _, votes := range []bool{false, true} {
		err := n.storeMembership(memberList{members: []raftstore.Member{{ID: "another", Voter: true}, {ID: identity.NodeID(), Voter: votes}}})
		if err != nil || (identity.Phase() == peer.PhaseMember) != votes {
			t.Errorf("with a vote: %t; phase %s, error %v", votes, identity.Phase(), err)
		}
	}
}

// A node that is ready must survive a full disk, so it must already have stored its membership.
func TestReadyNodeHasStoredItsMembership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := hrafttest.NewNetwork()
		member := formInMemory(t, memory)[0]
		cfg := memoryConfig(t, 4)
		cfg.Join = member.cfg.Join
		added := startInMemory(t, memory, cfg)
		member.addMember(t, cfg.ListenPeer)
		for deadline := time.Now().Add(time.Minute); added.health.ready() != nil; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal(added.health.ready())
			}
		}
		if phase := added.identity.Phase(); phase != peer.PhaseMember {
			t.Errorf("the node is ready in phase %s", phase)
		}
	})
}

// With etcd, a node stores its membership before it is promoted.
func TestNodeIsReadyOnceItVotes(t *testing.T) {
	identity, err := peer.OpenIdentity(t.TempDir())
	testenv.Must(t, err)
	defer identity.Close()
	testenv.Must(t, identity.Adopt("c1"))
	n := &Node{identity: identity, cfg: Config{Engine: EngineEtcd}}
	for _, votes := range []bool{false, true} {
		engine := memberList{members: []raftstore.Member{{ID: "another", Voter: true}, {ID: identity.NodeID(), Voter: votes}}}
		testenv.Must(t, n.storeMembership(engine))
		if err := n.checkMembership(engine); (err == nil) != votes {
			t.Errorf("with a vote: %t; readiness %v", votes, err)
		}
	}
}

// A member keeps running if its disk is too full for a new list of members. A node that is joining does not.
func TestMembersOnAFullDisk(t *testing.T) {
	if !dirExists("/dev/full") {
		t.Skip("this system has no /dev/full")
	}
	identity, err := peer.OpenIdentity(t.TempDir())
	testenv.Must(t, err)
	defer identity.Close()
	testenv.Must(t, identity.Adopt("c1"))
	n := &Node{identity: identity, cfg: Config{Engine: EngineRaft}, engineLogger: slog.New(slog.DiscardHandler)}
	members, next := []raftstore.Member{{ID: identity.NodeID(), Voter: true}}, filepath.Join(identity.Dir(), "node.json.new")
	for _, isMember := range []bool{false, true} {
		members = append(members, raftstore.Member{ID: fmt.Sprint(isMember)})
		testenv.Must(t, os.Symlink("/dev/full", next))
		if err := n.storeMembership(memberList{members: members}); (err == nil) != isMember {
			t.Errorf("as a member: %t; error %v", isMember, err)
		}
		testenv.Must(t, os.Remove(next), n.storeMembership(memberList{members: members}))
	}
}

// A node that restarts does not know the members at first. The log says that the node was removed
// only once it knows them and is not among them.
func TestRemovedNodeIsTold(t *testing.T) {
	identity, err := peer.OpenIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(identity.Adopt("c1"), identity.ConfirmMember()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		members []raftstore.Member
		removed bool
	}{
		{nil, false},
		{[]raftstore.Member{{ID: identity.NodeID()}}, false},
		{[]raftstore.Member{{ID: "another"}}, true},
	} {
		var log bytes.Buffer
		n := &Node{mux: new(peer.Mux), identity: identity, logger: slog.New(slog.NewTextHandler(&log, nil))}
		n.logReadiness(t.Context(), slog.LevelWarn, "not yet", memberList{members: c.members})
		if removed := strings.Contains(log.String(), "was removed"); removed != c.removed {
			t.Errorf("with members %v the log is: %s", c.members, &log)
		}
	}
	if err := identity.Close(); err != nil {
		t.Error(err)
	}
}

// With an external etcd, no operator has to add a node.
func TestExternalEtcdNeedsNoMemberAdd(t *testing.T) {
	identity, err := peer.OpenIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer identity.Close()
	var log bytes.Buffer
	n := &Node{
		identity: identity,
		cfg:      Config{Engine: EngineEtcd, Etcd: EtcdConfig{Endpoints: []string{"etcd:2379"}}},
		logger:   slog.New(slog.NewTextHandler(&log, nil)),
	}
	n.logReadiness(t.Context(), slog.LevelWarn, "server: no leader is known", memberList{})
	if !strings.Contains(log.String(), "no leader is known") {
		t.Errorf("the log is: %s", &log)
	}
}

// After a restore a node may report for a day how long it has to wait. The log repeats that every
// half minute.
func TestCountdownIsLoggedRarely(t *testing.T) {
	begin := time.Unix(0, 0)
	status, lines := statusLog{when: begin}, 0
	for left := 9 * time.Minute; left > 8*time.Minute; left -= time.Second {
		if status.shouldLog("no session opens before 10:00, in "+left.String(), begin.Add(10*time.Minute-left)) {
			lines++
		}
	}
	if lines != 2 {
		t.Errorf("the log has %d lines after a minute, want 2", lines)
	}
}

func TestStatusLog(t *testing.T) {
	now := time.Now()
	status := statusLog{when: now}
	for _, tt := range []struct {
		after  time.Duration
		state  string
		logged bool
		level  slog.Level
	}{
		{0, "no leader", false, 0},
		{settleTime, "no leader", true, slog.LevelInfo},
		{settleTime, "no leader", false, 0},
		{repeatAfter, "no leader", true, slog.LevelWarn},
		{0, stateReady, true, slog.LevelInfo},
		{time.Hour, stateReady, false, 0},
		{0, "no leader", true, slog.LevelInfo},
	} {
		now = now.Add(tt.after)
		if got := status.shouldLog(tt.state, now); got != tt.logged {
			t.Errorf("%v later the state %q is logged: %v", tt.after, tt.state, got)
		}
		if tt.logged && status.level != tt.level {
			t.Errorf("%v later the state %q has the level %v", tt.after, tt.state, status.level)
		}
	}
}
