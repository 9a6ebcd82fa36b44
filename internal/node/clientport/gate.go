package clientport

import "runtime"

// readsPerTurn is the number of reads that pass through a gate before it yields to the node's other
// goroutines. Handling that many requests takes a few milliseconds of CPU time.
const readsPerTurn = 32

// A gate keeps a burst of client requests out of Go's run queue, which has no priorities. If thousands of connections
// became readable together, Raft's messages would otherwise wait for all of their requests, and the leader would lose its
// term. Instead, the readers wait at the gate in FIFO order. They wait only while other goroutines are runnable.
type gate struct {
	passed chan uint // acts as a lock, and holds the number of calls to pass; empty while one is running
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
