package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/raftstore"
)

func membersOf(ids ...string) (members []raftstore.Member) {
	for _, id := range ids {
		members = append(members, raftstore.Member{ID: id, Address: id + ":1", Voter: true})
	}
	return members
}

// Last seen indexes only rise, survive a restart and a reset of the node, and are forgotten with
// the member.
func TestLastSeen(t *testing.T) {
	dir, self := memberDir(t, membersOf("n2", "n3")...)
	for _, step := range []struct {
		heard   map[string]uint64
		members []raftstore.Member
		want    map[string]uint64
	}{
		{map[string]uint64{"n2": 7, "n3": 9, self: 8, "stranger": 100}, membersOf(self, "n2", "n3"), map[string]uint64{"n2": 7, "n3": 9}},
		{map[string]uint64{"n2": 6, "n3": 10}, membersOf(self, "n2", "n3"), map[string]uint64{"n2": 7, "n3": 10}},
		{map[string]uint64{"n2": 0}, membersOf(self, "n2", "n3"), map[string]uint64{"n2": 7, "n3": 10}},
		{nil, membersOf(self, "n2", "n3", "n4"), map[string]uint64{"n2": 7, "n3": 10}},
		{map[string]uint64{"n2": 20}, nil, map[string]uint64{"n2": 7, "n3": 10}}, // raft has not started
		{map[string]uint64{"n2": 8}, membersOf(self, "n2"), map[string]uint64{"n2": 8}},
		{map[string]uint64{"n3": 1}, membersOf(self, "n2", "n3"), map[string]uint64{"n2": 8, "n3": 1}},
	} {
		id := openIdentity(t, dir)
		if err := id.UpdateLastSeen(step.heard, step.members); err != nil {
			t.Fatal(err)
		}
		closeIdentity(t, id)
		id = openIdentity(t, dir)
		for node, want := range step.want {
			if got := id.LastSeen(node); got != want {
				t.Errorf("after %v: %s was last seen at %d, want %d", step.heard, node, got, want)
			}
		}
		if diff := cmp.Diff(step.want, id.record.LastSeen); diff != "" {
			t.Errorf("after %v:\n%s", step.heard, diff)
		}
		closeIdentity(t, id)
	}

	id := openIdentity(t, dir)
	if _, _, err := id.ResetDamaged(); err != nil {
		t.Fatal(err)
	}
	if err := id.UpdateLastSeen(map[string]uint64{"n2": 50}, membersOf(self, "n2")); err != nil {
		t.Error(err)
	}
	closeIdentity(t, id)
	id = openIdentity(t, dir)
	defer closeIdentity(t, id)
	if got := id.LastSeen("n2"); got != 8 {
		t.Errorf("after the reset n2 was last seen at %d, want 8", got)
	}
}

