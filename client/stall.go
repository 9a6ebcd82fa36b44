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

// This file detects unresponsive nodes. The client monitors the responses to session requests and
// lease renewals. If a response is overdue, the client checks the node's health by requesting its
// status (see conn.suspect). If the node does not respond, the client searches for the leader again.

const (
	// stallTimeout is how long a session waits for a response before checking the node's health. The
	// session does not repeat the check until it sends another frame, because a long silence is normal
	// while a call is waiting for a lock.
	stallTimeout = 500 * time.Millisecond

	// suspectTimeout is how long a link can be silent during a health check before the node is
	// considered unresponsive.
	suspectTimeout = 750 * time.Millisecond
)

// A stallDetector detects when the server stops responding on a stream. It compares the sequence
// number of the last operation sent with the last one that the server acknowledged. As long as the
// server is behind, the detector expects another response.
type stallDetector struct {
	clock   *clock
	suspect func() // called when the server stalls

	mu           sync.Mutex
	timer        *time.Timer // calls check
	timerRuns    bool
	waitingSince time.Duration // 0 if no response is outstanding
	lastSent     uint64        // seq
	lastAnswered uint64        // seq
	reported     bool          // a stall has been reported since the last frame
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
	d.waitingSince = 0 // disarm a check that is already running
}

// frameSent arms the detector. It must be called before f is sent.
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

// check triggers a health check if a response is overdue. If a response is outstanding but not yet
// overdue, it schedules itself to run again.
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

// now reads the clock. It never returns 0, because waitingSince uses that value to mean "not waiting".
func (d *stallDetector) now() time.Duration { return max(1, d.clock.now()) }

// An activityCounter is a [stats.Handler] that counts the messages received on a link, across all
// calls. It distinguishes a slow node from a dead one.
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

// suspect schedules a background health check of l. The new check replaces any check that is still
// queued, because the queued check might refer to a link that is no longer in use.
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

// suspectCredentials checks l if the node did not recognize the client. The check passes if a rotated
// token has been reloaded. Otherwise it drops l, so that a new connection presents the current
// client certificate, or reaches a node that can verify the token.
func (c *conn) suspectCredentials(l *link, r *callError) {
	if r.isAboutCredentials() {
		c.suspect(l)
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

// checkSuspect requests the status of l's node. If the request times out, the client searches for the
// leader. It keeps l open during the search, because the node might merely be overloaded and
// reconnecting would add to the load. If the node responds normally in the meantime, the client
// continues to use l. It also keeps l if no node can verify its token, because the node is probably
// still fetching the key.
func (c *conn) checkSuspect(ctx context.Context, l *link) {
	if !c.isCurrent(l) {
		return
	}
	st, err := suspectStatus(ctx, l)
	if status.Code(err) != codes.DeadlineExceeded && !newCallError(err).isUnverifiable() {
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
	} // otherwise the node is alive, so give l the remaining time to respond
	asking.Wait()
	switch answered := err == nil && !l.stale(st); {
	case answered && better != nil:
		better.close()
	case answered:
	case better != nil:
		c.replaceLink(l, better)
	case !newCallError(err).isUnverifiable():
		c.dropLink(l, st.GetLeaderAddress())
	}
}

// suspectStatus requests the node's status, retrying until it responds or the link is silent for
// suspectTimeout.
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

// replaceLink replaces l with a better link, unless l has already been replaced.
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
