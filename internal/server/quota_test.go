package server_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/raftstore"
)

// wantQuotaRefusal checks that a call was refused because of the quota of its client.
func wantQuotaRefusal(t *testing.T, err error) {
	t.Helper()
	info := wantReason(t, err, coordv1.Reason_REASON_LIMIT)
	if info.GetMetadata()["limit"] != "client" || retryDelay(err) == 0 {
		t.Fatalf("the error is %v, want the limit of the client and a time to retry", err)
	}
}

// startWithTwoPrincipals starts a node with the principals busy and other, of which each has the quota.
func startWithTwoPrincipals(t *testing.T, quota admission.Quota) *securedNode {
	t.Helper()
	return startSecuredWithQuota(t, quota, principalJSON("busy", allRights()), principalJSON("other", allRights()))
}

func tryOpenAs(n *securedNode, principal string, instance uint64) error {
	_, err := tryStreamClient(n.t, coordv1.NewSessionServiceClient(n.as(principal)), instance, testTTL)
	return err
}

// A client that has used its quota of streams can still renew, release, resume and replace its
// sessions. Other clients can open sessions.
func TestStreamQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithTwoPrincipals(t, admission.Quota{Streams: 2})
		a, b := n.newStreamClientAs("busy", 1), n.newStreamClientAs("busy", 2)
		a.mustLock("x")
		for i := range 3 {
			wantQuotaRefusal(t, tryOpenAs(n, "busy", uint64(10+i)))
		}
		if got := refusalsOf(t, n.metrics)["streams"]; got != 3 {
			t.Errorf("%d refusals of streams are counted, want 3", got)
		}
		n.newStreamClientAs("other", 3)

		if got := renew(t, a.service, a.lease(), b.lease()); got[0] != coordv1.Renewal_RENEWAL_RENEWED {
			t.Fatalf("the renewal is %v", got[0])
		}
		old := a.stream
		a.reattach(1)
		if _, err := old.Recv(); err == nil {
			t.Error("the old stream of the session has not ended")
		}
		a.wantOutcome(1, coordv1.Code_CODE_GRANTED)
		a.wantOutcome(a.send(endOp(1)), coordv1.Code_CODE_DONE)
		if _, err := b.attach(&coordv1.Attach{ReplacesId: b.id, ReplacesSecret: b.secret(), Ttl: durationpb.New(testTTL)}); err != nil {
			t.Fatalf("replace a session: %v", err)
		}
		synctest.Wait()
		if err := b.stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		n.newStreamClientAs("busy", 4)
	})
}

// Streams on which the client has not sent Attach count too.
func TestStreamQuotaBeforeAttach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithTwoPrincipals(t, admission.Quota{Streams: 2})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		service := coordv1.NewSessionServiceClient(n.as("busy"))
		for range 4 {
			if _, err := service.Attach(ctx); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		fifth, err := service.Attach(ctx)
		if err == nil {
			_, err = fifth.Recv()
		}
		wantQuotaRefusal(t, err)
		n.newStreamClientAs("other", 2)
		cancel()
		synctest.Wait()
		n.newStreamClientAs("busy", 3)
	})
}

// The quota of unary calls counts all connections of a client. Calls that renew, release or cancel are
// always served.
func TestCallQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithTwoPrincipals(t, admission.Quota{Calls: 2})
		p := newUnaryClient(t, n.as("busy"))
		p.mustLock("held", "x")
		secondConn := dial(t, n.listener)
		defer secondConn.Close()
		n.startBlockedLock(p, "1", "x")
		n.startBlockedLock(p.withConn(metadataConn{secondConn, []string{"authorization", "Bearer busy"}}), "2", "x")
		_, err := p.lock(t.Context(), "3", "y")
		wantQuotaRefusal(t, err)
		_, err = p.maps.Load(t.Context(), &coordv1.LoadRequest{Name: "m", Key: []byte("k"), Stale: true})
		wantQuotaRefusal(t, err)
		newUnaryClient(t, n.as("other")).mustLock("1", "y")

		renew(t, p.sessions, p.lease)
		p.mustUnlock("none")
		p.cancel("none")
		if _, err := coordv1.NewClusterServiceClient(n.as("busy")).Status(t.Context(), &coordv1.StatusRequest{}); err != nil {
			t.Errorf("Status: %v", err)
		}
		_, err = p.add("done", -1)
		wantReason(t, err, coordv1.Reason_REASON_INVALID) // served, but the counter is zero
		s := &script{t: t, conn: n.as("busy"), lease: p.lease}
		s.do(`CancelReservation name:"l"`)
		s.do(`AdjustTokens name:"l" delta:-1 bucket{}`)
		s.refused(`Nack delivery:"none"`, "NOT_FOUND", "no longer has an unacknowledged element")
		s.refused(`AdjustTokens name:"l" delta:1`, "LIMIT", "calls in progress")
		p.cancel("1")
		synctest.Wait()
		p.mustLock("3", "z")
	})
}

func TestWatchQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithTwoPrincipals(t, admission.Quota{Watches: 3})
		watch := func(ctx context.Context, principal, name string) error {
			w, err := coordv1.NewInspectServiceClient(n.as(principal)).Watch(ctx, &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: name})
			if err == nil {
				_, err = w.Recv()
			}
			return err
		}
		mustWatch := func(ctx context.Context, principal string, names ...string) {
			t.Helper()
			for _, name := range names {
				if err := watch(ctx, principal, name); err != nil {
					t.Fatalf("%s watches %q: %v", principal, name, err)
				}
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		const allLocks = ""
		mustWatch(ctx, "busy", allLocks, allLocks, "a")
		wantQuotaRefusal(t, watch(ctx, "busy", allLocks))
		wantQuotaRefusal(t, watch(ctx, "busy", "c"))
		mustWatch(ctx, "other", allLocks, "c")
		cancel()
		synctest.Wait()
		mustWatch(t.Context(), "busy", allLocks)
	})
}

