package hraft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/failpoint"
)

// These are the keys under which raft stores its term and its vote.
const (
	keyTerm     = "CurrentTerm"
	keyVoteTerm = "LastVoteTerm"
	keyVoteFor  = "LastVoteCand"
)

// keyBallot is the key under which voteStore stores the term and the vote together, as a single value:
//
//	byte     version
//	uint32   CRC-32C of everything that follows, little endian
//	uint64   term
//	uint64   term of the last vote; 0 if there was none
//	         address of the candidate that got the vote
const (
	keyBallot     = "Ballot"
	ballotVersion = 1
	ballotHeader  = 1 + crc32.Size + 16
)

// errVoteOrder is returned if raft writes a term or a vote that conflicts with one that this node
// stored earlier.
var errVoteOrder = errors.New("refusing to vote twice; restart this node (no data was lost)")

// A ballot holds the current term and this node's most recent vote.
type ballot struct {
	term, voteTerm uint64
	voteFor        []byte // nil if there was no vote
}

// checkNext returns an error unless the next ballot may be written after b. Terms must never decrease, and each term
// may have only one vote.
func (b ballot) checkNext(next ballot) error {
	switch {
	case next.term < b.term:
		return fmt.Errorf("%w: cannot store term %d after term %d", errVoteOrder, next.term, b.term)
	case next.voteTerm < b.voteTerm:
		return fmt.Errorf("%w: cannot vote in term %d after voting in term %d", errVoteOrder, next.voteTerm, b.voteTerm)
	case next.voteTerm == b.voteTerm && !bytes.Equal(next.voteFor, b.voteFor):
		return fmt.Errorf("%w: cannot vote for %s in term %d after voting for %s", errVoteOrder, next.voteFor, b.voteTerm, b.voteFor)
	}
	return nil
}

// A voteStore is a stable store that writes a vote atomically. raft writes a vote's term first and its
// candidate second. A crash between the two writes would pair the new term with the candidate from an
// older vote. That candidate would then receive the vote for the new term, even if its log is out of
// date. voteStore also adds a checksum, which bbolt lacks, because a node with a corrupt term could
// vote twice.
//
// Its methods are safe for concurrent use and may be called in any order. A write fails if it would
// decrease the term or change a vote, and failStopStable then stops the node.
type voteStore struct {
	raft.StableStore

	mu          sync.Mutex
	current     ballot
	pendingTerm uint64 // the term of a vote whose candidate raft has not written yet; 0 if there is none
}

// openVoteStore reads the ballot. It returns ErrDamaged if there is none and mustExist is true.
func openVoteStore(store raft.StableStore, mustExist bool) (*voteStore, error) {
	b, err := store.Get([]byte(keyBallot))
	if err != nil {
		return nil, fmt.Errorf("read vote: %w", err)
	}
	v := &voteStore{StableStore: store}
	if len(b) == 0 && mustExist {
		return nil, fmt.Errorf("%w: the log exists, but the term and vote are missing", ErrDamaged)
	}
	if len(b) > 0 {
		if v.current, err = decodeBallot(b); err != nil {
			return nil, fmt.Errorf("read vote: %w", err)
		}
	}
	v.current.term = max(v.current.term, v.current.voteTerm) // older versions of coordd could write a lower term after a vote
	// The process that wrote the ballot may have exited after a failed sync, leaving the value only in the page
	// cache. Write the ballot again to force it to disk. This also syncs raft-wal's segment list, which is in the
	// same file.
	if err := v.save(v.current); err != nil {
		return nil, fmt.Errorf("write vote: %w", err)
	}
	return v, nil
}

func (b ballot) encode() []byte {
	e := append(make([]byte, 0, ballotHeader+len(b.voteFor)), ballotVersion, 0, 0, 0, 0)
	e = binary.LittleEndian.AppendUint64(e, b.term)
	e = binary.LittleEndian.AppendUint64(e, b.voteTerm)
	e = append(e, b.voteFor...)
	binary.LittleEndian.PutUint32(e[1:], crc32c(e[1+crc32.Size:]))
	return e
}

func decodeBallot(e []byte) (ballot, error) {
	if len(e) > 0 && e[0] > ballotVersion {
		return ballot{}, newerFormat("the node's term and vote are", e[0], ballotVersion)
	}
	if len(e) < ballotHeader {
		return ballot{}, fmt.Errorf("%w: the stored term and vote are truncated", ErrDamaged)
	}
	b := ballot{term: binary.LittleEndian.Uint64(e[5:]), voteTerm: binary.LittleEndian.Uint64(e[13:])}
	if b.voteTerm > 0 {
		b.voteFor = append([]byte{}, e[ballotHeader:]...)
	}
	if string(b.encode()) != string(e) {
		return ballot{}, fmt.Errorf("%w: checksum mismatch in the stored term and vote", ErrDamaged)
	}
	return b, nil
}

// save writes a ballot. If the write fails, v.current does not change.
func (v *voteStore) save(b ballot) error {
	if err := v.current.checkNext(b); err != nil {
		return err // failStopStable adds the context
	}
	failpoint.Here(failpoint.VoteUnwritten)
	if err := v.StableStore.Set([]byte(keyBallot), b.encode()); err != nil {
		return err // failStopStable adds the context
	}
	failpoint.Here(failpoint.VoteWritten)
	v.current = b
	return nil
}

// SetUint64 implements [raft.StableStore]. raft stores a vote in two calls: SetUint64 for the term,
// then Set for the candidate. SetUint64 only buffers the vote's term in memory until Set is called.
// This is safe because raft does not send the vote until both calls have returned.
func (v *voteStore) SetUint64(key []byte, value uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch string(key) {
	case keyTerm:
		b := v.current
		b.term = value
		return v.save(b)
	case keyVoteTerm:
		v.pendingTerm = value
		return nil
	}
	return v.StableStore.SetUint64(key, value)
}

// Set implements [raft.StableStore].
func (v *voteStore) Set(key, value []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if string(key) != keyVoteFor {
		return v.StableStore.Set(key, value)
	}
	b := v.current
	b.voteTerm, b.voteFor = v.pendingTerm, append([]byte{}, value...)
	if err := v.save(b); err != nil {
		return err
	}
	v.pendingTerm = 0
	return nil
}

// GetUint64 implements [raft.StableStore].
func (v *voteStore) GetUint64(key []byte) (uint64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch string(key) {
	case keyTerm:
		return v.current.term, nil
	case keyVoteTerm:
		return v.current.voteTerm, nil
	}
	return v.StableStore.GetUint64(key)
}

// Get implements [raft.StableStore].
func (v *voteStore) Get(key []byte) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if string(key) == keyVoteFor {
		return v.current.voteFor, nil
	}
	return v.StableStore.Get(key)
}
