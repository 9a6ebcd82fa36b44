package hraft

import "sync"

// A gate counts calls in progress, and rejects new ones while it is closed. The zero value is open.
type gate struct {
	mu     sync.Mutex
	inside int
	empty  chan struct{} // nil while the gate is open; closed once no call is in progress
}

// enter reports whether a call may begin. If so, the caller must call leave.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.empty != nil {
		return false
	}
	g.inside++
	return true
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inside--; g.inside == 0 && g.empty != nil {
		close(g.empty)
	}
}

// close closes the gate, and returns a channel that is closed when the last call has left.
func (g *gate) close() (empty <-chan struct{}, wasOpen bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.empty != nil {
		return g.empty, false
	}
	g.empty = make(chan struct{})
	if g.inside == 0 {
		close(g.empty)
	}
	return g.empty, true
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.empty = nil
}
