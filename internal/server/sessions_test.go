package server_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

func TestListAndRevokeSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		a.mustLock("x")
		a.send(lockOp("x"))
		synctest.Wait()
		time.Sleep(time.Second)
		list, err := n.sessions.ListSessions(t.Context(), &coordv1.ListSessionsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		want := []*coordv1.Session{{
			SessionId: a.id, Who: &coordv1.Who{Name: "test"}, Holds: 1, Waits: 1,
			Ttl: durationpb.New(testTTL), Remaining: durationpb.New(testTTL - time.Second),
		}}
		if diff := cmp.Diff(want, list.GetSessions(), protocmp.Transform()); diff != "" {
			t.Error(diff)
		}
		if err := n.revoke(a.id, true); err != nil {
			t.Fatal(err)
		}
		wantReason(t, n.revoke(a.id, false), coordv1.Reason_REASON_NOT_FOUND)
		wantReason(t, n.revoke(0, false), coordv1.Reason_REASON_INVALID)
	})
}

func TestRevokeFails(t *testing.T) {
	runEach(t, map[string]error{"unknown outcome": raftstore.ErrUnknown, "not leader": raftstore.ErrNotLeader}, func(t *testing.T, err error) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		n.engine.failNext(err)
		want := coordv1.Reason_REASON_NO_LEADER
		if errors.Is(err, raftstore.ErrUnknown) {
			want = coordv1.Reason_REASON_UNKNOWN_OUTCOME
		}
		wantReason(t, n.revoke(a.id, false), want)
	})
}

// Clients can repeat a call that changes nothing, or that has a request id. So only three methods
// return UNKNOWN_OUTCOME, and their errors say what to do.
func TestOnlyThreeMethodsHaveUnknownOutcomes(t *testing.T) {
	const kind, name = coordv1.Kind_KIND_ELECTION, "x"
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		p := n.newUnaryClient()
		ctx := t.Context()
		calls := map[string]struct {
			advice string // end of the message; "" if the call can be repeated
			call   func() error
		}{
			"OpenSession": {"open another session, since an unused one expires on its own", func() error {
				_, err := n.sessions.OpenSession(ctx, &coordv1.OpenSessionRequest{})
				return err
			}},
			"Renew": {"renew again", func() error {
				_, err := n.sessions.Renew(ctx, &coordv1.RenewRequest{Leases: []*coordv1.Lease{p.lease}})
				return err
			}},
			"RevokeSession": {"list the sessions, and retry if this one is still active", func() error {
				return n.revoke(p.lease.GetSessionId(), false)
			}},
			"ListSessions": {"", func() error {
				_, err := n.sessions.ListSessions(ctx, &coordv1.ListSessionsRequest{})
				return err
			}},
			"ListObjects": {"", func() error {
				_, err := n.inspect.ListObjects(ctx, &coordv1.ListObjectsRequest{})
				return err
			}},
			"DescribeObject": {"", func() error {
				_, err := n.inspect.DescribeObject(ctx, &coordv1.DescribeObjectRequest{Kind: kind, Name: name})
				return err
			}},
			"ExplainObject": {"", func() error {
				_, err := n.inspect.ExplainObject(ctx, &coordv1.ExplainObjectRequest{Kind: kind, Name: name})
				return err
			}},
			"GetLeader": {"", func() error {
				_, err := p.elections.GetLeader(ctx, &coordv1.GetLeaderRequest{Name: name})
				return err
			}},
			"Watch": {"", func() error {
				w, err := n.inspect.Watch(ctx, &coordv1.WatchRequest{Kind: kind, Name: name})
				if err == nil {
					_, err = w.Recv()
				}
				return err
			}},
		}
		for method, test := range calls {
			n.engine.failNext(raftstore.ErrUnknown)
			err := test.call()
			time.Sleep(time.Second) // until the log tries again in this term
			if test.advice == "" {
				wantReason(t, err, coordv1.Reason_REASON_NO_LEADER)
				continue
			}
			wantReason(t, err, coordv1.Reason_REASON_UNKNOWN_OUTCOME)
			if message := status.Convert(err).Message(); !strings.HasSuffix(message, "; "+test.advice) {
				t.Errorf("the error of %s is %q, want the end %q", method, message, test.advice)
			}
		}
	})
}

func TestOpenSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		opened, err := n.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if ttl := opened.GetTtl().AsDuration(); ttl != 10*time.Second || len(opened.GetLease().GetSecret()) != 16 {
			t.Errorf("by default a session has a TTL of %v and the lease %v", ttl, opened.GetLease())
		}
		other, err := n.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
		if err != nil || string(other.GetLease().GetSecret()) == string(opened.GetLease().GetSecret()) {
			t.Errorf("the second session is %v, %v, want another secret", other, err)
		}
		thief := n.newUnaryClient()
		thief.lease.Secret = other.GetLease().GetSecret()
		_, err = thief.lock(t.Context(), "1", "x")
		wantReason(t, err, coordv1.Reason_REASON_NOT_YOURS)
		// A session with a stream cannot make unary calls.
		streamed := n.newStreamClient(1)
		thief.lease = streamed.lease()
		_, err = thief.lock(t.Context(), "1", "x")
		wantReason(t, err, coordv1.Reason_REASON_NOT_YOURS)
		wantReason(t, thief.closeSession(), coordv1.Reason_REASON_NOT_YOURS)
		streamed.wantOutcome(streamed.send(noopOp()), coordv1.Code_CODE_DONE)
	})
}

