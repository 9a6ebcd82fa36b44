package contract

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/load"
)

const (
	// timeLimit bounds a scenario. Anything that lasts 30 s, such as the default wait limit, outlasts the scenario.
	timeLimit = 25 * time.Second

	sessionTTL   = 10 * time.Second
	cleanupLimit = 3 * time.Second
)

// A stage holds the connections, sessions and goroutines of one run of a scenario.
type stage struct {
	worker  *load.Worker
	prefix  string // of all object names
	api     *apiClient
	running sync.WaitGroup

	sessions map[string]*unarySession
	clients  map[*client.Client]*client.Hold // each with a hold that is valid as long as its first session; nil if abandoned
}

// A unarySession is a session without a stream.
type unarySession struct {
	lease        *coordv1.Lease
	stopRenewing context.CancelFunc
	abandoned    bool
}

// run plays the scenario once. It returns nil, an error that matches errInconclusive, or a violation.
func (sc scenario) run(ctx context.Context, w *load.Worker, token, prefix string) error {
	s := &stage{
		worker: w, prefix: prefix, api: newAPIClient(w, token),
		sessions: map[string]*unarySession{}, clients: map[*client.Client]*client.Hold{},
	}
	defer s.cleanUp(ctx)
	deadline := time.Now().Add(timeLimit)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	var upgraded bool
	err := catch(func() {
		must(s.list(ctx)) // waits for a leader
		status := must(coordv1.NewClusterServiceClient(s.api).Status(ctx, &coordv1.StatusRequest{}))
		upgraded = status.GetMachineVersion() == status.GetLatestMachineVersion()
		if token != "" {
			right := must(coordv1.NewInspectServiceClient(s.api).CheckRight(ctx, &coordv1.CheckRightRequest{Verb: "read", Resource: "lock"}))
			assume(right.GetPrincipal() != "") // the cluster has a credentials file
		}
		sc.play(ctx, s)
	})
	late := ctx.Err() != nil || !time.Now().Before(deadline) // after a pause, ctx may not have noticed yet
	if err != nil && (isDisturbance(err) || !upgraded || late || !s.sessionsAreIntact(ctx)) {
		return errors.Join(errInconclusive, err)
	}
	return err
}

// isDisturbance reports whether a fault can cause err in any call.
func isDisturbance(err error) bool {
	return errors.Is(err, errInconclusive) || errors.Is(err, client.ErrUnavailable) || errors.Is(err, reason("SESSION_OVER"))
}

// sessionsAreIntact reports whether the cluster confirms that no session has expired or been revoked.
func (s *stage) sessionsAreIntact(ctx context.Context) bool {
	for _, session := range s.sessions {
		if !session.abandoned && !s.renew(ctx, session.lease) {
			return false
		}
	}
	for c, witness := range s.clients {
		// The response follows any notice of a revocation on the session's stream.
		if witness != nil && (c.WaitGroup(s.name("witness")).WaitContext(ctx) != nil || witness.Err() != nil) {
			return false
		}
	}
	return true
}

func (s *stage) name(object string) string { return s.prefix + object }

// session returns the named session. On first use, it opens the session and renews it until ctx is done.
func (s *stage) session(ctx context.Context, name string) *unarySession {
	if s.sessions[name] == nil {
		who := &coordv1.Who{Name: s.name(name), Metadata: map[string]string{"host": s.name(name), "pid": "1"}}
		opened := must(coordv1.NewSessionServiceClient(s.api).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(sessionTTL), Who: who}))
		ctx, cancel := context.WithCancel(ctx)
		s.sessions[name] = &unarySession{lease: opened.GetLease(), stopRenewing: cancel}
		s.running.Go(func() {
			for sleep(ctx, sessionTTL/3) {
				s.renew(ctx, opened.GetLease())
			}
		})
	}
	return s.sessions[name]
}

func (s *stage) renew(ctx context.Context, lease *coordv1.Lease) bool {
	r, err := coordv1.NewSessionServiceClient(s.api).Renew(ctx, &coordv1.RenewRequest{Leases: []*coordv1.Lease{lease}})
	return err == nil && r.GetRenewals()[0] == coordv1.Renewal_RENEWAL_RENEWED
}

// client returns a Go client with a new session.
func (s *stage) client(ctx context.Context) *client.Client {
	c, err := s.worker.Client.NewSession(ctx, client.WithTTL(sessionTTL))
	assume(err == nil)
	s.clients[c], err = c.RWMutex(s.name("witness")).RLockContext(ctx)
	assume(err == nil)
	return c
}

// close closes a client as a step of the scenario.
func (s *stage) close(ctx context.Context, c *client.Client) {
	assume(s.sessionsAreIntact(ctx))
	s.clients[c] = nil
	check(c.Close())
}

// cleanUp closes the sessions and deletes the objects, as far as the faults allow, to keep the snapshots small.
func (s *stage) cleanUp(ctx context.Context) {
	defer s.api.close()
	s.running.Wait()
	for c := range s.clients {
		_ = c.Close() // always nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupLimit)
	defer cancel()
	for _, session := range s.sessions {
		_, _ = coordv1.NewSessionServiceClient(s.api).CloseSession(ctx, &coordv1.CloseSessionRequest{Lease: session.lease})
	}
	left, _ := s.list(ctx)
	for _, o := range left.GetObjects() {
		_ = s.worker.Client.Delete(ctx, client.Kind(o.GetKind()), o.GetName())
	}
}

// list returns the scenario's objects. The read is linearizable.
func (s *stage) list(ctx context.Context) (*coordv1.ListObjectsResponse, error) {
	return coordv1.NewInspectServiceClient(s.api).ListObjects(ctx, &coordv1.ListObjectsRequest{Prefix: s.prefix})
}

// start runs a call that must wait for one of the scenario's objects, and returns once the call is queued. The
// returned function waits for the result.
func start[T any](ctx context.Context, s *stage, call func() (T, error)) func() (T, error) {
	waiters := func() (n int64) {
		for _, o := range must(s.list(ctx)).GetObjects() {
			n += o.GetWaiting()
		}
		return n
	}
	var result T
	var err error
	before, done := waiters(), make(chan struct{})
	s.running.Go(func() {
		defer close(done)
		result, err = call()
	})
	eventually(ctx, func() bool {
		select {
		case <-done:
			panic(errors.Join(fmt.Errorf("a call returned %v instead of waiting", result), err))
		default:
			return waiters() > before
		}
	})
	return func() (T, error) {
		<-done
		return result, err
	}
}

// unblock calls blocking, which cannot be cancelled, and calls wake repeatedly until blocking has returned.
func unblock(blocking func(), wake func(context.Context) error) {
	var waking sync.WaitGroup
	defer waking.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	waking.Go(func() {
		for sleep(ctx, 300*time.Millisecond) {
			_ = wake(ctx)
		}
	})
	blocking()
}
