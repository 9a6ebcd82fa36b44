package machine

import (
	"cmp"
	"io"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/wire"
	"github.com/cespare/xxhash/v2"
)

// Restore limits. They are fixed for a given state machine version (rule H1).
const (
	// MaxSnapshotBytes limits the size of a restored snapshot, in bytes. It applies only before
	// core.VersionOfLargeRestores.
	MaxSnapshotBytes = int64(1) << 30

	// MaxPieceBytes limits the size of one piece of the snapshot, in bytes.
	MaxPieceBytes = 256 << 10

	// MaxSources limits how many clusters a machine remembers as the sources of its state.
	MaxSources = 16

	// floorShift is log2 of the number of tokens that a token floor reserves for each millisecond
	// (rule C1).
	floorShift = 20

	// numberShift is log2 of the number of session IDs and revisions that a restore reserves per millisecond. After
	// a restore, both counters continue from the current wall-clock time shifted left by numberShift, so that two
	// clusters restored from one backup never issue the same values. No cluster issues more than the reserved
	// number per millisecond, and the values fit in 53 bits until 2039.
	numberShift = 12

	// restoredGap is the minimum amount by which a restore advances session IDs and revisions,
	// regardless of the wall clock. This avoids reusing values that were issued after the backup was
	// taken.
	restoredGap = 1 << 32
)

// RestoreBegin begins a restore. Later commands carry the snapshot in chunks, and RestoreFinish
// replaces the state with that snapshot (rule C1). A new restore supersedes the previous one.
//
// The state machine discards a restore that fails or is aborted. It also discards the restore if a
// session opens, because the cluster is then in use.
type RestoreBegin struct{ ID string } // 1 to session.MaxRequestID bytes

// RestorePiece adds one piece of a snapshot. A duplicate piece is ignored.
type RestorePiece struct {
	ID   string
	N    uint64 // number of the piece, from 0
	Data string // 1 to MaxPieceBytes bytes
}

// RestoreFinish replaces the state with the snapshot, provided that the cluster is empty.
type RestoreFinish struct {
	ID      string
	Size    int64  // total size of all pieces
	Sum     uint64 // xxHash64 of all pieces
	Now     int64  // the proposer's wall clock in unix milliseconds; determines the token floor
	TakenAt int64  // the wall clock when the backup was taken, in unix milliseconds
}

// RestoreAbort discards a restore.
type RestoreAbort struct{ ID string }

// SkipRestoreWait lets sessions open immediately after a restore. It is for operators who know that
// the old cluster and its clients have stopped. Its result is a RestoreResult whose OpensIn is the
// skipped time.
type SkipRestoreWait struct{}

func (*RestoreBegin) command() {}

func (*RestorePiece) command() {}

func (*RestoreFinish) command() {}

func (*RestoreAbort) command() {}

func (*SkipRestoreWait) command() {}

// A RestoreCode is the outcome of a restore command.
type RestoreCode uint8

const (
	RestoreDone        RestoreCode = iota + 1
	RestoreInvalid                 // an argument exceeds a limit
	RestoreUnready                 // the cluster has not been bootstrapped
	RestoreInUse                   // the cluster is not empty
	RestoreSuperseded              // another restore has begun, or a session has opened
	RestoreIncomplete              // a piece is missing
	RestoreTooLarge                // the snapshot exceeds MaxSnapshotBytes
	RestoreClockBehind             // the wall clock is earlier than the backup's timestamp
	RestoreDamaged                 // the pieces are not a valid snapshot
)

// RestoreResult is the result of every restore command.
type RestoreResult struct {
	Code     RestoreCode
	Reason   string      // for RestoreDamaged
	On       core.Object // for RestoreInUse: an existing object; zero if there are only sessions
	Sessions int64       // for RestoreInUse: live sessions; for RestoreFinish: sessions that it ended

	// For a successful RestoreFinish.
	From     string     // id of the cluster in the backup
	Token    core.Token // new tokens are greater than this
	OpensIn  int64      // nanoseconds until sessions can open
	Revision uint64     // new revisions are greater than this
	Replaced bool       // the state was replaced
}

