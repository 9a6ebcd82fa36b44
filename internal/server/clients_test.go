package server_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// A streamClient is a client with one session and its stream.
type streamClient struct {
	t        *testing.T
	service  coordv1.SessionServiceClient
	stream   grpc.BidiStreamingClient[coordv1.AttachRequest, coordv1.AttachResponse]
	instance uint64
	epoch    uint64
	id       uint64             // session id
	seq      uint64             // seq of the last op
	outcomes []*coordv1.Outcome // received, but not yet returned by receive
}

const testTTL = 10 * time.Second

// newStreamClient opens a session. Clients with different instances have different sessions.
func newStreamClient(t *testing.T, service coordv1.SessionServiceClient, instance uint64) *streamClient {
	t.Helper()
	c, err := tryStreamClient(t, service, instance, testTTL)
	if err != nil {
		t.Fatalf("open a session: %v", err)
	}
	return c
}

func (n *node) newStreamClient(instance uint64) *streamClient {
	n.t.Helper()
	return newStreamClient(n.t, n.sessions, instance)
}

// tryStreamClient is like newStreamClient, but returns an error if the session is rejected.
func tryStreamClient(t *testing.T, service coordv1.SessionServiceClient, instance uint64, ttl time.Duration) (*streamClient, error) {
	t.Helper()
	c := &streamClient{t: t, service: service, instance: instance}
	_, err := c.attach(&coordv1.Attach{Ttl: durationpb.New(ttl), Who: &coordv1.Who{Name: "test"}})
	return c, err
}

func (c *streamClient) secret() []byte {
	secret := make([]byte, 16)
	secret[0], secret[1] = byte(c.instance), byte(c.instance>>8)
	return secret
}

func (c *streamClient) lease() *coordv1.Lease {
	return &coordv1.Lease{SessionId: c.id, Secret: c.secret()}
}

// attach opens a stream with the next epoch. It fills in a's secret, instance and epoch.
func (c *streamClient) attach(a *coordv1.Attach) (*coordv1.Attached, error) {
	c.t.Helper()
	stream, err := c.service.Attach(context.Background())
	if err != nil {
		return nil, err
	}
	c.stream, c.outcomes = stream, nil
	c.epoch++
	a.Secret, a.Instance, a.Epoch = c.secret(), c.instance, c.epoch
	c.sendFrame(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: a}})
	response, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	attached := response.GetAttached()
	if attached.GetSessionId() == 0 {
		c.t.Fatalf("the first response has no session: %v", response)
	}
	c.id = attached.GetSessionId()
	return attached, nil
}

// reattach resumes the session on a new stream and keeps the listed calls. The cluster ends all
// other calls.
func (c *streamClient) reattach(calls ...uint64) *coordv1.Attached {
	c.t.Helper()
	attached, err := c.attach(&coordv1.Attach{SessionId: c.id, Wanted: seqRanges(calls...)})
	if err != nil {
		c.t.Fatalf("resume the session: %v", err)
	}
	return attached
}

func seqRanges(seqs ...uint64) (ranges []*coordv1.SeqRange) {
	for _, seq := range seqs {
		ranges = append(ranges, &coordv1.SeqRange{First: seq, Last: seq})
	}
	return ranges
}

func (c *streamClient) sendFrame(f *coordv1.AttachRequest) {
	_ = c.stream.Send(f) // an error means that the stream has ended, and receive returns its status
}

// send sends ops with the next seqs, and returns the seq of the first op.
func (c *streamClient) send(ops ...*coordv1.Op) uint64 {
	first := c.seq + 1
	for _, op := range ops {
		c.seq++
		op.Seq = c.seq
	}
	c.sendFrame(opsFrame(ops...))
	return first
}

func opsFrame(ops ...*coordv1.Op) *coordv1.AttachRequest {
	return &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{Ops: ops}}}
}

// mustLock acquires a lock, which must be free.
func (c *streamClient) mustLock(name string) *coordv1.Outcome {
	c.t.Helper()
	return c.wantOutcome(c.send(lockOp(name)), coordv1.Code_CODE_GRANTED)
}

