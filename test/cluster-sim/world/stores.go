package world

import (
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore/hraft/hrafttest"
)

// stores is a disk as one process sees it. Writes take time and can fail, and the ledger checks them.
type stores struct {
	*hrafttest.Stores
	w    *world
	node *nodeProcess
	disk *disk

	restored atomic.Uint64 // the last entry of the snapshot that the process has restored last

	mu         sync.Mutex
	writes     []*write // that have begun and not ended
	own        int      // number of snapshots of this node that are being written
	installing int      // number of snapshots of a leader that are being written or restored
}

// A write takes effect when it ends. If its process dies before, a part of it may.
type write struct {
	situation situation // of such a death; may be empty
	bytes     int       // the space that it needs
	do        func(part float64) error
}

// write waits for the disk, and then calls do with 1.
func (s *stores) write(e event, l latency, w *write) error {
	s.mu.Lock()
	s.writes = append(s.writes, w)
	s.mu.Unlock()
	s.w.announce(e, s.node)
	time.Sleep(s.w.slow().sync + s.w.draw(l) + s.w.stallWrite(time.Duration(s.node.diskDelay.Load())))
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.writes {
		if s.writes[i] == w {
			s.writes = append(s.writes[:i], s.writes[i+1:]...)
			break
		}
	}
	switch {
	case !s.node.alive():
		return syscall.EIO
	case s.node.diskFails.Load():
		_ = w.do(s.w.float() * 1.5)
		return syscall.EIO
	}
	if err := s.allocate(w.bytes); err != nil {
		_ = w.do(s.w.float())
		return err
	}
	return w.do(1)
}

// MakeRoom implements hraft.BoundedStore.
func (s *stores) MakeRoom(size int64) (missing int64) {
	if d := s.node.server.volume.full.Load(); d != nil && d.foreseen {
		return size + 1
	}
	return 0
}

func (s *stores) allocate(n int) error {
	err := s.node.server.volume.allocate(n)
	if err != nil {
		s.node.noSpace.Store(true)
	}
	return err
}

// crash is called when the process has died. It decides how much of the unfinished writes is on the disk.
func (s *stores) crash(r *rand.Rand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.installing > 0 {
		s.w.reach(crashInInstall)
	}
	for _, w := range s.writes {
		if w.situation != "" {
			s.w.reach(w.situation)
		}
		_ = w.do(2 * r.Float64())
	}
	s.disk.Crash()
}

// atomically returns the function of a write that happens completely or not at all.
func atomically(do func() error) func(float64) error {
	return func(part float64) error {
		if part < 1 {
			return nil
		}
		return do()
	}
}

// StoreLog implements raft.LogStore.
func (s *stores) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *stores) StoreLogs(logs []*raft.Log) error {
	if !s.node.alive() {
		return syscall.EIO
	}
	e := eventWrite
	if elected, configures := s.node.ledger.storing(s.disk, logs); elected {
		e = eventElected
	} else if configures {
		e = eventMembers
	}
	const header = 32
	size := 0
	for _, l := range logs {
		size += header + len(l.Data)
	}
	return s.write(e, s.w.plan.disk, &write{crashInWrite, size, func(part float64) error {
		return s.Stores.StoreLogs(logs[:int(min(part, 1)*float64(len(logs)))])
	}})
}

// DeleteRange implements raft.LogStore.
func (s *stores) DeleteRange(first, last uint64) error {
	if !s.node.alive() {
		return syscall.EIO
	}
	s.node.ledger.deleting(s.disk, first, last)
	return s.write(eventDelete, s.w.plan.disk, &write{do: atomically(func() error {
		defer s.node.ledger.deleted(s.disk)
		return s.Stores.DeleteRange(first, last)
	})})
}

// Set implements raft.StableStore.
func (s *stores) Set(key, value []byte) error {
	return s.write(eventVote, s.w.plan.disk, &write{crashInVote, len(value), atomically(func() error { return s.Stores.Set(key, value) })})
}

// Open implements raft.SnapshotStore.
func (s *stores) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	time.Sleep(s.w.draw(s.w.plan.disk))
	return s.Stores.Open(id)
}

// Create implements raft.SnapshotStore.
func (s *stores) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	inner, err := s.Stores.Create(v, index, term, c, configIndex, t)
	if err != nil {
		return nil, err
	}
	k := &sink{SnapshotSink: inner, stores: s, at: position{index, term}, members: c.Servers, open: &s.installing}
	e := eventInstall
	if s.node.ledger.has(s.disk, k.at) {
		k.open, e = &s.own, eventSnapshot
	}
	s.mu.Lock()
	if *k.open++; s.own > 0 && s.installing > 0 {
		s.w.reach(installRacesOwn)
	}
	s.mu.Unlock()
	s.w.announce(e, s.node)
	time.Sleep(s.w.draw(s.w.plan.snapshotTime))
	return k, nil
}

// A sink is a snapshot that is being written.
type sink struct {
	raft.SnapshotSink
	*stores
	at      position
	members []raft.Server
	open    *int // the counter in stores; nil when the sink has ended
}

func (k *sink) end() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.open != nil {
		*k.open--
		k.open = nil
	}
}

// Write implements raft.SnapshotSink.
func (k *sink) Write(p []byte) (int, error) {
	if err := k.allocate(len(p)); err != nil {
		return 0, err
	}
	return k.SnapshotSink.Write(p)
}

// Cancel implements raft.SnapshotSink.
func (k *sink) Cancel() error {
	k.end()
	return k.SnapshotSink.Cancel()
}

// Close implements raft.SnapshotSink.
func (k *sink) Close() error {
	if k.open == nil {
		return nil
	}
	defer k.end()
	e, verb := eventSnapshot, "has taken a snapshot"
	if k.open == &k.installing {
		e, verb = eventInstall, "has received a snapshot"
		k.w.reach(snapshotInstalled)
	}
	return k.write(e, k.w.plan.disk, &write{do: atomically(func() error {
		if restored := k.restored.Load(); k.at.index < restored {
			k.w.failf("snapshots get newer", "%s completes a snapshot at entry %d after it has restored one at entry %d.", k.node.host, k.at.index, restored)
		}
		k.node.ledger.snapshotting(k.disk, k.at, k.members)
		k.w.notef(k.node.host, "%s at entry %d", verb, k.at.index)
		return k.SnapshotSink.Close()
	})})
}

// A watchedStable tells the ledger the term of a node.
type watchedStable struct {
	raft.StableStore
	*ledger
	disk *disk
}

// SetUint64 implements raft.StableStore.
func (s watchedStable) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" {
		s.setTerm(s.disk, value)
	}
	return s.StableStore.SetUint64(key, value)
}
