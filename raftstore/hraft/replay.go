//go:build !windows

package hraft

import (
	"fmt"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// Replay rebuilds a node's state in a new state machine by restoring the latest snapshot and applying
// the rest of the log. It returns the index and term of the last entry. Use it for disaster recovery
// when the rest of the cluster is lost.
//
// Replay also applies any uncommitted entries at the end of the log. The callers that proposed them
// saw an unknown outcome.
//
// The disk must not be in use by an Engine.
func Replay(disk *Disk, machine raftstore.Machine) (index, term uint64, err error) {
	failure := newFailure()
	f := newFSM(machine, failure)
	f.onUnreadable = failure.report
	log, snapshots := checksumLog{disk.LogStore}, positionedStore{disk.SnapshotStore, failure.report}
	f.log = log
	if err := deleteStaleLog(log, snapshots); err != nil {
		return 0, 0, fmt.Errorf("replay: %w", err)
	}
	if err := restoreNewest(f, snapshots); err != nil {
		return 0, 0, fmt.Errorf("replay: %w", err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return 0, 0, fmt.Errorf("replay: read last index of log: %w", err)
	}
	for i := f.position().index + 1; i <= last; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return 0, 0, fmt.Errorf("replay: read entry %d: %w", i, err)
		}
		f.Apply(&l)
		if err := failure.get(); err != nil {
			return 0, 0, fmt.Errorf("replay: %w", err)
		}
	}
	at := f.position()
	return at.index, at.term, nil
}

// restoreNewest restores the newest snapshot, if there is one.
func restoreNewest(f *fsm, snapshots positionedStore) error {
	metas, err := snapshots.List()
	if err != nil || len(metas) == 0 {
		return err
	}
	_, source, err := snapshots.Open(metas[0].ID)
	if err != nil {
		return err
	}
	defer source.Close()
	return f.Restore(source)
}