// receive returns the next outcome, or the status with which the stream ended.
func (c *streamClient) receive() (*coordv1.Outcome, error) {
	for len(c.outcomes) == 0 {
		response, err := c.stream.Recv()
		if err != nil {
			return nil, err
		}
		c.outcomes = response.GetOutcomes().GetOutcomes()
	}
	next := c.outcomes[0]
	c.outcomes = c.outcomes[1:]
	return next, nil
}

// wantOutcome checks that the next outcome has the given seq and code, and returns it.
func (c *streamClient) wantOutcome(seq uint64, code coordv1.Code) *coordv1.Outcome {
	c.t.Helper()
	o, err := c.receive()
	if err != nil {
		c.t.Fatalf("the stream ended, want %v for seq %d: %v", code, seq, err)
	}
	if o.GetSeq() != seq || o.GetCode() != code {
		c.t.Fatalf("the outcome is %v, want %v for seq %d", o, code, seq)
	}
	return o
}

// wantStreamEnd skips all outcomes and checks why the stream ended.
func (c *streamClient) wantStreamEnd(reason coordv1.Reason) *errdetails.ErrorInfo {
	c.t.Helper()
	for {
		if _, err := c.receive(); err != nil {
			return wantReason(c.t, err, reason)
		}
	}
}

func lockOp(name string) *coordv1.Op {
	return waitOp(&coordv1.Wait{Arms: []*coordv1.Arm{lockArm(name)}})
}

func waitOp(w *coordv1.Wait) *coordv1.Op { return &coordv1.Op{Op: &coordv1.Op_Wait{Wait: w}} }

func endOp(target uint64) *coordv1.Op {
	return &coordv1.Op{Op: &coordv1.Op_End{End: &coordv1.End{Target: target}}}
}

func noopOp() *coordv1.Op { return &coordv1.Op{Op: &coordv1.Op_Noop{Noop: &coordv1.Noop{}}} }

func leaveOp() *coordv1.Op { return &coordv1.Op{Op: &coordv1.Op_Leave{Leave: &coordv1.Leave{}}} }

func lockArm(name string) *coordv1.Arm { return &coordv1.Arm{Kind: coordv1.Kind_KIND_LOCK, Name: name} }

func lockObject(name string) core.Object {
	return core.Object{Kind: core.Lock, Name: name}
}

// renew renews leases, and returns the result for each one.
func renew(t *testing.T, service coordv1.SessionServiceClient, leases ...*coordv1.Lease) []coordv1.Renewal {
	t.Helper()
	r, err := service.Renew(t.Context(), &coordv1.RenewRequest{Leases: leases})
	if err != nil {
		t.Errorf("renew: %v", err)
		return make([]coordv1.Renewal, len(leases))
	}
	return r.GetRenewals()
}

// revoke revokes a session. Unless now is set, the session ends only when its lease expires.
func (n *node) revoke(session uint64, now bool) error {
	_, err := n.sessions.RevokeSession(n.t.Context(), &coordv1.RevokeSessionRequest{SessionId: session, Now: now})
	return err
}

// A unaryClient is a client whose session has no stream. Each call is a unary RPC.
type unaryClient struct {
	t          *testing.T
	lease      *coordv1.Lease
	sessions   coordv1.SessionServiceClient
	locks      coordv1.LockServiceClient
	semaphores coordv1.SemaphoreServiceClient
	elections  coordv1.ElectionServiceClient
	channels   coordv1.ChannelServiceClient
	waitGroups coordv1.WaitGroupServiceClient
	onces      coordv1.OnceServiceClient
	conds      coordv1.CondServiceClient
	maps       coordv1.MapServiceClient
	selects    coordv1.SelectServiceClient
	objects    coordv1.ObjectServiceClient
}

// newUnaryClient opens a session with a lease that is longer than most tests.
func newUnaryClient(t *testing.T, conn grpc.ClientConnInterface) *unaryClient {
	t.Helper()
	return newUnaryClientWithTTL(t, conn, time.Hour)
}

