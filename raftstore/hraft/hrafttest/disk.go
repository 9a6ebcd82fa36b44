package hrafttest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/hashicorp/raft"
)

var errCrashed = errors.New("disk: the node that wrote has crashed")

// A Disk holds the state that survives a node crash: the log, the stable store and the snapshots. The
// zero value is an empty disk.
type Disk struct {
	mu           sync.Mutex
	current      *Stores // the most recently opened stores; only they may write to the disk
	logs         []*raft.Log
	stable       map[string][]byte
	snapshots    []snapshot // oldest first
	numSnapshots int        // total number of snapshots ever created
}

type snapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

// Stores implements raft's log store, stable store and snapshot store on a [Disk]. A node gets a new
// instance each time it starts.
type Stores struct{ disk *Disk }

// Open returns new stores for a node. Any further writes through previously opened stores are
// discarded.
func (d *Disk) Open() *Stores {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = &Stores{d}
	return d.current
}

// Crash discards all further writes from the current node, as if its process had been killed.
func (d *Disk) Crash() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = nil
}

// Copy returns a new Disk with a copy of d's current contents.
func (d *Disk) Copy() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Disk{logs: slices.Clone(d.logs), stable: maps.Clone(d.stable), snapshots: slices.Clone(d.snapshots), numSnapshots: d.numSnapshots}
}

// writeDisk calls f, unless the node that opened these stores has crashed.
func (s *Stores) writeDisk(f func(d *Disk) error) error {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	if s.disk.current != s {
		return errCrashed
	}
	return f(s.disk)
}

func (s *Stores) readDisk(f func(d *Disk) error) error {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	return f(s.disk)
}

// IsMonotonic implements [raft.MonotonicLogStore]. As in raft-wal, the log cannot contain gaps.
func (s *Stores) IsMonotonic() bool { return true }

// FirstIndex implements [raft.LogStore].
func (s *Stores) FirstIndex() (index uint64, err error) {
	err = s.readDisk(func(d *Disk) error {
		if len(d.logs) > 0 {
			index = d.logs[0].Index
		}
		return nil
	})
	return index, err
}

// LastIndex implements [raft.LogStore].
func (s *Stores) LastIndex() (index uint64, err error) {
	err = s.readDisk(func(d *Disk) error {
		if n := len(d.logs); n > 0 {
			index = d.logs[n-1].Index
		}
		return nil
	})
	return index, err
}

// GetLog implements [raft.LogStore].
func (s *Stores) GetLog(index uint64, l *raft.Log) error {
	return s.readDisk(func(d *Disk) error {
		if len(d.logs) == 0 || index < d.logs[0].Index || index-d.logs[0].Index >= uint64(len(d.logs)) {
			return raft.ErrLogNotFound
		}
		*l = clone(d.logs[index-d.logs[0].Index])
		return nil
	})
}

// clone returns a copy, so that the node and the disk share no memory.
func clone(l *raft.Log) raft.Log {
	c := *l
	c.Data, c.Extensions = bytes.Clone(l.Data), bytes.Clone(l.Extensions)
	return c
}

// StoreLog implements [raft.LogStore].
func (s *Stores) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore]. The entries are durable once it returns.
func (s *Stores) StoreLogs(logs []*raft.Log) error {
	return s.writeDisk(func(d *Disk) error {
		for _, l := range logs {
			if n := len(d.logs); n > 0 && l.Index != d.logs[n-1].Index+1 {
				return fmt.Errorf("disk: entry %d after %d", l.Index, d.logs[n-1].Index)
			}
			c := clone(l)
			d.logs = append(d.logs, &c)
		}
		return nil
	})
}

// DeleteRange implements [raft.LogStore]. The range must be at the beginning or the end of the log.
func (s *Stores) DeleteRange(first, last uint64) error {
	return s.writeDisk(func(d *Disk) error {
		from, _ := slices.BinarySearchFunc(d.logs, first, byIndex)
		to, _ := slices.BinarySearchFunc(d.logs, last+1, byIndex)
		if from > 0 && to < len(d.logs) {
			return fmt.Errorf("disk: range %d to %d is in the middle of the log", first, last)
		}
		d.logs = slices.Delete(d.logs, from, to)
		return nil
	})
}

