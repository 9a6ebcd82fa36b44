package keys

import (
	"maps"
	"sync"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core/keyop"
)

// maxHints limits the locks of which a node knows more than its replica. Ops on further locks get a check.
const maxHints = 4_096

// hints let a follower guess that an op will succeed, and so save the check at the leader (rule R7). The log
// decides in any case: a wrong guess only costs an entry.
//
// The replica alone would guess badly, because a follower learns of a commit only with the next entry or after a
// pause. It would not know the key that a client has just taken, and would show a free lock to all clients that
// poll. So a hint overrides the replica until that has caught up. The zero value has no hints.
type hints struct {
	mu      sync.Mutex
	byName  map[string]hint
	sweptAt uint64 // the index of the replica when outdated hints were last removed
}

// A hint is what a node knows of a lock. With neither free nor held, no op is expected to succeed.
type hint struct {
	until      uint64 // the index from which the replica knows as much
	free, held bool
	value      uint64 // if held, the hash of the key's value
}

// guess reports whether an op on one key will probably succeed. applied is the index of the replica, and
// replicaAllows is its opinion. After true, the answer for that lock is false until noteChange or the next entry.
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

// noteChange notes that an op has changed its one key in the entry with this index.
func (h *hints) noteChange(op *keyop.Op, index, applied uint64) {
	value, free := op.Compare, op.Verb == keyop.Free
	if op.Verb == keyop.Take || op.SetValue {
		value = op.Value
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.put(op.Names[0], hint{until: index, free: free, held: !free, value: xxhash.Sum64String(value)}, applied)
}

// put stores a hint, and reports whether there was room. It requires mu.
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
