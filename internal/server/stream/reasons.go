package stream

import (
	"sync"

	"coordd.dev/internal/core"
)

// maxReasons is how many refusals of one stream can be on their way with a reason. Further ones have only their code.
const maxReasons = 1_024

// reasons keeps why this node has refused ops, until their outcomes are sent. The log has only the refusal.
type reasons struct {
	mu    sync.Mutex
	bySeq map[core.Seq]string
}

func (r *reasons) add(seq core.Seq, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bySeq == nil {
		r.bySeq = make(map[core.Seq]string)
	}
	if len(r.bySeq) < maxReasons {
		r.bySeq[seq] = why
	}
}

// take removes and returns the reason for an op, or returns "".
func (r *reasons) take(seq core.Seq) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	why := r.bySeq[seq]
	delete(r.bySeq, seq)
	return why
}
