package machine

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
	"github.com/cespare/xxhash/v2"
)

// Restore reads a snapshot written by WriteTo. It verifies the checksum, the encoding, the order of
// the records and the state hash.
func Restore(r io.Reader) (*Machine, error) {
	m, err := restore(bufio.NewReaderSize(r, ioBuffer))
	if err != nil {
		return nil, fmt.Errorf("restore: %w: %w", ErrSnapshot, err)
	}
	return m, nil
}

func restore(r *bufio.Reader) (*Machine, error) {
	in := &chunkReader{r: r, sum: xxhash.New()}
	head, err := r.Peek(len(magic10)) // every snapshot is longer than the longest first line
	if err != nil {
		return nil, err
	}
	head = head[:cmp.Or(bytes.IndexByte(head, '\n')+1, len(head))]
	version := slices.Index([]string{magic1, magic2, magic3, magic4, magic5, magic6, magic7, magic8, magic9, magic10}, string(head)) + 1
	if version == 0 {
		return nil, cmp.Or(CheckFormat(head), errors.New("the first line is not that of a snapshot"))
	}
	if err := in.readFull(make([]byte, len(head))); err != nil {
		return nil, err
	}
	m := New()
	if err := m.load(in.chunk, version); err != nil {
		return nil, err
	}
	want := in.sum.Sum64()
	var trailer [8]byte
	if _, err := io.ReadFull(r, trailer[:]); err != nil {
		return nil, err
	}
	if got := binary.LittleEndian.Uint64(trailer[:]); got != want {
		return nil, fmt.Errorf("checksum is %#x, should be %#x", want, got)
	}
	if _, err := r.ReadByte(); err != io.EOF {
		return nil, errors.New("data follows the end of the snapshot")
	}
	return m, nil
}

// CheckFormat returns ErrNewer if a snapshot has a newer format than this version can read. head is
// the beginning of the snapshot.
func CheckFormat(head []byte) error {
	var format int
	if _, err := fmt.Sscanf(string(head[:min(len(head), len(magic3))]), "coordd snapshot %d", &format); err == nil && format > latestFormat {
		return fmt.Errorf("%w: its format is newer than %d", ErrNewer, latestFormat)
	}
	return nil
}

// load reads the chunks of a snapshot of the given format into a new machine.
func (m *Machine) load(take func() (*wire.Decoder, error), version int) error {
	err := wire.ReadRecord(take, func(d *wire.Decoder) {
		m.index = d.Uint(maxUint)
		m.clock = core.Clock(d.Int())
		m.cluster = d.String()
		m.tokenFloor = core.Token(d.Uint(maxToken))
		m.lastToken = core.Token(d.Uint(maxToken))
		m.opCount = d.Uint(maxUint)
	})
	if err != nil {
		return err
	}
	if err := m.sessions.Restore(take); err != nil {
		return fmt.Errorf("sessions: %w", err)
	}
	if err := m.queues.Restore(take); err != nil {
		return fmt.Errorf("waiters: %w", err)
	}
	if err := m.locks.Restore(take); err != nil {
		return fmt.Errorf("locks: %w", err)
	}
	if version >= 2 {
		if err := m.loadRequests(take); err != nil {
			return err
		}
	}
	if version >= 3 {
		if err := m.loadRooms(take); err != nil {
			return err
		}
	}
	if version >= 5 {
		if err := m.loadVersion(take); err != nil {
			return err
		}
	}
	if version >= 4 {
		if err := m.loadRestore(take); err != nil {
			return fmt.Errorf("restore: %w", err)
		}
	}
	if version >= 6 {
		if err := m.loadSources(take); err != nil {
			return fmt.Errorf("sources: %w", err)
		}
	}
	if err := m.loadFormat7(take, version); err != nil {
		return err
	}
	if m.version >= core.VersionOfRevokeHold {
		if err := m.sessions.RestoreRecalls(take); err != nil {
			return fmt.Errorf("recalls: %w", err)
		}
	}
	if err := m.loadFormat9(take, version); err != nil {
		return err
	}
	if err := m.loadFormat10(take, version); err != nil {
		return err
	}
	if err := m.derive(); err != nil {
		return err
	}
	return m.verifyHash(take)
}

