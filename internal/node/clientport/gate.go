package clientport

import "runtime"

// readsPerTurn is how many reads pass a gate before the node's other work gets a turn. Their requests need a few
// milliseconds of CPU time.
const readsPerTurn = 32

// A gate keeps a burst of client requests out of Go's run queue, which has no priorities. If thousands of connections
// became readable together, Raft's messages would otherwise wait for all of their requests, and the leader would lose its
// term. Instead, the readers wait at the gate in FIFO order. They wait only while other goroutines are runnable.
type gate struct {
	passed chan uint // holds the number of callers so far, unless one is passing
}

func newGate() gate {
	g := gate{make(chan uint, 1)}
	g.passed <- 0
	return g
}

// pass returns when the caller may process what it has read.
func (g gate) pass() {
	n := <-g.passed + 1
	if n%readsPerTurn == 0 {
		runtime.Gosched()
	}
	g.passed <- n
}
