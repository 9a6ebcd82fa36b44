package stream

import (
	"sync"

	"coordd.dev/internal/core"
)

// maxReasons limits how many explanations a stream stores for rejected ops whose outcomes have not been sent yet. If
// more ops are rejected, the client receives only an error code for the additional ones.
const maxReasons = 1_024

// reasons stores this node's explanation for each rejected op until the op's outcome is sent to the
// client. It is needed because the log records only that an op was rejected, not why.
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
