package client

import (
	"slices"
	"sync"

	"coordd.dev/internal/core"
)

// A sendQueue passes encoded elements from the caller of SendAll to its sender. It has room for two
// batches, so that the next one fills up while the current one is in flight.
type sendQueue struct {
	mu       sync.Mutex
	changed  sync.Cond
	elements [][]byte
	bytes    int
	closed   bool
}

func newSendQueue() *sendQueue {
	q := new(sendQueue)
	q.changed.L = &q.mu
	return q
}

// push appends an element, and then blocks until there is room for another. It returns false if q is
// closed.
func (q *sendQueue) push(element []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.elements = append(q.elements, element)
	q.bytes += len(element)
	q.changed.Broadcast()
	for !q.closed && (len(q.elements) >= 2*core.MaxBatch || q.bytes >= 2*core.MaxBatchBytes) {
		q.changed.Wait()
	}
	return !q.closed
}

// peek returns up to limit elements from the front of q, without exceeding a batch's byte limit. It blocks while q
// is empty and open.
func (q *sendQueue) peek(limit int) [][]byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.closed && len(q.elements) == 0 {
		q.changed.Wait()
	}
	n := 0
	for size := 0; n < min(limit, len(q.elements)); n++ {
		if size += len(q.elements[n]); size > core.MaxBatchBytes {
			break
		}
	}
	return slices.Clone(q.elements[:n])
}

// drop removes the first n elements.
func (q *sendQueue) drop(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.elements[:n] {
		q.bytes -= len(e)
	}
	clear(q.elements[:n])
	q.elements = q.elements[n:]
	q.changed.Broadcast()
}

// close unblocks push and peek. Either side calls it when it stops.
func (q *sendQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.changed.Broadcast()
}
