package stream

import (
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server/protocol"
)

// maxFiltered limits the pending ops in a waiterFilter. Further ops receive complete descriptions.
const maxFiltered = 1_024

// A waiterFilter implements Describe.omit_waiters. The option affects only the response, so it is not
// replicated.
type waiterFilter struct {
	mu      sync.Mutex
	pending map[core.Seq]bool
}

// register remembers which of the ops set omit_waiters.
func (f *waiterFilter) register(ops []*coordv1.Op) {
	for _, op := range ops {
		if !op.GetDescribe().GetOmitWaiters() {
			continue
		}
		f.mu.Lock()
		if f.pending == nil {
			f.pending = make(map[core.Seq]bool)
		}
		if len(f.pending) < maxFiltered {
			f.pending[core.Seq(op.GetSeq())] = true
		}
		f.mu.Unlock()
	}
}

// apply removes the waiters from the outcomes of registered ops, and forgets those ops.
func (f *waiterFilter) apply(outcomes []protocol.Outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := 0; i < len(outcomes) && len(f.pending) > 0; i++ {
		o := &outcomes[i]
		if f.pending[o.Seq] && o.Description != nil {
			d := *o.Description
			d.Waiters = nil
			o.Description = &d
		}
		delete(f.pending, o.Seq)
	}
}