func (p *unaryClient) closeSession() error {
	_, err := p.sessions.CloseSession(p.t.Context(), &coordv1.CloseSessionRequest{Lease: p.lease})
	return err
}

// Config.MaxTTL applies to sessions with and without a stream.
func TestMaxTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.MaxTTL = time.Hour })
		_, err := n.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Hour + 1)})
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
		_, err = tryStreamClient(t, n.sessions, 1, time.Hour+1)
		wantMessage(t, err, coordv1.Reason_REASON_INVALID, "attach: ttl is 1h0m0.000000001s; choose at most 1h0m0s (the server's --max-ttl)")
		if _, err := n.sessions.OpenSession(t.Context(), &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Hour)}); err != nil {
			t.Error(err)
		}
	})
}

func TestEndOfSessionEndsItsCalls(t *testing.T) {
	type testCase struct {
		end     func(*node, *unaryClient) error
		revoked bool
	}
	runEach(t, map[string]testCase{
		"closed":  {end: func(_ *node, p *unaryClient) error { return p.closeSession() }},
		"expired": {end: func(*node, *unaryClient) error { time.Sleep(11 * time.Second); return nil }},
		"revoked": {end: func(n *node, p *unaryClient) error { return n.revoke(p.lease.GetSessionId(), true) }, revoked: true},
	}, func(t *testing.T, test testCase) {
		n := startLeader(t)
		a, b := n.newUnaryClient(), newUnaryClientWithTTL(t, n.conn, 10*time.Second)
		a.mustLock("1", "x")
		blocked := n.startBlockedLock(b, "1", "x")
		b.mustLock("2", "y")
		if err := test.end(n, b); err != nil {
			t.Fatal(err)
		}
		info := wantReason(t, (<-blocked).err, coordv1.Reason_REASON_SESSION_OVER)
		if revoked := info.GetMetadata()["revoked"] == "true"; revoked != test.revoked {
			t.Errorf("the error says that the session was revoked: %t, want %t", revoked, test.revoked)
		}
		n.wantCounts(1, 0)
		_, err := b.lock(t.Context(), "2", "y")
		wantReason(t, err, coordv1.Reason_REASON_SESSION_OVER)
		_, err = b.locks.Unlock(t.Context(), &coordv1.UnlockRequest{Lease: b.lease, RequestId: "2"})
		wantReason(t, err, coordv1.Reason_REASON_SESSION_OVER)
		if err := b.closeSession(); err != nil {
			t.Errorf("close the session again: %v", err)
		}
	})
}

// A session that is revoked, but not at once, learns that from Renew. At version 11, it still
// gets what it waits for until its lease ends.
func TestRevokedSessionIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderAt(t, 11)
		a, b := n.newUnaryClient(), n.newUnaryClient()
		a.mustLock("1", "x")
		blocked := n.startBlockedLock(b, "1", "x")
		if err := n.revoke(b.lease.GetSessionId(), false); err != nil {
			t.Fatal(err)
		}
		a.mustUnlock("1")
		if r := <-blocked; r.err != nil || r.token == 0 {
			t.Errorf("the revoked session got token %d, %v", r.token, r.err)
		}
		want := []coordv1.Renewal{coordv1.Renewal_RENEWAL_RENEWED, coordv1.Renewal_RENEWAL_REVOKED}
		if got := renew(t, n.sessions, a.lease, b.lease); !slices.Equal(got, want) {
			t.Errorf("the renewals are %v, want %v", got, want)
		}
		b.mustUnlock("1")
	})
}

// Renewals that arrive within 100 ms share a log entry.
func TestRenewalsShareAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		clients := make([]*streamClient, 50)
		for i := range clients {
			clients[i] = n.newStreamClient(uint64(i) + 1)
		}
		before, begin := n.engine.numEntries(), time.Now()
		var calls sync.WaitGroup
		for _, c := range clients {
			calls.Go(func() {
				if got := renew(t, n.sessions, c.lease()); got[0] != coordv1.Renewal_RENEWAL_RENEWED {
					t.Errorf("the renewal is %v", got[0])
				}
			})
		}
		calls.Wait()
		if d := time.Since(begin); d != 100*time.Millisecond {
			t.Errorf("the renewals took %v, want 100ms", d)
		}
		if entries := n.engine.numEntries() - before; entries != 1 {
			t.Errorf("the renewals took %d entries, want 1", entries)
		}
	})
}

