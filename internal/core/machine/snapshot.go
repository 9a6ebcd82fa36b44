package machine

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

// A snapshot begins with a line that names its format. The line is followed by chunks, each prefixed with
// its length as a uvarint. The chunks contain the machine's scalar fields, the records of each table, and
// the state hash. The last eight bytes are the xxHash64 of everything before them, little-endian.
//
// In the comments below, "version" means the state machine version.
const (
	magic1 = "coordd snapshot 1\n"
	magic2 = "coordd snapshot 2\n" // adds requests and revisions
	magic3 = "coordd snapshot 3\n" // adds wait groups, onces, maps and channels
	magic4 = "coordd snapshot 4\n" // adds a restore in progress; used by version 1
	magic5 = "coordd snapshot 5\n" // adds the version number; used by versions 2 and 3
	magic6 = "coordd snapshot 6\n" // adds Machine.sources; used by versions 4 and 5
	magic7 = "coordd snapshot 7\n" // adds limiters, slots, rounds and withheld elements; used by version 6
	magic8 = "coordd snapshot 8\n" // adds Redis keys to leases; used by versions 7 and 8
	magic9 = "coordd snapshot 9\n" // adds record owners, quotas and idle timeouts; used by versions 9 to 11

	magic10 = "coordd snapshot 10\n" // adds the digests of requests, used request IDs and failed jobs; used from version 12

	latestFormat = 10

	maxChunk = 16 << 20 // far more than the largest record, a waiter with core.MaxArms arms
	ioBuffer = 64 << 10
)

var (
	// ErrSnapshot means that a snapshot cannot be restored.
	ErrSnapshot = errors.New("bad snapshot")

	// ErrNewer means that the snapshot was written by a newer state machine version. The snapshot is
	// not corrupt: its checksum was verified when it was stored or sent.
	ErrNewer = errors.New("a later version of coordd wrote it")
)

// A Snapshot is a copy of a Machine as of one log entry. Another goroutine may use the snapshot while
// the Machine continues to apply entries.
type Snapshot struct{ m Machine }

// Snapshot returns a copy of the current state in constant time.
func (m *Machine) Snapshot() *Snapshot {
	c := *m
	c.sessions, c.queues, c.locks = m.sessions.Copy(), m.queues.Copy(), m.locks.Copy()
	c.elections = m.elections.Copy()
	c.waitGroups, c.onces, c.maps, c.channels = m.waitGroups.Copy(), m.onces.Copy(), m.maps.Copy(), m.channels.Copy()
	c.limiters, c.timers, c.staged, c.shortened = m.limiters.Copy(), m.timers.copy(), m.staged.copy(), nil
	c.runnable, c.events, c.releases, c.changed, c.changes = m.runnable.Copy(), nil, nil, nil, nil
	c.uncheckedArms, c.digested, c.idle = nil, nil, m.idle.Copy()
	s := &Snapshot{c}
	s.m.useLedger(m.ledger.Copy())
	return s
}

// Hash returns the state hash of the snapshot.
func (s *Snapshot) Hash() uint64 { return s.m.Hash() }

// A SnapshotInfo summarizes a snapshot for display.
type SnapshotInfo struct {
	Cluster     string
	Index       uint64 // index of the last entry
	Clock       core.Clock
	Token       core.Token // last token that was granted
	Sessions    int64      // live sessions
	LongestHold int64      // result of Machine.LongestHold
	Hash        uint64
}

// Info summarizes the snapshot. It reads all sessions and holds.
func (s *Snapshot) Info() SnapshotInfo {
	m := &s.m
	sessions, _ := m.sessions.Len()
	return SnapshotInfo{m.cluster, m.index, m.clock, m.lastToken, sessions, m.LongestHold(), m.Hash()}
}

