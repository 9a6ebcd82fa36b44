package keys

import (
	"maps"
	"sync"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core/keyop"
)

// maxHints limits the number of locks for which a node keeps hints. Ops on additional locks are checked by the leader.
const maxHints = 4_096

// A hints value lets a follower predict that an op will succeed, so that the follower can skip the leader's check
// (rule R7). The log still decides the outcome, so a wrong prediction only costs a log entry.
//
// Predictions from the replica alone would be poor, because a follower learns of a commit only with the next entry or
// after a delay. The replica would not yet contain a key that a client has just acquired, so every polling client
// would see a free lock. A hint therefore overrides the replica until the replica has caught up. The zero value has no
// hints.
type hints struct {
	mu      sync.Mutex
	byName  map[string]hint
	sweptAt uint64 // the replica's index when outdated hints were last removed
}

// A hint is this node's latest knowledge about a lock. If neither free nor held is set, no op is expected to succeed.
type hint struct {
	until      uint64 // the hint is obsolete once the replica reaches this index
	free, held bool
	value      uint64 // if held, the hash of the key's value
}

// guess reports whether an op on a single key is likely to succeed. The applied argument is the replica's log index,
// and the replicaAllows callback makes the prediction from the replica alone. Once guess has returned true for a lock,
// it returns false for that lock until noteChange is called or the next entry is applied.
func (h *hints) guess(op *keyop.Op, applied uint64, replicaAllows func() bool) bool {
	name := op.Names[0]
	h.mu.Lock()
	known := h.byName[name]
	h.mu.Unlock()
	if current := known.until > applied; current && !known.allows(op) || !current && !replicaAllows() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byName[name] == known && h.put(name, hint{until: max(known.until, applied+1)}, applied)
}

func (k hint) allows(op *keyop.Op) bool {
	if op.Verb == keyop.Take {
		return k.free
	}
	return k.held && (op.Match != keyop.MatchValue || xxhash.Sum64String(op.Compare) == k.value)
}

// noteChange records that a single-key op changed its key in the entry at index.
func (h *hints) noteChange(op *keyop.Op, index, applied uint64) {
	value, free := op.Compare, op.Verb == keyop.Free
	if op.Verb == keyop.Take || op.SetValue {
		value = op.Value
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.put(op.Names[0], hint{until: index, free: free, held: !free, value: xxhash.Sum64String(value)}, applied)
}

// put stores a hint, and reports whether there was room. The caller must hold mu.
func (h *hints) put(name string, k hint, applied uint64) bool {
	if len(h.byName) == maxHints && applied > h.sweptAt {
		maps.DeleteFunc(h.byName, func(_ string, old hint) bool { return old.until <= applied })
		h.sweptAt = applied
	}
	if len(h.byName) == maxHints {
		return false
	}
	if h.byName == nil {
		h.byName = make(map[string]hint)
	}
	h.byName[name] = k
	return true
}