func newUnaryClientWithTTL(t *testing.T, conn grpc.ClientConnInterface, ttl time.Duration) *unaryClient {
	t.Helper()
	p := (&unaryClient{t: t}).withConn(conn)
	opened, err := p.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{
		Ttl: durationpb.New(ttl),
		Who: &coordv1.Who{Name: "billing", Metadata: map[string]string{"host": "host-a", "pid": "812"}},
	})
	if err != nil {
		t.Fatalf("open a session: %v", err)
	}
	p.lease = opened.GetLease()
	return p
}

func (n *node) newUnaryClient() *unaryClient {
	n.t.Helper()
	return newUnaryClient(n.t, n.conn)
}

// withConn returns a client that uses the same session on a different connection.
func (p *unaryClient) withConn(conn grpc.ClientConnInterface) *unaryClient {
	return &unaryClient{
		t: p.t, lease: p.lease,
		sessions:   coordv1.NewSessionServiceClient(conn),
		locks:      coordv1.NewLockServiceClient(conn),
		semaphores: coordv1.NewSemaphoreServiceClient(conn),
		elections:  coordv1.NewElectionServiceClient(conn),
		channels:   coordv1.NewChannelServiceClient(conn),
		waitGroups: coordv1.NewWaitGroupServiceClient(conn),
		onces:      coordv1.NewOnceServiceClient(conn),
		conds:      coordv1.NewCondServiceClient(conn),
		maps:       coordv1.NewMapServiceClient(conn),
		selects:    coordv1.NewSelectServiceClient(conn),
		objects:    coordv1.NewObjectServiceClient(conn),
	}
}

func (p *unaryClient) lock(ctx context.Context, id string, names ...string) (uint64, error) {
	r, err := p.locks.Lock(ctx, &coordv1.LockRequest{Lease: p.lease, RequestId: id, Names: names})
	return r.GetToken(), err
}

// tryLock is like lock, but does not wait if the lock is held.
func (p *unaryClient) tryLock(id string, names ...string) (uint64, error) {
	r, err := p.locks.Lock(p.t.Context(), &coordv1.LockRequest{Lease: p.lease, RequestId: id, Names: names, Try: true})
	return r.GetToken(), err
}

// mustLock is like lock, but fails the test on error.
func (p *unaryClient) mustLock(id string, names ...string) uint64 {
	p.t.Helper()
	token, err := p.lock(p.t.Context(), id, names...)
	if err != nil {
		p.t.Fatalf("lock %v: %v", names, err)
	}
	return token
}

func (p *unaryClient) mustUnlock(id string) {
	p.t.Helper()
	if _, err := p.locks.Unlock(p.t.Context(), &coordv1.UnlockRequest{Lease: p.lease, RequestId: id}); err != nil {
		p.t.Fatalf("unlock %s: %v", id, err)
	}
}

func (p *unaryClient) cancel(id string) {
	p.t.Helper()
	if _, err := p.sessions.CancelCall(p.t.Context(), &coordv1.CancelCallRequest{Lease: p.lease, RequestId: id}); err != nil {
		p.t.Fatalf("cancel %s: %v", id, err)
	}
}

// A lockResult is the result of a call that runs in another goroutine.
type lockResult struct {
	token uint64
	err   error
}

// startLock calls lock in another goroutine.
func (p *unaryClient) startLock(id string, names ...string) <-chan lockResult {
	done := make(chan lockResult, 1)
	go func() {
		token, err := p.lock(p.t.Context(), id, names...)
		done <- lockResult{token, err}
	}()
	return done
}

// startBlockedLock calls lock in another goroutine, and returns once the call is queued in the cluster.
func (n *node) startBlockedLock(p *unaryClient, id, name string) <-chan lockResult {
	n.t.Helper()
	before := int(n.replica.State().Counts.Waiters)
	result := p.startLock(id, name)
	awaitWaiters(n.t, n.replica, lockObject(name), before+1)
	return result
}
