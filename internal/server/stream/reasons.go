package stream

import (
	"sync"

	"coordd.dev/internal/core"
)

// maxReasons limits the pending explanations per stream. Further rejections are sent with only a code.
const maxReasons = 1_024

// reasons stores why this node rejected each op until the op's outcome is sent. The log records the
// rejection but not its reason.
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
