package hraft

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// maxEagerBytes is the size above which lazyLog omits a command entry's data. It limits the data in
// raft's apply queue to 8 MiB.
const maxEagerBytes = 1 << 10

// A lazyLog omits the data of large command entries when raft reads them. raft limits its buffers only
// by the number of entries: 64 per follower and 8,192 in its apply queue, which could take gigabytes.
//
// raft never inspects a command. It passes the entry to fsm or checkedTransport, which call loadEntry
// just before they need the data.
type lazyLog struct{ *overlappedLog }

// GetLog implements [raft.LogStore].
func (s lazyLog) GetLog(index uint64, l *raft.Log) error {
	err := s.overlappedLog.GetLog(index, l)
	if l.Type == raft.LogCommand && len(l.Data) > maxEagerBytes {
		l.Data = nil
	}
	return err
}

// lacksData reports whether lazyLog has omitted the data of l. An entry without a checksum is a new proposal that was
// never read from the log, so nothing was omitted from it.
func lacksData(l *raft.Log) bool {
	return l.Type == raft.LogCommand && l.Data == nil && len(l.Extensions) > 0
}

// loadEntry returns l with its data. It fails if the entry has been deleted or replaced. It does not
// modify l, because raft would keep the data in memory.
func loadEntry(log raft.LogStore, l *raft.Log) (*raft.Log, error) {
	if !lacksData(l) {
		return l, nil
	}
	loaded := new(raft.Log)
	err := log.GetLog(l.Index, loaded)
	if err == nil && loaded.Term != l.Term {
		err = raft.ErrLogNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read log entry %d: %w", l.Index, err)
	}
	return loaded, nil
}
