package stream

import (
	"sync"

	"coordd.dev/internal/core"
)

// maxReasons limits the number of unsent rejection reasons that a stream stores. Beyond the limit,
// rejections carry only an error code.
const maxReasons = 1_024

// reasons remembers why this node rejected each op. The log records only the rejection itself. The
// node keeps each explanation here until it sends the op's outcome to the client.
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