// Renewals do not wait for others if a lease is short.
func TestShortLeaseIsRenewedSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		long := n.newStreamClient(1)
		short, err := tryStreamClient(t, n.sessions, 2, 500*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		var calls sync.WaitGroup
		for _, c := range []*streamClient{long, short} {
			calls.Go(func() { renew(t, n.sessions, c.lease()) })
			synctest.Wait()
		}
		calls.Wait()
		if d := time.Since(begin); d != 25*time.Millisecond {
			t.Errorf("the renewals took %v, want 25ms", d)
		}
	})
}

// A renewal does not wait if an op needs an entry anyway.
func TestRenewalJoinsEntryOfOps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		begin := time.Now()
		var renewing sync.WaitGroup
		renewing.Go(func() { renew(t, n.sessions, a.lease()) })
		synctest.Wait()
		a.wantOutcome(a.send(noopOp()), coordv1.Code_CODE_DONE)
		renewing.Wait()
		if d := time.Since(begin); d != 0 {
			t.Errorf("the renewal took %v, want 0s", d)
		}
	})
}

func TestRenewAnswersEachLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a, b, revoked := n.newStreamClient(1), n.newStreamClient(2), n.newStreamClient(3)
		if err := n.revoke(revoked.id, false); err != nil {
			t.Fatal(err)
		}
		got := renew(t, n.sessions,
			a.lease(),
			&coordv1.Lease{SessionId: b.id, Secret: a.secret()},
			&coordv1.Lease{SessionId: 999, Secret: a.secret()},
			&coordv1.Lease{},
			revoked.lease(),
			b.lease(),
		)
		want := []coordv1.Renewal{
			coordv1.Renewal_RENEWAL_RENEWED, coordv1.Renewal_RENEWAL_OVER, coordv1.Renewal_RENEWAL_OVER,
			coordv1.Renewal_RENEWAL_OVER, coordv1.Renewal_RENEWAL_REVOKED, coordv1.Renewal_RENEWAL_RENEWED,
		}
		if !slices.Equal(got, want) {
			t.Errorf("the renewals are %v, want %v", got, want)
		}
	})
}

// A node that lost its leadership without knowing it must not say that an unknown session has ended:
// the session may have been opened at the new leader. So it answers only after an entry.
func TestUnknownLeaseIsCheckedInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		unblock := n.engine.block()
		answer := make(chan coordv1.Renewal, 1)
		go func() { answer <- renew(t, n.sessions, &coordv1.Lease{SessionId: 7, Secret: make([]byte, 16)})[0] }()
		time.Sleep(time.Second / 2)
		select {
		case got := <-answer:
			t.Errorf("the node answered %v before it committed an entry", got)
			return
		default:
		}
		unblock()
		if got := <-answer; got != coordv1.Renewal_RENEWAL_OVER {
			t.Errorf("the renewal is %v, want RENEWAL_OVER", got)
		}
	})
}

func TestRenewTooManyLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		leases := make([]*coordv1.Lease, 10_001)
		for i := range leases {
			leases[i] = &coordv1.Lease{SessionId: 1}
		}
		_, err := n.sessions.Renew(t.Context(), &coordv1.RenewRequest{Leases: leases})
		if got := wantReason(t, err, coordv1.Reason_REASON_LIMIT).GetMetadata()["limit"]; got != "leases" {
			t.Errorf("the error names the limit %q, want leases", got)
		}
	})
}

func TestRenewedSessionOutlivesItsTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		a := n.newStreamClient(1)
		for range 10 {
			time.Sleep(testTTL / 3)
			if got := renew(t, n.sessions, a.lease()); got[0] != coordv1.Renewal_RENEWAL_RENEWED {
				t.Fatalf("the renewal is %v", got[0])
			}
		}
		a.mustLock("x")
		begin := time.Now()
		a.wantStreamEnd(coordv1.Reason_REASON_SESSION_OVER)
		if d := time.Since(begin); d != testTTL {
			t.Errorf("the session ended %v after its last renewal, want %v", d, testTTL)
		}
	})
}

// Renewals go ahead of all entries that wait to be committed. Otherwise these entries would advance
// the clock of the cluster past the end of a lease that was renewed in time (rule A3).
func TestRenewalsOvertakeTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(_ *server.Config, c *raftstore.Config) { c.MaxEntryBytes = 1 })
		const ttl, delay, entries = 2 * time.Second, 50 * time.Millisecond, 160
		c, err := tryStreamClient(t, n.sessions, 7, ttl)
		if err != nil {
			t.Fatal(err)
		}
		n.engine.setDelay(delay)
		for range entries {
			frame := machine.AppendCommand(nil, &machine.Frame{Session: 999, Epoch: 1})
			n.log.Submit(frame, 0, raftstore.Ordinary, nil)
		}
		for begin := time.Now(); time.Since(begin) < 2*ttl; time.Sleep(ttl / 3) {
			if got := renew(t, n.sessions, c.lease()); got[0] != coordv1.Renewal_RENEWAL_RENEWED {
				t.Fatalf("after %v the renewal is %v", time.Since(begin), got[0])
			}
		}
		if n.replica.Index() > entries {
			t.Error("the queue was empty before the test ended, so the test proves nothing")
		}
		n.engine.setDelay(0)
	})
}
