package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/test/jepsen-lite/history"
)

// A Worker is one goroutine of a workload. It has its own session.
type Worker struct {
	Client  *client.Client
	TTL     time.Duration // of the session
	Rand    *rand.Rand
	History *history.Recorder

	// Dial opens another client of the same cluster. It uses the options of Client, and then opts.
	// The caller closes the new client.
	Dial func(ctx context.Context, opts ...client.Option) (*client.Client, error)

	// DialRedis connects to the Redis port of a random node.
	DialRedis func(ctx context.Context) (net.Conn, error)

	// Register is the address (host:port) of a server with a [Register] as its handler.
	Register string

	// Endpoints are the addresses (host:port) at which the nodes serve JSON.
	Endpoints []string

	// DialHTTP connects to Register and Endpoints. The default is TCP.
	DialHTTP func(ctx context.Context, network, address string) (net.Conn, error)

	// Pace is the average pause between two steps of a worker. It limits the load on the machine.
	Pace time.Duration

	// Crowd enables an extra check at the end of the shards workload. The check starts so many workers
	// that some must remain on standby. It takes several seconds of CPU time.
	Crowd bool

	sessionLock *client.Hold // see sessionID
}

// defaultTTL is the TTL of sessions whose workload does not need a special one. Leases survive the loss
// of a leader, but end during longer faults.
const defaultTTL = 3 * time.Second

// Work opens a session on conn as the workload needs it, which sets w.Client and w.TTL. It calls Run, or Final
// if final is set, and closes the session.
func (l Workload) Work(ctx context.Context, conn *client.Client, w *Worker, final bool) (err error) {
	onLost := func(*client.LostError) {}
	if l.UnlockPanics {
		onLost = nil
	}
	w.TTL = cmp.Or(l.TTL, defaultTTL)
	w.Client, err = conn.NewSession(ctx, client.WithTTL(w.TTL), client.WithOnLost(onLost))
	switch {
	case err != nil && ctx.Err() != nil && !final:
		return nil // the work was over before the session was open
	case err != nil:
		return fmt.Errorf("open session: %w", err)
	case final:
		err = l.Final(ctx, w)
	default:
		l.Run(ctx, w)
	}
	return errors.Join(err, w.Client.Close())
}

// fork returns a worker with the same client for another goroutine.
func (w *Worker) fork() *Worker {
	other := *w
	other.Rand, other.sessionLock = rand.New(rand.NewPCG(w.Rand.Uint64(), 0)), nil
	return &other
}

// leases returns TTLs for further sessions. The first often ends when the leader fails, and the last outlasts most faults.
func (w *Worker) leases() []time.Duration { return []time.Duration{w.TTL / 2, w.TTL, 2 * w.TTL} }

func (w *Worker) randomLease() time.Duration {
	leases := w.leases()
	return leases[w.Rand.IntN(len(leases))]
}

// repeat calls step until ctx ends, with pauses in between.
func (w *Worker) repeat(ctx context.Context, step func(ctx context.Context)) {
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
		step(ctx)
		pause.Reset(w.randomTime(2 * w.Pace))
	}
}

// randomTime returns a random duration between 0 and most.
func (w *Worker) randomTime(most time.Duration) time.Duration {
	return time.Duration(w.Rand.Int64N(int64(most) + 1))
}

// randomKey returns one of the first n lower-case letters.
func (w *Worker) randomKey(n int) string { return string(rune('a' + w.Rand.IntN(n))) }

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// waitContext returns a context for one call that waits. It is so short that workers often give up.
func (w *Worker) waitContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, 5*w.Pace+w.randomTime(40*w.Pace))
}

// releaseContext returns a context for calls that release something. It does not end with ctx, but
// after a TTL, because the cluster has released everything by then.
func (w *Worker) releaseContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), w.TTL)
}

// period divides time into periods of length d and returns the current period's number. All processes
// compute the same number. Some workloads use a new object in each period to keep each object's
// history short enough to check.
func period(d time.Duration) int64 { return history.Now() / int64(d) }

// signed converts tokens, terms and revisions for the history. They have at most 63 bits.
func signed[N ~uint64](n N) int64 { return int64(n) }

// record calls the product and records the operation. Only the error ErrUnknown leaves open whether the
// call had an effect; after any other error it had none. call may set fields of the operation.
func (w *Worker) record(o history.Op, call func(o *history.Op) error) (*history.Op, error) {
	return w.recordAs(o, call, func(err error) history.Outcome {
		switch {
		case err == nil:
			return history.OK
		case errors.Is(err, client.ErrUnknown):
			return history.Unknown
		}
		return history.Failed
	})
}

// recordCautiously is record for calls whose errors often do not rule out an effect. A Lock that timed
// out, for example, may have held the lock for a moment. See cautiousOutcome.
func (w *Worker) recordCautiously(o history.Op, call func(o *history.Op) error) (*history.Op, error) {
	return w.recordAs(o, call, cautiousOutcome)
}

func (w *Worker) recordAs(o history.Op, call func(o *history.Op) error, outcome func(error) history.Outcome) (*history.Op, error) {
	recorded := w.History.Call(o)
	err := call(recorded)
	w.History.Return(recorded, outcome(err), err)
	return recorded, err
}

// cautiousOutcome returns Failed only for the errors with which the client promises that the call had no
// effect.
func cautiousOutcome(err error) history.Outcome {
	if err == nil {
		return history.OK
	}
	for _, noEffect := range []error{
		client.ErrBusy, client.ErrDeadlock, client.ErrClosed, client.ErrMismatch, client.ErrInvalid,
		client.ErrLimit, client.ErrNotFound, client.ErrForbidden, client.ErrCutShort, fence.ErrStale,
	} {
		if errors.Is(err, noEffect) && !errors.Is(err, client.ErrUnknown) {
			return history.Failed
		}
	}
	return history.Unknown
}

// recordInSession is record for a workload whose rules depend on sessions. It sets Session, which stays
// empty if the session was lost during the call, and LastValid, a time at which the session was valid.
func (w *Worker) recordInSession(ctx context.Context, o history.Op, call func(o *history.Op) error) (*history.Op, error) {
	o.Session = w.sessionID(ctx)
	return w.record(o, func(o *history.Op) error {
		err := call(o)
		w.confirmSession(o)
		return err
	})
}

// confirmSession sets LastValid if the session in which the operation began is still valid. Otherwise it
// clears Session.
func (w *Worker) confirmSession(o *history.Op) {
	if o.Session == "" {
		return
	}
	if o.LastValid = timeIfValid(w.sessionLock); o.LastValid == 0 {
		o.Session = ""
	}
}

// lockWitness takes a read lock that all workers share. The present session of c is valid as long as that lock is.
// The deadline that the client reports for the session would not do, because the test may have changed its clock.
func lockWitness(ctx context.Context, c *client.Client) (*client.Hold, error) {
	return c.RWMutex("session-lock").RLockContext(ctx)
}

// sessionID returns the ID of the worker's session, or "" if there is no valid one at present.
func (w *Worker) sessionID(ctx context.Context) string {
	if w.sessionLock == nil || w.sessionLock.Err() != nil {
		ctx, cancel := context.WithTimeout(ctx, w.TTL)
		defer cancel()
		h, err := lockWitness(ctx, w.Client)
		if err != nil {
			return ""
		}
		w.sessionLock = h
	}
	id := string(w.Client.Session().ID)
	if w.sessionLock.Err() != nil {
		return ""
	}
	return id
}
