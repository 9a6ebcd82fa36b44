package world

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/certs"
)

// probeTTL is the lease of a session that is opened for a single request.
const probeTTL = 10 * time.Second

// A caller is a client that talks to one node at a time. Unlike the Go client, it neither follows the leader nor
// compares cluster ids, so only the node's own checks protect it.
type caller struct {
	name      string
	principal string           // as claimed; the credentials file may not list it
	ca        *certs.Authority // that issued cert; nil without one
	cert      tls.Certificate
	token     string
}

func (w *world) createCallers() {
	v, ca := &w.witness, w.credentials.ca
	v.admin = w.newCaller("the administrator", adminPrincipal, ca)
	v.callers = []*caller{
		{name: "a team's token", principal: servicePrincipal, token: w.credentials.service.tokens[0]},
		{name: "an anonymous caller"},
		w.newCaller("an unlisted certificate", "stranger", ca),
	}
}

// newCaller returns a caller with a certificate.
func (w *world) newCaller(name, principal string, ca *certs.Authority) *caller {
	pem := w.issue(ca, principal)
	cert, err := tls.X509KeyPair(pem, pem)
	w.must(err)
	return &caller{name: name, principal: principal, ca: ca, cert: cert}
}

// dialerOf returns the function with which a caller connects to a server's ports.
func (w *world) dialerOf(c *caller, s *server) dialFunc {
	dial := w.dialer(&w.operator.process)
	if !s.security.clientTLS {
		return dial
	}
	cfg := w.credentials.admin.ClientConfig(s.host)
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.cert, nil }
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return handshake(ctx, conn, cfg)
	}
}

// callAs makes calls on a new connection to a node. It blocks the driver.
func (w *world) callAs(c *caller, s *server, calls func(context.Context, grpc.ClientConnInterface) error) error {
	conn, err := grpc.NewClient("passthrough:///"+s.host+clientPort, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(w.dialerOf(c, s)))
	w.must(err)
	defer conn.Close()
	ctx, cancel := w.callContext()
	defer cancel()
	if c.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+c.token)
	}
	return calls(ctx, conn)
}

// A request uses the named object. Each one takes a different path through a node's access control.
type request struct {
	name       string
	needsAdmin bool
	send       func(w *world, c *caller, s *server, name string) error
}

func requests() []request {
	overGRPC := func(call func(context.Context, grpc.ClientConnInterface, string) error) func(*world, *caller, *server, string) error {
		return func(w *world, c *caller, s *server, name string) error {
			return w.callAs(c, s, func(ctx context.Context, conn grpc.ClientConnInterface) error { return call(ctx, conn, name) })
		}
	}
	return []request{
		{"a unary lock", false, overGRPC(func(ctx context.Context, conn grpc.ClientConnInterface, name string) error {
			_, err := tryLock(ctx, conn, name, probeTTL)
			return err
		})},
		{"a lock over a stream", false, overGRPC(lockOverStream)},
		{"a watch", false, overGRPC(func(ctx context.Context, conn grpc.ClientConnInterface, name string) error {
			stream, err := coordv1.NewInspectServiceClient(conn).Watch(ctx, &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_LOCK, Name: name})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		})},
		{"a backup", true, overGRPC(func(ctx context.Context, conn grpc.ClientConnInterface, _ string) error {
			_, err := download(ctx, conn)
			return err
		})},
		{"a Redis lock", false, (*world).lockOverRedis},
	}
}

// tryLock acquires a lock in a new session, and returns the fencing token.
func tryLock(ctx context.Context, conn grpc.ClientConnInterface, name string, ttl time.Duration) (uint64, error) {
	session, err := coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(ttl)})
	if err != nil {
		return 0, err
	}
	r, err := coordv1.NewLockServiceClient(conn).Lock(ctx, &coordv1.LockRequest{Lease: session.GetLease(), RequestId: "1", Names: []string{name}, Try: true})
	return r.GetToken(), err
}

func lockOverStream(ctx context.Context, conn grpc.ClientConnInterface, name string) error {
	stream, err := coordv1.NewSessionServiceClient(conn).Attach(ctx)
	if err != nil {
		return err
	}
	attach := &coordv1.Attach{Secret: fmt.Appendf(nil, "%016x", rand.Uint64()), Instance: rand.Uint64(), Epoch: 1, Ttl: durationpb.New(probeTTL)}
	lock := &coordv1.Op{Seq: 1, Op: &coordv1.Op_Wait{Wait: &coordv1.Wait{Arms: []*coordv1.Arm{{Kind: coordv1.Kind_KIND_LOCK, Name: name}}}}}
	var response *coordv1.AttachResponse
	for _, frame := range []*coordv1.AttachRequest{
		{Frame: &coordv1.AttachRequest_Attach{Attach: attach}},
		{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{Ops: []*coordv1.Op{lock}}}},
	} {
		_ = stream.Send(frame) // Recv returns the cause
		if response, err = stream.Recv(); err != nil {
			return err
		}
	}
	if o := response.GetOutcomes().GetOutcomes(); len(o) == 0 || o[0].GetCode() != coordv1.Code_CODE_GRANTED {
		return fmt.Errorf("the response is %v", response)
	}
	return nil
}

func (w *world) lockOverRedis(c *caller, s *server, name string) error {
	ctx, cancel := w.callContext()
	defer cancel()
	conn, err := w.dialerOf(c, s)(ctx, s.host+redisPort)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	replies := bufio.NewReader(conn)
	send := func(args ...string) error {
		command := fmt.Sprintf("*%d\r\n", len(args))
		for _, arg := range args {
			command += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
		}
		fmt.Fprint(conn, command)
		reply, err := replies.ReadString('\n')
		if err == nil && reply != "+OK\r\n" {
			return fmt.Errorf("the reply is %q", reply)
		}
		return err
	}
	if c.token != "" {
		_ = send("AUTH", c.token) // a node without access control does not need it
	}
	return send("SET", name, "value", "NX", "PX", fmt.Sprint(probeTTL.Milliseconds()))
}
