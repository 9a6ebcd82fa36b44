package clientport

import "runtime"

// readsPerTurn is the number of reads that pass through a gate before it yields to the node's other
// goroutines. Handling that many requests takes a few milliseconds of CPU time.
const readsPerTurn = 32

// A gate keeps a burst of client requests out of Go's run queue, which has no priorities. Without the gate, if
// thousands of connections became readable at once, Raft's messages would wait behind all of those requests, and the
// leader would lose its leadership. With the gate, the goroutines that read requests wait their turn in FIFO order.
// They wait only while other goroutines are runnable.
type gate struct {
	// The passed channel holds one value: the number of times that the pass method has been called. It also acts as
	// a lock, because the method takes the value out while it runs.
	passed chan uint
}

func newGate() gate {
	g := gate{make(chan uint, 1)}
	g.passed <- 0
	return g
}

// pass blocks until the caller may process the data that it has read.
func (g gate) pass() {
	n := <-g.passed + 1
	if n%readsPerTurn == 0 {
		runtime.Gosched()
	}
	g.passed <- n
}