func byIndex(l *raft.Log, index uint64) int { return cmp.Compare(l.Index, index) }

// Set implements [raft.StableStore]. After [Disk.Crash], it discards the write and returns nil. It
// cannot return an error, because a failure to persist the term makes raft panic. Discarding the write
// is safe because a crashed node can no longer reach its peers.
func (s *Stores) Set(key, value []byte) error {
	err := s.writeDisk(func(d *Disk) error {
		if d.stable == nil {
			d.stable = make(map[string][]byte)
		}
		d.stable[string(key)] = bytes.Clone(value)
		return nil
	})
	if errors.Is(err, errCrashed) {
		return nil
	}
	return err
}

// Get implements [raft.StableStore].
func (s *Stores) Get(key []byte) (value []byte, err error) {
	err = s.readDisk(func(d *Disk) error {
		value = bytes.Clone(d.stable[string(key)])
		return nil
	})
	return value, err
}

// SetUint64 implements [raft.StableStore].
func (s *Stores) SetUint64(key []byte, value uint64) error {
	return s.Set(key, strconv.AppendUint(nil, value, 10))
}

// GetUint64 implements [raft.StableStore].
func (s *Stores) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil || len(value) == 0 {
		return 0, err
	}
	return strconv.ParseUint(string(value), 10, 64)
}

// List implements [raft.SnapshotStore]. The newest snapshot comes first.
func (s *Stores) List() (metas []*raft.SnapshotMeta, err error) {
	err = s.readDisk(func(d *Disk) error {
		for i := len(d.snapshots) - 1; i >= 0; i-- {
			meta := d.snapshots[i].meta
			metas = append(metas, &meta)
		}
		return nil
	})
	return metas, err
}

// Open implements [raft.SnapshotStore].
func (s *Stores) Open(id string) (meta *raft.SnapshotMeta, data io.ReadCloser, err error) {
	err = s.readDisk(func(d *Disk) error {
		for _, snap := range d.snapshots {
			if snap.meta.ID == id {
				found := snap.meta
				meta, data = &found, io.NopCloser(bytes.NewReader(snap.data))
				return nil
			}
		}
		return fmt.Errorf("disk: no snapshot %s", id)
	})
	return meta, data, err
}

// Create implements [raft.SnapshotStore].
func (s *Stores) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	k := &sink{stores: s, meta: raft.SnapshotMeta{
		Version:            version,
		Index:              index,
		Term:               term,
		Configuration:      configuration,
		ConfigurationIndex: configurationIndex,
	}}
	err := s.writeDisk(func(d *Disk) error {
		d.numSnapshots++
		k.meta.ID = fmt.Sprintf("%d-%d-%d", term, index, d.numSnapshots)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return k, nil
}

// A sink is a snapshot that is being written. The snapshot is stored only when the sink is closed.
type sink struct {
	stores *Stores
	meta   raft.SnapshotMeta
	buf    bytes.Buffer
	closed bool
}

// ID implements [raft.SnapshotSink].
func (k *sink) ID() string { return k.meta.ID }

// Write implements [raft.SnapshotSink].
func (k *sink) Write(p []byte) (int, error) { return k.buf.Write(p) }

// Cancel implements [raft.SnapshotSink].
func (k *sink) Cancel() error {
	k.closed = true
	return nil
}

// Close implements [raft.SnapshotSink]. The disk keeps the two newest snapshots.
func (k *sink) Close() error {
	if k.closed {
		return nil
	}
	k.closed = true
	k.meta.Size = int64(k.buf.Len())
	return k.stores.writeDisk(func(d *Disk) error {
		d.snapshots = append(d.snapshots, snapshot{k.meta, k.buf.Bytes()})
		slices.SortStableFunc(d.snapshots, func(a, b snapshot) int {
			return cmp.Or(cmp.Compare(a.meta.Term, b.meta.Term), cmp.Compare(a.meta.Index, b.meta.Index))
		})
		if n := len(d.snapshots); n > 2 {
			d.snapshots = slices.Delete(d.snapshots, 0, n-2)
		}
		return nil
	})
}