// WriteTo writes the snapshot in the format that the cluster's version can read.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) {
	out := &countingWriter{to: w}
	sum := xxhash.New()
	buf := bufio.NewWriterSize(io.MultiWriter(out, sum), ioBuffer)
	var head [binary.MaxVarintLen64]byte
	emit := func(chunk []byte) error {
		n := binary.PutUvarint(head[:], uint64(len(chunk)))
		_, err := buf.Write(head[:n])
		if err == nil {
			_, err = buf.Write(chunk)
		}
		return err
	}
	m := &s.m
	if _, err := buf.WriteString(m.magic()); err != nil {
		return out.n, fmt.Errorf("write snapshot: %w", err)
	}
	err := errors.Join(
		emit(m.scalars(nil)),
		m.sessions.Save(emit), m.queues.Save(emit), m.locks.Save(emit),
		emit(wire.AppendUint(nil, m.revision)), m.sessions.SaveRequests(emit),
		m.waitGroups.Save(emit), m.onces.Save(emit), m.maps.Save(emit), m.channels.Save(emit),
		m.saveVersion(emit), m.saveRestore(emit), m.saveSources(emit), m.saveFormat7(emit), m.saveRecalls(emit), m.saveFormat9(emit),
		m.saveResultData(emit), m.saveFormat10(emit),
		emit(binary.LittleEndian.AppendUint64(nil, m.Hash())),
		buf.Flush(),
	)
	if err == nil {
		_, err = out.Write(binary.LittleEndian.AppendUint64(nil, sum.Sum64()))
	}
	if err != nil {
		return out.n, fmt.Errorf("write snapshot: %w", err)
	}
	return out.n, nil
}

// saveVersion emits the version if the format includes it.
func (m *Machine) saveVersion(emit func([]byte) error) error {
	if m.version == core.FirstVersion {
		return nil
	}
	return emit(wire.AppendUint(nil, m.version))
}

func (m *Machine) restoreScalars(b []byte) []byte {
	b = wire.AppendInt(b, m.opensAt)
	b = wire.AppendString(b, m.staged.id)
	return wire.AppendInt(b, m.staged.size)
}

// saveRestore emits the state of a restore if the format includes it.
func (m *Machine) saveRestore(emit func([]byte) error) error {
	if !m.hasRestoreState() && m.version == core.FirstVersion {
		return nil // the format has no such field
	}
	if err := emit(m.restoreScalars(nil)); err != nil {
		return err
	}
	return m.staged.pieces.Save(emit)
}

func (m *Machine) appendSources(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(m.sources)))
	for _, id := range m.sources {
		b = wire.AppendString(b, id)
	}
	return b
}

// saveSources emits the IDs of the clusters that the state was restored from, if the format includes them.
func (m *Machine) saveSources(emit func([]byte) error) error {
	if m.version < core.VersionOfSources {
		return nil
	}
	return emit(m.appendSources(nil))
}

// saveFormat7 emits the tables that format 7 adds.
func (m *Machine) saveFormat7(emit func([]byte) error) error {
	if m.version < core.VersionOfLimiters {
		return nil
	}
	return errors.Join(m.limiters.Save(emit), m.locks.SaveSlots(emit), m.queues.SaveRounds(emit), m.channels.SaveWithheld(emit))
}

// saveRecalls emits the table of recalled holds, which state machine version 8 adds. The table needs no
// new snapshot format: the version number comes earlier in the snapshot, and a coordd that does not
// support that version stops reading there.
func (m *Machine) saveRecalls(emit func([]byte) error) error {
	if m.version < core.VersionOfRevokeHold {
		return nil
	}
	return m.sessions.SaveRecalls(emit)
}

// saveFormat9 emits the tables that format 9 adds.
func (m *Machine) saveFormat9(emit func([]byte) error) error {
	if m.version < core.VersionOfQuotas {
		return nil
	}
	return errors.Join(emit(wire.AppendInt(nil, m.wallOrigin)), m.ledger.Save(emit), m.idle.Save(emit))
}

// saveResultData emits the data of the stored results, a table that state machine version 11 adds. The
// table needs no new snapshot format; see saveRecalls.
func (m *Machine) saveResultData(emit func([]byte) error) error {
	if m.version < core.VersionOfResultData {
		return nil
	}
	return m.sessions.SaveData(emit)
}

// saveFormat10 emits the tables that format 10 adds.
func (m *Machine) saveFormat10(emit func([]byte) error) error {
	if m.version < core.VersionOfExactRetries {
		return nil
	}
	return errors.Join(m.sessions.SaveUsedIDs(emit), m.channels.SaveFormat10(emit))
}

// A countingWriter counts the bytes written through it.
type countingWriter struct {
	to io.Writer
	n  int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}
