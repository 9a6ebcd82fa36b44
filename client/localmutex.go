package client

import "sync/atomic"

// A localMutex is a process-local mutex. Unlike [sync.Mutex], it serves waiters in FIFO order and can
// report whether there are any. Its waiters also count as durably blocked in a testing/synctest
// bubble.
type localMutex struct {
	n       atomic.Int32  // counts the owner and all waiters
	handOff chan struct{} // capacity 1
}

func (m *localMutex) lock() {
	if m.n.Add(1) > 1 {
		<-m.handOff
	}
}

func (m *localMutex) tryLock() bool { return m.n.CompareAndSwap(0, 1) }

// unlock releases the mutex, handing it directly to the next waiter, if any.
func (m *localMutex) unlock() {
	if m.n.Add(-1) > 0 {
		m.handOff <- struct{}{}
	}
}

// hasWaiters reports whether any goroutine is waiting. The caller must hold m.
func (m *localMutex) hasWaiters() bool { return m.n.Load() > 1 }
