package keys

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/rpcerror"
)

const (
	// sessionTTL is the TTL of the node's own sessions. --max-ttl cannot be set below it.
	sessionTTL = 10 * time.Second

	idleLimit    = 10 * time.Second // how long a session without calls stays open
	attachLimit  = 3 * time.Second  // timeout for the response to an Attach
	tickInterval = time.Second      // how often a session checks whether to renew or retire

	maxRetryPause = 500 * time.Millisecond // backoff after a stream is rejected with a persistent error
)

// A session carries a link's ops. Package clientsession decides what to send and resend, and opens a new
// cluster session if the old one is lost. The session never holds any locks. Its only purpose is to ensure
// that each op takes effect only once.
type session struct {
	link     *link
	opener   string // address of the client whose op opened the session, for the audit log
	began    time.Time
	instance uint64

	mu       sync.Mutex
	state    *clientsession.Session
	calls    map[clientsession.CallID]*call // calls that have not received their final event
	lastUsed time.Time
	stream   *stream // the latest stream; nil before the first
	refusal  error   // why the latest stream was rejected, if the error is persistent

	retired   bool                 // the session accepts no more calls
	closeCall clientsession.CallID // 0 until the session retires
	closed    chan struct{}        // closed when closeCall completes
}

func newSession(l *link, opener string) *session {
	var instance [8]byte
	_, _ = rand.Read(instance[:]) // never fails
	return &session{
		link: l, opener: opener, began: time.Now(), instance: binary.LittleEndian.Uint64(instance[:]) | 1,
		state: clientsession.New(clientsession.Config{TTL: sessionTTL}),
		calls: make(map[clientsession.CallID]*call), closed: make(chan struct{}),
	}
}

func (s *session) now() time.Duration { return time.Since(s.began) }

// start starts a call. The caller must already have acquired a token in the link's window. start returns
// nil if the session has retired.
func (s *session) start(class clientsession.Class, op []byte) *call {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retired {
		return nil
	}
	c := &call{session: s, id: s.state.Start(class, op), done: make(chan struct{})}
	s.calls[c.id], s.lastUsed = c, time.Now()
	s.wakeStream()
	return c
}

// withdraw prevents a call from being sent or resent. If the call has had no effect, its final event has the
// status clientsession.Ended.
func (s *session) withdraw(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.End(c.id)
	s.dispatch()
}

// isAttached reports whether the leader has accepted the current stream.
func (s *session) isAttached() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream != nil && s.stream.session != 0 && s.stream.ctx.Err() == nil
}

// whyUnavailable returns the error for a call that could not be sent.
func (s *session) whyUnavailable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refusal != nil {
		return s.refusal
	}
	return ErrUnavailable
}

// dispatch reacts to a change in s.state. It completes finished calls, and wakes or cancels the stream.
// The caller must hold mu.
func (s *session) dispatch() {
	for _, e := range s.state.TakeEvents() {
		if c := s.calls[e.Call]; c != nil {
			s.finish(c, e)
		} else if e.Call == s.closeCall {
			close(s.closed)
		}
	}
	if id, _ := s.state.Current(); s.stream != nil && s.stream.session != 0 && s.stream.session != id {
		s.stream.cancel() // its session is lost
	}
	s.wakeStream()
}

// finish delivers a call's final event. The caller must hold mu.
func (s *session) finish(c *call, e clientsession.Event) {
	delete(s.calls, c.id)
	c.event = e
	close(c.done)
	<-s.link.window
}

// wakeStream tells the stream that there may be a frame to send. The caller must hold mu.
func (s *session) wakeStream() {
	if s.stream == nil {
		return
	}
	select {
	case s.stream.wake <- struct{}{}:
	default:
	}
}

// abort retires the session immediately. The outcomes of its calls are unknown.
func (s *session) abort() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired = true
	for _, c := range s.calls {
		s.finish(c, clientsession.Event{Status: clientsession.Unknown})
	}
}

// run keeps the session attached and renewed until it is idle or the service closes.
func (s *session) run() {
	ctx, cancel := context.WithCancel(s.link.context(s.opener))
	var attaching sync.WaitGroup
	attaching.Go(func() { s.keepAttached(ctx) })
	defer s.abort()
	defer attaching.Wait()
	defer cancel()
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	closing := s.link.service.closing
	for {
		select {
		case <-ticker.C:
			s.retire(false)
			s.renew(ctx)
		case <-closing:
			closing = nil
			s.retire(true)
		case <-s.closed:
			return
		case <-ctx.Done():
			return
		}
	}
}

// retire closes the session in the cluster if it is idle, or if force is set.
func (s *session) retire(force bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.retired && (force || len(s.calls) == 0 && time.Since(s.lastUsed) >= idleLimit) {
		s.retired, s.closeCall = true, s.state.Close()
		s.dispatch()
	}
}

// renew renews the lease if a renewal is due.
func (s *session) renew(ctx context.Context) {
	s.mu.Lock()
	lease, due := s.state.Renew(s.now())
	s.dispatch()
	s.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sendLimit)
	defer cancel()
	response, err := s.link.service.cfg.Leader.Renew(ctx, &coordv1.RenewRequest{
		Leases: []*coordv1.Lease{{SessionId: lease.Session, Secret: lease.Secret[:]}},
	})
	if err != nil || len(response.GetRenewals()) != 1 {
		return // the next tick retries
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Renewed(s.now(), lease, clientsession.Renewal(response.GetRenewals()[0])) // the two enums have the same values
	s.dispatch()
}

// keepAttached opens a stream, and reopens it whenever it fails, until ctx is cancelled.
func (s *session) keepAttached(ctx context.Context) {
	for {
		wait := retryPause
		_, changed := s.link.service.cfg.Log.Leadership()
		if st := s.connect(ctx); st != nil {
			err := s.link.service.cfg.Leader.Attach(st)
			if s.disconnect(st, err) {
				wait = maxRetryPause
			}
		}
		if !sleep.Until(ctx, changed, wait) {
			return
		}
	}
}

// connect returns the next stream, or nil if the session needs none.
func (s *session) connect(ctx context.Context) *stream {
	var secret clientsession.Secret
	_, _ = rand.Read(secret[:]) // never fails
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.dispatch()
	attach, ok := s.state.Connect(s.now(), secret)
	if !ok {
		return nil
	}
	s.stream = newStream(ctx, s, attach)
	return s.stream
}

// disconnect handles the end of a stream. It reports whether the stream was rejected with a persistent error.
func (s *session) disconnect(st *stream, err error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	st.cancel()
	st.unanswered.Stop()
	s.state.Disconnect(st.attach.Epoch)
	if reason := rpcerror.ReasonOf(err); reason == coordv1.Reason_REASON_SESSION_OVER || reason == coordv1.Reason_REASON_NOT_YOURS {
		s.state.SessionEnded(s.now(), max(st.session, st.attach.Session), clientsession.ReasonEnded)
	}
	s.refusal = refusalOf(err)
	s.dispatch()
	return s.refusal != nil
}