// Each write syncs the disk, so only a higher index is written.
func TestLastSeenIsWrittenOnlyWhenItRises(t *testing.T) {
	dir, self := memberDir(t, membersOf("n2")...)
	id := openIdentity(t, dir)
	defer closeIdentity(t, id)
	path := filepath.Join(dir, recordFile)
	raise := func(to uint64) (written bool) {
		t.Helper()
		before, err := os.Stat(path)
		if err := errors.Join(err, id.UpdateLastSeen(map[string]uint64{"n2": to}, membersOf(self, "n2"))); err != nil {
			t.Fatal(err)
		}
		after, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return !os.SameFile(before, after)
	}
	for _, step := range []struct {
		to    uint64
		write bool
	}{{5, true}, {5, false}, {4, false}, {6, true}} {
		if got := raise(step.to); got != step.write {
			t.Errorf("index %d was written: %v", step.to, got)
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := id.UpdateLastSeen(map[string]uint64{"n2": 7}, membersOf(self, "n2")); err == nil || id.LastSeen("n2") != 6 {
		t.Errorf("after a failed write (%v) n2 was last seen at %d, want 6", err, id.LastSeen("n2"))
	}
}

// A twoNodes has two members of one cluster. b has seen a at seenIndex.
type twoNodes struct {
	a, b       *node
	lastIndex  atomic.Uint64 // of a's log
	indexKnown atomic.Bool   // whether a has read its log
	applied    atomic.Uint64 // what b reports as applied
}

const seenIndex = 100

func startTwoNodes(t *testing.T, start func(at string, change func(*MuxConfig)) *node) *twoNodes {
	p := new(twoNodes)
	p.indexKnown.Store(true)
	both := func() []raftstore.Member {
		if p.b == nil {
			return nil
		}
		return []raftstore.Member{{ID: p.a.id(), Address: "a:1", Voter: true}, {ID: p.b.id(), Address: "b:1", Voter: true}}
	}
	p.a = start("a:1", func(c *MuxConfig) {
		c.Members = both
		c.LastIndex = func() (uint64, bool) { return p.lastIndex.Load(), p.indexKnown.Load() }
	})
	p.b = start("b:1", func(c *MuxConfig) {
		c.Members = both
		c.SelfInfo = func() NodeInfo { return NodeInfo{Applied: p.applied.Load()} }
	})
	if err := p.b.cfg.Identity.UpdateLastSeen(map[string]uint64{p.a.id(): seenIndex}, both()); err != nil {
		t.Fatal(err)
	}
	return p
}

func twoPlainNodes(t *testing.T) *twoNodes {
	n := newNetwork()
	return startTwoNodes(t, func(at string, change func(*MuxConfig)) *node { return startNode(t, n, at, "c1", change) })
}

// failed reports whether a has found out that it is an old copy.
func (p *twoNodes) failed(t *testing.T) bool {
	t.Helper()
	err := p.a.Err()
	select {
	case <-p.a.Failed():
	default:
		if err != nil {
			t.Errorf("Err returned %v, but Failed is open", err)
		}
		return false
	}
	if !errors.Is(err, ErrOldCopy) {
		t.Errorf("Err returned %v, want ErrOldCopy", err)
	}
	return true
}

// If b has seen a at a higher index than a has now, they exchange no byte of raft, whichever node
// dials. If a has everything, they do.
func TestOldCopy(t *testing.T) {
	for name, tt := range map[string]struct {
		purpose purpose
		reached uint64
		old     bool
	}{
		"raft, old":   {purposeRaft, seenIndex - 1, true},
		"raft, empty": {purposeRaft, 0, true},
		"raft, equal": {purposeRaft, seenIndex, false},
		"raft, more":  {purposeRaft, math.MaxUint64, false},
		"calls, old":  {purposeCalls, seenIndex - 1, true},
	} {
		t.Run(name+", a dials", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := twoPlainNodes(t)
				p.lastIndex.Store(tt.reached)
				if err := dialAs(t, p.a, tt.purpose, p.b); errors.Is(err, ErrOldCopy) != tt.old || p.failed(t) != tt.old {
					t.Errorf("dialing returned %v; a.Err is %v", err, p.a.Err())
				}
			})
		})
		t.Run(name+", b dials", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := twoPlainNodes(t)
				p.lastIndex.Store(tt.reached)
				err := dialAs(t, p.b, tt.purpose, p.a)
				var refused *RefusedError
				if (errors.As(err, &refused) && refused.code == refusedOldCopy) != tt.old || (err != nil) != tt.old || p.failed(t) != tt.old {
					t.Errorf("dialing returned %v; a.Err is %v", err, p.a.Err())
				}
			})
		})
	}
}

// The error says what to do. After it, the old copy accepts and opens no connection, even to nodes
// that have not seen it.
func TestOldCopySaysWhatToDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoPlainNodes(t)
		p.lastIndex.Store(40)
		_ = dialAs(t, p.b, purposeRaft, p.a)
		err := p.a.Err()
		for _, want := range []string{p.a.cfg.Identity.Dir(), "old copy", "entry 40", p.b.id() + " (b:1)", "entry 100",
			"coordctl member replace " + p.a.id() + " a:1"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v\ndoes not contain %q", err, want)
			}
		}
		if err := p.b.cfg.Identity.UpdateLastSeen(nil, []raftstore.Member{{ID: "nobody"}}); err != nil {
			t.Fatal(err)
		}
		if p.b.cfg.Identity.LastSeen(p.a.id()) != 0 {
			t.Fatal("b still has an index for a")
		}
		if err := dialAs(t, p.b, purposeRaft, p.a); err == nil {
			t.Error("a accepts b")
		}
		if err := dialAs(t, p.a, purposeRaft, p.b); !errors.Is(err, ErrOldCopy) {
			t.Errorf("a dials b: %v", err)
		}
	})
}

// The index of a node counts only if it has proved its id. It has not if it only asks for NodeInfo,
// or if any node at its address was asked.
func TestOldCopyIsReportedByKnownNodesOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoPlainNodes(t)
		if _, err := p.b.NodeInfo(t.Context(), "a:1", p.a.id()); err != nil || p.failed(t) {
			t.Errorf("b asks a: %v; a.Err is %v", err, p.a.Err())
		}
		if _, err := p.a.NodeInfo(t.Context(), "b:1", ""); err != nil || p.failed(t) {
			t.Errorf("a asks any node at b's address: %v; a.Err is %v", err, p.a.Err())
		}
		if _, err := p.a.NodeInfo(t.Context(), "b:1", p.b.id()); !errors.Is(err, ErrOldCopy) || !p.failed(t) {
			t.Errorf("a asks b: %v; a.Err is %v", err, p.a.Err())
		}
	})
}

// Until a node has read its log, it refuses raft connections of members that have seen it.
func TestOldCopyCheckNeedsTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoPlainNodes(t)
		p.lastIndex.Store(seenIndex)
		p.indexKnown.Store(false)
		var refused *RefusedError
		if err := dialAs(t, p.b, purposeRaft, p.a); !errors.As(err, &refused) || refused.code != refusedStarting || p.failed(t) {
			t.Errorf("before a has read its log: %v; a.Err is %v", err, p.a.Err())
		}
		p.indexKnown.Store(true)
		if err := dialAs(t, p.b, purposeRaft, p.a); err != nil || p.failed(t) {
			t.Errorf("after a has read its log: %v; a.Err is %v", err, p.a.Err())
		}
	})
}