// A stagedSnapshot holds the pieces of a restore in progress. It is part of the replicated state, so
// that every node has all pieces when RestoreFinish is applied, even after a leader change.
type stagedSnapshot struct {
	id     string // "" if there is no restore
	size   int64  // total size of all pieces
	pieces cow.Table[pieceNumber, piece]
}

type pieceNumber uint64

func (a pieceNumber) Compare(b pieceNumber) int { return cmp.Compare(a, b) }

func (a pieceNumber) Append(b []byte) []byte { return wire.AppendUint(b, a) }

type piece string

// Append appends the encoding of the piece.
func (p piece) Append(b []byte) []byte { return wire.AppendString(b, p) }

func newStagedSnapshot(id string) stagedSnapshot {
	return stagedSnapshot{id: id, pieces: cow.NewTable[pieceNumber, piece]()}
}

// next returns the number of the next missing piece.
func (s *stagedSnapshot) next() pieceNumber { return pieceNumber(s.pieces.Len()) }

func (s *stagedSnapshot) copy() stagedSnapshot {
	c := *s
	c.pieces = s.pieces.Copy()
	return c
}

// hash returns the hash of all pieces together.
func (s *stagedSnapshot) hash() uint64 {
	sum := xxhash.New()
	for _, p := range s.pieces.All() {
		_, _ = sum.WriteString(string(p)) // never fails
	}
	return sum.Sum64()
}

// A pieceReader reads the pieces as one stream. It deletes each piece as it reads it, so that the
// pieces and the state built from them are not both kept in memory.
type pieceReader struct {
	stage *stagedSnapshot
	next  pieceNumber
	rest  piece
}

