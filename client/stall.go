package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// This file finds out whether the node of a link is still alive. Sessions and renewals that wait
// for an answer for too long call suspect. The client then asks the node for its status, and looks
// for another link if it does not answer.

const (
	// stallTimeout is how long a session waits for an answer before it suspects the node. Calls
	// that wait for a lock have no answer either, so the session reports this only once after each
	// frame.
	stallTimeout = 500 * time.Millisecond

	// suspectTimeout is how long a suspected node has to answer, or to send anything to another
	// caller.
	suspectTimeout = 750 * time.Millisecond
)

// A stallDetector notices that the server does not answer on a stream. An answer proves only that
// the ops up to its own have arrived: the detector keeps waiting if later ones were sent.
type stallDetector struct {
	clock   *clock
	suspect func() // called when the server stalls

	mu           sync.Mutex
	timer        *time.Timer // calls check
	timerRuns    bool
	waitingSince time.Duration // 0 if the server owes no answer
	lastSent     uint64        // seq
	lastAnswered uint64        // seq
	reported     bool          // check has returned true since the last frame
}

// newStallDetector returns a stallDetector that works until stop is called.
func newStallDetector(c *clock, suspect func()) *stallDetector {
	d := &stallDetector{clock: c, suspect: suspect}
	d.timer = time.AfterFunc(stallTimeout, d.check)
	d.timer.Stop()
	return d
}

func (d *stallDetector) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timer.Stop()
	d.waitingSince = 0 // for a check that has begun
}

// frameSent has to be called before f is sent.
func (d *stallDetector) frameSent(f clientsession.Frame) {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.waitingSince == 0 {
		d.waitingSince = now
	}
	if n := len(f.Ops); n > 0 {
		d.lastSent = max(d.lastSent, f.Ops[n-1].Seq)
	}
	d.reported = false
	if !d.timerRuns {
		d.timerRuns = true
		d.timer.Reset(stallTimeout)
	}
}

func (d *stallDetector) answersReceived(answers []clientsession.Answer) {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range answers {
		d.lastAnswered = max(d.lastAnswered, answers[i].Seq)
	}
	d.waitingSince = 0
	if d.lastSent > d.lastAnswered && !d.reported {
		d.waitingSince = now
	}
}

// check calls suspect if the server stalls. If it does not, but owes an answer, check runs again later.
func (d *stallDetector) check() {
	now := d.now()
	d.mu.Lock()
	waited := now - d.waitingSince
	d.timerRuns = d.waitingSince != 0 && waited < stallTimeout
	stalled := d.waitingSince != 0 && !d.timerRuns
	if d.timerRuns {
		d.timer.Reset(stallTimeout - waited)
	}
	d.reported = d.reported || stalled
	d.mu.Unlock()
	if stalled {
		d.suspect()
	}
}

// now never returns 0, which waitingSince has another meaning for.
func (d *stallDetector) now() time.Duration { return max(1, d.clock.now()) }

// An activityCounter counts what a node sends on a link, for any call. A node that owes one answer
// and sends others is slow, but alive. It implements [stats.Handler].
type activityCounter struct{ count atomic.Uint64 }

func (c *activityCounter) HandleRPC(_ context.Context, s stats.RPCStats) {
	switch s.(type) {
	case *stats.InHeader, *stats.InPayload, *stats.InTrailer:
		c.count.Add(1)
	}
}

func (c *activityCounter) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	return ctx
}

func (c *activityCounter) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	return ctx
}

func (c *activityCounter) HandleConn(context.Context, stats.ConnStats) {}

// suspect has the node of l checked in the background, because it owes an answer. If another link
// is waiting for its check, l replaces it: that one may be out of use by now.
func (c *conn) suspect(l *link) {
	for {
		select {
		case c.suspects <- l:
			return
		default:
		}
		select {
		case <-c.suspects:
		default:
		}
	}
}

func (c *conn) checkSuspects(ctx context.Context) {
	for {
		select {
		case l := <-c.suspects:
			c.checkSuspect(ctx, l)
		case <-ctx.Done():
			return
		}
	}
}

// checkSuspect asks the node of l for its status. If the node fails to answer, the client keeps l
// until it has found another link, or until the search for one has timed out: an overloaded node
// would only get more work if all clients connected again.
func (c *conn) checkSuspect(ctx context.Context, l *link) {
	if !c.isCurrent(l) {
		return
	}
	st, err := suspectStatus(ctx, l)
	if status.Code(err) != codes.DeadlineExceeded {
		if err != nil || l.stale(st) {
			c.dropLink(l, st.GetLeaderAddress())
		}
		return
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	var asking sync.WaitGroup
	asking.Go(func() {
		if st, err = l.askUntilAnswered(ctx); err == nil {
			cancel()
		}
	})
	better, _ := c.find(ctx, searchHint{})
	if better == nil || better.addr != l.addr {
		cancel()
	} // else the node is alive, and l has the rest of the time to answer
	asking.Wait()
	switch answered := err == nil && !l.stale(st); {
	case answered && better != nil:
		better.close()
	case answered:
	case better != nil:
		c.replaceLink(l, better)
	default:
		c.dropLink(l, st.GetLeaderAddress())
	}
}

// suspectStatus asks for the status until the node answers, or is silent for suspectTimeout.
func suspectStatus(ctx context.Context, l *link) (*coordv1.StatusResponse, error) {
	for {
		activity := l.activity.count.Load()
		attempt, cancel := context.WithTimeout(ctx, suspectTimeout)
		st, err := l.status(attempt)
		cancel()
		if status.Code(err) != codes.DeadlineExceeded || l.activity.count.Load() == activity || ctx.Err() != nil {
			return st, err
		}
	}
}

func (c *conn) isCurrent(l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current == l
}

// replaceLink uses better instead of l, unless l has been replaced already.
func (c *conn) replaceLink(l, better *link) {
	c.mu.Lock()
	if c.current == l {
		c.setCurrent(better)
		better = nil
	}
	c.mu.Unlock()
	l.close()
	if better != nil {
		better.close()
	}
}