// derive recomputes the derived state that snapshots omit.
func (m *Machine) derive() error {
	if err := m.restoreHolders(); err != nil {
		return err
	}
	for id, w := range m.queues.All() {
		if w.Deadline != 0 {
			m.sessions.SetTimer(w.Deadline, id)
		}
	}
	m.shareClock()
	m.timers = m.computeTimers()
	m.ledger.Recount(m.charges)
	m.channels.CountDeliveries()
	return nil
}

// loadRequests reads the sections that were added in format 2.
func (m *Machine) loadRequests(take func() (*wire.Decoder, error)) error {
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { m.revision = d.Uint(maxUint) }); err != nil {
		return err
	}
	if err := m.sessions.RestoreRequests(take); err != nil {
		return fmt.Errorf("requests: %w", err)
	}
	return nil
}

// loadRooms reads the sections that were added in format 3.
func (m *Machine) loadRooms(take func() (*wire.Decoder, error)) error {
	if err := m.waitGroups.Restore(take); err != nil {
		return fmt.Errorf("wait groups: %w", err)
	}
	if err := m.onces.Restore(take); err != nil {
		return fmt.Errorf("onces: %w", err)
	}
	if err := m.maps.Restore(take); err != nil {
		return fmt.Errorf("maps: %w", err)
	}
	if err := m.channels.Restore(take); err != nil {
		return fmt.Errorf("channels: %w", err)
	}
	for id, n := range m.channels.Delivered() {
		if _, ok := m.sessions.State(id.Session); !ok {
			return fmt.Errorf("channels: %v has an element but no session", id)
		}
		h, _ := m.sessions.Hold(id)
		if len(h.Arms) == 0 {
			return fmt.Errorf("channels: %v has an element but no hold", id)
		}
		m.sessions.AddHeldBytes(sourceOf(id, &h), n)
	}
	return nil
}

// loadVersion reads what saveVersion emitted.
func (m *Machine) loadVersion(take func() (*wire.Decoder, error)) error {
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { m.version = d.Uint(maxUint) }); err != nil {
		return err
	}
	switch {
	case m.version <= core.FirstVersion:
		return fmt.Errorf("version %d should not be stored", m.version)
	case m.version > Version:
		return fmt.Errorf("%w: it is of version %d of the machine, this coordd knows %d", ErrNewer, m.version, Version)
	}
	return nil
}

// loadRestore reads what saveRestore emitted.
func (m *Machine) loadRestore(take func() (*wire.Decoder, error)) error {
	err := wire.ReadRecord(take, func(d *wire.Decoder) {
		m.opensAt = core.Clock(d.Int())
		m.staged = newStagedSnapshot(d.String())
		m.staged.size = d.Int()
	})
	if err != nil {
		return err
	}
	err = m.staged.pieces.Restore(take, func(d *wire.Decoder) (pieceNumber, piece) {
		return pieceNumber(d.Uint(maxUint)), piece(d.Text())
	})
	if err != nil {
		return err
	}
	if !m.hasRestoreState() && m.version == core.FirstVersion || m.opensAt < 0 {
		return fmt.Errorf("no restore is under way, but sessions open at %d", m.opensAt)
	}
	return m.checkStaged()
}

// checkStaged checks that the staged pieces have no gaps, are within the limits, and add up to the
// recorded size.
func (m *Machine) checkStaged() error {
	next, size := pieceNumber(0), int64(0)
	for n, p := range m.staged.pieces.All() {
		if n != next || len(p) > MaxPieceBytes {
			return fmt.Errorf("found piece %d with %d bytes, expected piece %d", n, len(p), next)
		}
		next++
		size += int64(len(p))
	}
	if size != m.staged.size || !canRestore(m.version, size) || size > 0 && m.staged.id == "" {
		return fmt.Errorf("restore %[2]q has %[1]d staged bytes, counted as %[3]d", size, m.staged.id, m.staged.size)
	}
	return nil
}

// loadSources reads what saveSources emitted.
func (m *Machine) loadSources(take func() (*wire.Decoder, error)) error {
	d, err := take()
	if err != nil {
		return err
	}
	n := d.Len()
	if n > MaxSources {
		return fmt.Errorf("%d sources are more than %d", n, MaxSources)
	}
	for range n {
		m.sources = append(m.sources, d.String())
	}
	if err := d.Close(); err != nil {
		return err
	}
	if m.version < core.VersionOfSources || slices.ContainsFunc(m.sources, func(id string) bool { return id == "" || len(id) > core.MaxName }) {
		return errors.New("invalid cluster id")
	}
	return nil
}