func (r *pieceReader) Read(b []byte) (int, error) {
	for r.rest == "" {
		p, ok := r.stage.pieces.Delete(r.next)
		if !ok {
			return 0, io.EOF
		}
		r.rest = p
		r.next++
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// canRestore reports whether the given state machine version accepts a snapshot of size bytes.
func canRestore(version uint64, size int64) bool {
	return version >= core.VersionOfLargeRestores || size <= MaxSnapshotBytes
}

// Restoring reports whether a restore has staged any pieces.
func (m *Machine) Restoring() bool { return m.staged.size > 0 }

func (m *Machine) beginRestore(c *RestoreBegin) RestoreResult {
	if c.ID == "" || len(c.ID) > session.MaxRequestID {
		return RestoreResult{Code: RestoreInvalid}
	}
	if r := m.checkEmpty(); r.Code != RestoreDone {
		return r
	}
	m.staged = newStagedSnapshot(c.ID)
	return RestoreResult{Code: RestoreDone}
}

// checkEmpty checks that the cluster is empty, so that a restore does not overwrite any client's
// state.
func (m *Machine) checkEmpty() RestoreResult {
	if m.cluster == "" {
		return RestoreResult{Code: RestoreUnready}
	}
	live, _ := m.sessions.Len()
	if on, any := m.firstObject(core.Object{}); any || live > 0 {
		return RestoreResult{Code: RestoreInUse, On: on, Sessions: live}
	}
	return RestoreResult{Code: RestoreDone}
}

func (m *Machine) stagePiece(c *RestorePiece) RestoreResult {
	switch {
	case c.ID == "" || c.ID != m.staged.id:
		return RestoreResult{Code: RestoreSuperseded}
	case c.Data == "" || len(c.Data) > MaxPieceBytes:
		return RestoreResult{Code: RestoreInvalid}
	case c.N < uint64(m.staged.next()):
		return RestoreResult{Code: RestoreDone}
	case c.N > uint64(m.staged.next()):
		return RestoreResult{Code: RestoreIncomplete}
	case !canRestore(m.version, m.staged.size+int64(len(c.Data))):
		return RestoreResult{Code: RestoreTooLarge}
	}
	m.staged.pieces.Put(m.staged.next(), piece(c.Data))
	m.staged.size += int64(len(c.Data))
	return RestoreResult{Code: RestoreDone}
}

func (m *Machine) abortRestore(c *RestoreAbort) RestoreResult {
	if c.ID == "" || c.ID != m.staged.id {
		return RestoreResult{Code: RestoreSuperseded}
	}
	m.staged = newStagedSnapshot("")
	return RestoreResult{Code: RestoreDone}
}

// finishRestore replaces the state with the staged snapshot. It discards the staged pieces even if
// it fails.
func (m *Machine) finishRestore(c *RestoreFinish) RestoreResult {
	if c.ID == "" || c.ID != m.staged.id {
		return RestoreResult{Code: RestoreSuperseded}
	}
	staged := m.staged
	m.staged = newStagedSnapshot("")
	switch r := m.checkEmpty(); {
	case r.Code != RestoreDone:
		return r
	case c.Now <= 0 || c.Now > int64(MaxTokenFloor>>floorShift):
		return RestoreResult{Code: RestoreInvalid}
	case c.Now < c.TakenAt:
		return RestoreResult{Code: RestoreClockBehind}
	case c.Size != staged.size || c.Sum != staged.hash():
		return RestoreResult{Code: RestoreIncomplete}
	}
	from, err := Restore(&pieceReader{stage: &staged})
	if err != nil {
		return RestoreResult{Code: RestoreDamaged, Reason: err.Error()}
	}
	if from.cluster == "" {
		return RestoreResult{Code: RestoreDamaged, Reason: "it was taken before the cluster had an id"}
	}
	// Reject a backup that is newer than the cluster's version, even if this node can read it. Other nodes might
	// not be able to read it, and all nodes must compute the same result.
	if from.version > m.version {
		return RestoreResult{Code: RestoreDamaged, Reason: "its version is newer than the one that this cluster uses"}
	}
	out := RestoreResult{Code: RestoreDone, From: from.cluster, OpensIn: from.LongestHold(), Replaced: true}
	keys := from.savedKeys()
	out.Sessions = from.endAllSessions()
	if m.version >= core.VersionOfTokenGap {
		from.lastToken += min(tokenGap(from.lastToken, c), maxToken-from.lastToken)
	}
	m.takeOver(from, uint64(c.Now), out.OpensIn)
	m.restoreKeys(keys)
	out.Token, out.Revision = m.lastToken, m.revision
	return out
}

// tokenGap returns how many tokens a restore skips after the backup's last token. The old cluster might
// have issued those tokens after the backup was taken. The new token floor is normally higher than all of
// them, but not if the old cluster's tokens were ahead of real time because a wall clock ran fast.
//
// The gap grows with the backup's age, so two restores of one backup issue different tokens. The gap grows
// much more slowly than the floor, so the floor eventually overtakes the tokens again.
func tokenGap(last core.Token, c *RestoreFinish) core.Token {
	takenAt := max(c.TakenAt, 0)
	if int64(last>>floorShift) <= takenAt {
		return 0
	}
	return restoredGap + core.Token(c.Now-takenAt)<<numberShift
}

// LongestHold returns the longest time, in nanoseconds from now, for which any client may still rely
// on a hold. This is the maximum of each session's TTL plus its lock-delay, and of the time
// remaining in any lock-delay, minimum hold time or post-restore wait. Redis keys are excluded,
// because a restore recreates them (rule R17).
func (m *Machine) LongestHold() int64 {
	longest := max(0, int64(m.opensAt-m.clock))
	delays := map[core.SessionID]int64{}
	for id, h := range m.sessions.Holds() {
		longest = max(longest, int64(h.Since-m.clock)+h.Options.Get().MinHold)
		if h.DelayedUntil != 0 {
			longest = max(longest, int64(h.DelayedUntil-m.clock))
		} else if delay := h.Options.Get().Delay; delay > delays[id.Session] {
			delays[id.Session] = delay
		}
	}
	for s, st := range m.sessions.Sessions() {
		if l, ok := m.sessions.Lease(s); ok && !st.Ended && l.Key == nil {
			longest = max(longest, l.TTL+delays[s])
		}
	}
	return longest
}

// endAllSessions ends and removes all sessions in a backup, as if their leases had expired. It returns
// the number of sessions that were live, excluding key sessions.
//
// Nothing is granted, because all waiters are removed with their sessions. Lock-delays end
// immediately. This is safe because no session can open until those delays have elapsed.
func (m *Machine) endAllSessions() (ended int64) {
	var all []core.SessionID
	for s := range m.sessions.Sessions() {
		all = append(all, s)
	}
	ended, _ = m.sessions.Len()
	for _, s := range all {
		if _, live := m.sessions.Live(s); live {
			m.endSession(s, EndExpired)
		}
		for _, id := range unlisted(m.sessions.HoldsOf(s), nil) {
			m.release(id, EndDelayOver)
		}
		m.sessions.Forget(s)
		m.events, m.changes = m.events[:0], m.changes[:0] // no client of this cluster knows these sessions
	}
	m.serveRunnable() // no waiters are left; this only removes unused objects
	return ended
}

// takeOver adopts the objects from a backup, whose sessions must already have ended. The cluster keeps its
// own ID, clock and index. It also keeps its own ended sessions, whose clients may still ask for results.
// Afterwards, every counter is at least as high as it was in the cluster and in the backup. The now
// argument is the wall-clock time in Unix milliseconds.
func (m *Machine) takeOver(from *Machine, now uint64, wait int64) {
	numbers := now << numberShift
	if m.version < core.VersionOfNumbers {
		numbers = 0
	}
	m.sessions.SkipTo(max(from.sessions.LastID()+restoredGap, core.SessionID(numbers)))
	m.locks, m.elections, m.waitGroups, m.onces = from.locks, from.elections, from.waitGroups, from.onces
	from.channels.SetClusterLimit(m.channels.ClusterLimit())
	m.maps, m.channels, m.limiters = from.maps, from.channels, from.limiters
	m.onces.Rebase(from.clock, m.clock)
	m.channels.Rebase(from.clock, m.clock)
	m.limiters.Rebase(from.clock, m.clock)
	m.takeOverIdleTimers(from, wait)
	m.useLedger(m.ledger)
	m.upgradeLedger() // the tables have the rules of the backup's version
	m.ledger.Recount(m.charges)
	m.shareClock()
	m.timers = m.computeTimers()

	m.tokenFloor = max(m.tokenFloor, core.Token(now<<floorShift))
	m.lastToken = max(m.lastToken, from.lastToken, m.tokenFloor)
	m.opCount = max(m.opCount, from.opCount)
	m.revision = max(m.revision, from.revision+restoredGap, numbers)
	m.addSources(from)
	m.beginRestoreWait(wait)
	m.changes = m.changes[:0] // these changes refer to objects in the old state
}

// addSources records that the state comes from another cluster.
func (m *Machine) addSources(from *Machine) {
	if m.version < core.VersionOfSources {
		return
	}
	sources := []string{from.cluster}
	for _, id := range slices.Concat(from.sources, m.sources) {
		if id != m.cluster && !slices.Contains(sources, id) {
			sources = append(sources, id)
		}
	}
	m.sources = sources[:min(len(sources), MaxSources)]
}

// beginRestoreWait blocks new sessions for the given number of nanoseconds. As of version 4, a
// second restore does not shorten the first one's wait.
func (m *Machine) beginRestoreWait(wait int64) {
	if wait <= 0 {
		return
	}
	until := m.clock + core.Clock(wait)
	if m.version >= core.VersionOfSources {
		until = max(until, m.opensAt)
	}
	m.opensAt = until
}

// skipRestoreWait ends the wait after a restore. It does not affect the staged pieces of another
// restore.
func (m *Machine) skipRestoreWait() RestoreResult {
	if m.cluster == "" {
		return RestoreResult{Code: RestoreUnready}
	}
	_, left := m.checkOpensAt()
	m.opensAt = 0
	return RestoreResult{Code: RestoreDone, OpensIn: left}
}