// With TLS only members can report an index. A certificate of the CA is not enough.
func TestOldCopyTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTLSNetwork(t)
		p := startTwoNodes(t, func(at string, change func(*MuxConfig)) *node { return g.start(at, "c1", change) })
		stranger := g.start("c:1", "c1", nil)
		if err := stranger.cfg.Identity.UpdateLastSeen(map[string]uint64{p.a.id(): seenIndex + 1}, p.a.cfg.Members()); err != nil {
			t.Fatal(err)
		}
		p.lastIndex.Store(seenIndex) // a asks b whether stranger is a member, and b reports an index too
		if err := dialAs(t, stranger, purposeRaft, p.a); !errors.Is(err, ErrNotMember) || p.failed(t) {
			t.Errorf("dialed by a node that is no member: %v; a.Err is %v", err, p.a.Err())
		}
		p.lastIndex.Store(seenIndex - 1)
		if err := dialAs(t, p.b, purposeRaft, p.a); err == nil || !p.failed(t) {
			t.Errorf("dialed by a member: %v; a.Err is %v", err, p.a.Err())
		}
	})
}

// A node asks its last known members before its raft starts.
func TestDetectOldCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoPlainNodes(t)
		p.lastIndex.Store(seenIndex)
		if err := p.a.DetectOldCopy(t.Context()); err != nil {
			t.Errorf("without known members: %v", err)
		}
		members := append(p.a.cfg.Members(), membersOf("gone")...)
		if err := p.a.cfg.Identity.SetMembers(members); err != nil {
			t.Fatal(err)
		}
		if err := p.a.DetectOldCopy(t.Context()); err != nil {
			t.Errorf("with a complete log: %v", err)
		}
		p.lastIndex.Store(seenIndex - 1)
		if err := p.a.DetectOldCopy(t.Context()); !errors.Is(err, ErrOldCopy) {
			t.Errorf("as an old copy: %v", err)
		}
	})
}

// TrackLastSeen stores what the members report, until its context ends or a member reports that
// this node is an old copy.
func TestTrackLastSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoPlainNodes(t)
		p.lastIndex.Store(seenIndex)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- p.a.TrackLastSeen(ctx) }()
		highest := uint64(0)
		for _, applied := range []uint64{5, 9, 7} {
			p.applied.Store(applied)
			highest = max(highest, applied)
			time.Sleep(lastSeenInterval)
			synctest.Wait()
			if got := p.a.cfg.Identity.LastSeen(p.b.id()); got != highest {
				t.Errorf("b has applied entry %d, and a has seen it at %d, want %d", applied, got, highest)
			}
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		p.lastIndex.Store(1)
		ctx, cancel = context.WithTimeout(t.Context(), time.Hour) // virtual time
		defer cancel()
		if err := p.a.TrackLastSeen(ctx); !errors.Is(err, ErrOldCopy) {
			t.Errorf("as an old copy: %v", err)
		}
	})
}

// An index that cannot be written is not used, and is written once the disk works again.
func TestTrackLastSeenRetriesWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := twoPlainNodes(t)
		p.lastIndex.Store(seenIndex)
		p.applied.Store(5)
		dir := p.a.cfg.Identity.Dir()
		if err := os.Rename(dir, dir+".away"); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- p.a.TrackLastSeen(ctx) }()
		time.Sleep(lastSeenInterval / 2)
		synctest.Wait()
		if got := p.a.cfg.Identity.LastSeen(p.b.id()); got != 0 || !strings.Contains(p.a.logs.String(), "cannot store the applied indexes") {
			t.Errorf("a has seen b at %d, want 0; its log: %s", got, p.a.logs.String())
		}
		if err := os.Rename(dir+".away", dir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(lastSeenInterval)
		synctest.Wait()
		if got := p.a.cfg.Identity.LastSeen(p.b.id()); got != 5 {
			t.Errorf("a has seen b at %d, want 5", got)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// The record has the indexes as "floors", and no such key if there are none.
func TestLastSeenOnDisk(t *testing.T) {
	dir, self := memberDir(t, membersOf("n2")...)
	path := filepath.Join(dir, recordFile)
	if b, err := os.ReadFile(path); err != nil || bytes.Contains(b, []byte("floors")) {
		t.Errorf("%s, %v", b, err)
	}
	id := openIdentity(t, dir)
	defer closeIdentity(t, id)
	if err := id.UpdateLastSeen(map[string]uint64{"n2": math.MaxUint64}, membersOf(self, "n2")); err != nil {
		t.Fatal(err)
	}
	var r struct {
		Floors map[string]uint64 `json:"floors"`
	}
	b, err := os.ReadFile(path)
	if err := errors.Join(err, json.Unmarshal(b, &r)); err != nil || r.Floors["n2"] != math.MaxUint64 {
		t.Errorf("%s, %v", b, err)
	}
}