// loadFormat7 reads what saveFormat7 emitted.
func (m *Machine) loadFormat7(take func() (*wire.Decoder, error), format int) error {
	keys, _ := m.sessions.NumKeys()
	switch {
	case (format >= 7) != (m.version >= core.VersionOfLimiters), (format >= 8) != (m.version >= core.VersionOfKeys), format < 8 && keys > 0:
		return fmt.Errorf("version %d of the machine does not have format %d", m.version, format)
	case format < 7:
		return nil
	}
	if err := m.limiters.Restore(take); err != nil {
		return fmt.Errorf("limiters: %w", err)
	}
	if err := m.locks.RestoreSlots(take); err != nil {
		return fmt.Errorf("slots: %w", err)
	}
	if err := m.queues.RestoreRounds(take); err != nil {
		return fmt.Errorf("rounds: %w", err)
	}
	if err := m.channels.RestoreWithheld(take); err != nil {
		return fmt.Errorf("withheld elements: %w", err)
	}
	return nil
}

// loadFormat9 reads what saveFormat9 and saveResultData emitted.
func (m *Machine) loadFormat9(take func() (*wire.Decoder, error), format int) error {
	switch {
	case (format >= 9) != (m.version >= core.VersionOfQuotas):
		return fmt.Errorf("version %d of the machine does not have format %d", m.version, format)
	case format < 9:
		return nil
	}
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { m.wallOrigin = d.Int() }); err != nil {
		return err
	}
	m.upgradeLedger()
	if err := m.ledger.Restore(take); err != nil {
		return fmt.Errorf("quotas: %w", err)
	}
	if err := m.idle.Restore(take, decodeIdleTimer); err != nil {
		return fmt.Errorf("idle timeouts: %w", err)
	}
	if m.version >= core.VersionOfResultData {
		if err := m.sessions.RestoreData(take); err != nil {
			return fmt.Errorf("data of results: %w", err)
		}
	}
	return nil
}

// loadFormat10 reads what saveFormat10 emitted.
func (m *Machine) loadFormat10(take func() (*wire.Decoder, error), format int) error {
	switch {
	case (format >= 10) != (m.version >= core.VersionOfExactRetries):
		return fmt.Errorf("version %d of the machine does not have format %d", m.version, format)
	case format < 10:
		return nil
	}
	if err := m.sessions.RestoreUsedIDs(take); err != nil {
		return fmt.Errorf("used request IDs: %w", err)
	}
	if err := m.channels.RestoreFormat10(take); err != nil {
		return fmt.Errorf("failures in channels: %w", err)
	}
	return nil
}

// restoreHolders rebuilds each object table's record of its holders. Snapshots store this
// information only in the holds.
func (m *Machine) restoreHolders() error {
	var n [lastKind + 1]int // number of arms of each kind
	for _, h := range m.sessions.Holds() {
		for _, a := range h.Arms {
			if a.On.Kind == 0 || a.On.Kind > lastKind {
				return errors.New("a held object has an unknown kind")
			}
			n[a.On.Kind]++
		}
	}
	for _, r := range m.objectTables() {
		derived, ok := r.(interface {
			Rehold(n int, holds iter.Seq2[core.ID, core.Arm]) bool
		})
		arms := 0
		for kind := core.Lock; kind <= lastKind; kind++ {
			if m.objects(kind) == r {
				arms += n[kind]
			}
		}
		if ok && arms > 0 && !derived.Rehold(arms, m.holdsIn(r)) {
			return errors.New("an object has two incompatible holds")
		}
	}
	return nil
}

// holdsIn yields all held arms whose objects are in a table.
func (m *Machine) holdsIn(r objectTable) iter.Seq2[core.ID, core.Arm] {
	return func(yield func(core.ID, core.Arm) bool) {
		for id, h := range m.sessions.Holds() {
			for _, a := range h.Arms {
				if m.objects(a.On.Kind) == r && !yield(id, a) {
					return
				}
			}
		}
	}
}

// verifyHash compares the state hash in the snapshot with the hash of the restored state.
func (m *Machine) verifyHash(take func() (*wire.Decoder, error)) error {
	d, err := take()
	if err != nil {
		return err
	}
	var hash [8]byte
	d.Fill(hash[:])
	if err := d.Close(); err != nil {
		return err
	}
	if got := binary.LittleEndian.Uint64(hash[:]); got != m.Hash() {
		return fmt.Errorf("state hash is %#x, should be %#x", m.Hash(), got)
	}
	return nil
}