// Each process that routes requests to shards has such a watch.
func TestWatchOfAPrefixNeedsOnlyItsRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecuredWithQuota(t, admission.Quota{Watches: 3}, principalJSON("p", ruleJSON("*", "mail/*", "read", "")), principalJSON("q", allRights()))
		watch := func(prefix string) (watchStream, error) {
			w, err := coordv1.NewInspectServiceClient(n.as("p")).Watch(t.Context(), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Prefix: prefix})
			if err == nil {
				_, err = w.Recv()
			}
			return w, err
		}
		_, err := watch("mail")
		wantReason(t, err, coordv1.Reason_REASON_FORBIDDEN)
		var watches []watchStream
		for _, prefix := range []string{"mail/", "mail/", "mail/1"} {
			w, err := watch(prefix)
			if err != nil {
				t.Fatal(err)
			}
			watches = append(watches, w)
		}
		_, err = watch("mail/2")
		wantQuotaRefusal(t, err)
		c := n.newStreamClientAs("q", 1)
		c.mustLock("mailbox")
		c.mustLock("mail/1")
		for _, w := range watches {
			wantChanges(t, w, "2 mail/1 granted of 1")
		}
	})
}

// A client can open 2 sessions a second, and up to 3 at once after a pause. Resuming a session does not
// count.
func TestOpenQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithTwoPrincipals(t, admission.Quota{Opens: 2, Burst: 3})
		a := n.newStreamClientAs("busy", 1)
		newUnaryClient(t, n.as("busy"))
		n.newStreamClientAs("busy", 2)
		wantRefused := func() {
			t.Helper()
			_, err := coordv1.NewSessionServiceClient(n.as("busy")).OpenSession(t.Context(), &coordv1.OpenSessionRequest{})
			wantReason(t, err, coordv1.Reason_REASON_OVERLOADED)
			if retryDelay(err) == 0 {
				t.Error("the error does not say when to retry")
			}
			wantReason(t, tryOpenAs(n, "busy", 9), coordv1.Reason_REASON_OVERLOADED)
		}
		wantRefused()
		a.reattach()
		n.newStreamClientAs("other", 3)
		time.Sleep(500 * time.Millisecond)
		n.newStreamClientAs("busy", 4)
		wantRefused()
		time.Sleep(time.Hour) // a longer pause does not allow more than 3
		for i := range 3 {
			n.newStreamClientAs("busy", uint64(10+i))
		}
		wantRefused()
	})
}

// The leader does not count calls that another node forwards, because that node has counted them.
func TestQuotaIsCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecuredWithQuota(t, admission.Quota{Streams: 1, Calls: 1, Watches: 1, Burst: 1, Opens: 1}, principalJSON("p", allRights()))
		peer := n.dialAsNode()
		defer peer.Close()
		conn := metadataConn{peer, []string{"coordd-principal", "p", "coordd-address", "10.0.0.1:1", "coordd-node", "n2"}}
		for i := range 3 {
			newStreamClient(t, coordv1.NewSessionServiceClient(conn), uint64(1+i))
		}
		p := newUnaryClient(t, conn)
		p.mustLock("held", "x")
		for i := range 3 {
			n.startBlockedLock(p, fmt.Sprint(i), "x")
		}
	})
}

// An addressListener makes all its connections come from one address.
type addressListener struct {
	net.Listener
	remote net.Addr
}

func (l addressListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return addressConn{c, l.remote}, nil
}

type addressConn struct {
	net.Conn
	remote net.Addr
}

func (c addressConn) RemoteAddr() net.Addr { return c.remote }

// dialFromHost connects to the node from the address of another host.
func (n *node) dialFromHost(host string) *grpc.ClientConn {
	lis := bufconn.Listen(1 << 16)
	go func() { _ = n.server.Serve(addressListener{lis, &net.TCPAddr{IP: net.ParseIP(host), Port: 1}}) }()
	return dial(n.t, lis)
}

// Without credentials, each host is a client with a quota, except the host of the node itself.
func TestQuotaOfHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.PerClient = admission.Quota{Streams: 1, Calls: 1} })
		instance := uint64(0)
		open := func(conn grpc.ClientConnInterface) error {
			instance++
			_, err := tryStreamClient(t, coordv1.NewSessionServiceClient(conn), instance, testTTL)
			return err
		}
		busy, busyIPv6, other, local := n.dialFromHost("10.0.0.1"), n.dialFromHost("::ffff:10.0.0.1"), n.dialFromHost("fe80::1"), n.dialFromHost("127.0.0.1")
		for _, c := range []*grpc.ClientConn{busy, busyIPv6, other, local} {
			defer c.Close()
		}
		if err := errors.Join(open(busy), open(other), open(local), open(local), open(n.conn), open(n.conn)); err != nil {
			t.Fatal(err)
		}
		wantQuotaRefusal(t, open(busy))
		err := open(busyIPv6)
		wantQuotaRefusal(t, err)
		if message := status.Convert(err).Message(); !strings.Contains(message, "host 10.0.0.1 has 1 streams") {
			t.Errorf("the message is %q, want the host 10.0.0.1", message)
		}
	})
}
