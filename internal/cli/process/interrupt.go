package process

import (
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

// An InterruptWatch determines whether SIGINT ended a run. If a command handles the signal, as an
// editor or a database shell does, the run does not count as interrupted.
type InterruptWatch struct {
	received chan os.Signal // nonempty once a SIGINT has arrived
	killed   atomic.Bool    // SIGINT terminated a command
	handled  atomic.Bool    // a command ended after a SIGINT, but was not terminated by it
}

// WatchInterrupts starts watching for SIGINT. The caller must call [InterruptWatch.Stop].
func WatchInterrupts() *InterruptWatch {
	w := &InterruptWatch{received: make(chan os.Signal, 1)}
	catch(w.received, []os.Signal{syscall.SIGINT})
	return w
}

// RecordExit records how a command ended. It is safe for concurrent use.
func (w *InterruptWatch) RecordExit(c *Child) {
	if c.launcher.terminal {
		FlushSignals() // the command might have reacted to Ctrl-C before coordctl did
	}
	switch {
	case len(w.received) == 0:
	case c.KilledBy() == syscall.SIGINT:
		w.killed.Store(true)
	default:
		w.handled.Store(true)
	}
}

// Stop stops watching and reports whether the run was interrupted.
func (w *InterruptWatch) Stop() (interrupted bool) {
	signal.Stop(w.received)
	return w.killed.Load() || len(w.received) > 0 && !w.handled.Load()
}
