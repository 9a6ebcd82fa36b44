package enginetest

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/latest"
)

// poison is a command that a history rejects.
const poison = "poison"

var errPoison = errors.New("poisoned")

// A history is a Machine that records all its commands.
type history struct {
	length  *latest.Value[int] // tracks len(state.Commands)
	entries *latest.Value[int] // tracks state.Entries

	mu       sync.Mutex
	state    state
	restores int
}

// A state is the replicated part of a history.
type state struct {
	Commands []string
	Index    uint64 // index of the last entry
	Clock    time.Duration
	Entries  int
}

func newHistory() *history { return &history{length: latest.New(0), entries: latest.New(0)} }

// Apply implements [raftstore.Machine]. Each command's result is its zero-based position in the
// history.
func (h *history) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if index <= h.state.Index {
		return nil, fmt.Errorf("entry %d after %d", index, h.state.Index)
	}
	for _, c := range e.Commands {
		if string(c) == poison {
			return nil, errPoison
		}
	}
	h.state.Index = index
	h.state.Clock += e.Increment
	h.state.Entries++
	results := make([]any, len(e.Commands))
	for i, c := range e.Commands {
		results[i] = len(h.state.Commands)
		h.state.Commands = append(h.state.Commands, string(c))
	}
	h.length.Set(len(h.state.Commands))
	h.entries.Set(h.state.Entries)
	return results, nil
}

// Snapshot implements [raftstore.Machine].
func (h *history) Snapshot() raftstore.Snapshot { return h.current() }

// current returns the current state. The command list is append-only, so it does not need to be
// copied.
func (h *history) current() state {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.state
	s.Commands = slices.Clip(s.Commands)
	return s
}

// Persist implements [raftstore.Snapshot].
func (s state) Persist(w io.Writer) error { return gob.NewEncoder(w).Encode(s) }

// Restore implements [raftstore.Machine].
func (h *history) Restore(r io.Reader) error {
	var s state
	if err := gob.NewDecoder(r).Decode(&s); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.state = s
	h.restores++
	h.length.Set(len(s.Commands))
	h.entries.Set(s.Entries)
	return nil
}

// restored returns how many times Restore has succeeded.
func (h *history) restored() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.restores
}
