package retry

import (
	"errors"
	"sync/atomic"
	"time"

	"coordd.dev/internal/rpc/rpcerror"
)

// logInterval is the minimum time between two messages that share a LogLimit.
const logInterval = time.Minute

// A Call holds the error policy's state for one long-running call. The zero value is a call that is
// starting up. A Call is safe for concurrent use.
type Call struct {
	LogLimit    // for the retries
	established atomic.Bool
}

// Establish records that the cluster has accepted one of the call's requests.
func (c *Call) Establish() { c.established.Store(true) }

// Established reports whether the call has finished starting up.
func (c *Call) Established() bool { return c.established.Load() }

// Survives reports whether the call continues after err. All actions other than [Stop] look the same
// to the caller, because every RPC reloads the token and the client replaces a lost session itself.
func (c *Call) Survives(err error) bool {
	if errors.As(err, new(parkedError)) {
		c.Establish()
	}
	return Decide(err, c.established.Load()) != Stop
}

// A LogLimit limits the rate of a recurring log message. The zero value is ready to use.
type LogLimit struct{ last atomic.Pointer[time.Time] }

// ShouldLog returns true the first time, and then at most once a minute.
func (l *LogLimit) ShouldLog() bool {
	last := l.last.Load()
	return (last == nil || time.Since(*last) >= logInterval) && l.last.CompareAndSwap(last, new(time.Now()))
}

// AfterParking marks err as the rejection of a request that had already been waiting in the cluster.
// Such an error establishes the call, even though none of its requests has completed yet.
func AfterParking(err error) error {
	if Decide(err, true) == Stop {
		return err
	}
	return parkedError{err}
}

type parkedError struct{ error }

func (e parkedError) Unwrap() error { return e.error }

// Parts makes the mark transparent to [rpcerror.Strip].
func (e parkedError) Parts() *rpcerror.Error { return &rpcerror.Error{Cause: e.error} }
