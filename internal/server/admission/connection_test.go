package admission

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/capacity"
)

// issue returns a certificate of the CA.
func issue(t *testing.T, ca *certs.Authority, s certs.Subject) tls.Certificate {
	t.Helper()
	s.NotBefore, s.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	p, err := ca.Issue(s)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// authInfoOf serves a listener, makes a call over it, and returns the AuthInfo of the call or its error.
func authInfoOf(t *testing.T, conf *tls.Config, wrap func(net.Listener) net.Listener, creds credentials.TransportCredentials) (info credentials.AuthInfo, err error) {
	t.Helper()
	lis := bufconn.Listen(64 << 10)
	srv := grpc.NewServer(grpc.Creds(NewCredentials(conf)), grpc.UnaryInterceptor(
		func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			p, _ := peer.FromContext(ctx)
			info = p.AuthInfo
			return h(ctx, req)
		}))
	healthv1.RegisterHealthServer(srv, health.NewServer())
	served := make(chan error, 1)
	go func() { served <- srv.Serve(wrap(lis)) }()
	conn, err := grpc.NewClient("passthrough:///n1.example", grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	_, err = healthv1.NewHealthClient(conn).Check(t.Context(), &healthv1.HealthCheckRequest{})
	_ = conn.Close()
	srv.Stop()
	if err := <-served; err != nil {
		t.Error(err)
	}
	return info, err
}

// Which credentials a connection needs depends only on its listener.
func TestCredentialsOfListeners(t *testing.T) {
	ca, err := certs.NewAuthority("ca", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	trusted, err := tls.X509KeyPair(ca.Cert, ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	roots := poolOf(trusted.Leaf)
	conf := &tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: roots,
		Certificates: []tls.Certificate{issue(t, ca, certs.Subject{Name: "n1", Hosts: []string{"n1.example"}})},
	}
	alice := credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots,
		Certificates: []tls.Certificate{issue(t, ca, certs.Subject{Name: "alice"})}})
	direct := func(l net.Listener) net.Listener { return l }

	info, err := authInfoOf(t, conf, direct, alice)
	shown, ok := info.(credentials.TLSInfo)
	if err != nil || !ok {
		t.Fatalf("a client with a certificate has the AuthInfo %T, %v", info, err)
	}
	if name, err := certs.Principal(&shown.State); name != "alice" || err != nil {
		t.Errorf("the principal of the certificate is %q, %v, want alice", name, err)
	}
	if info, err := authInfoOf(t, conf, direct, insecure.NewCredentials()); err == nil {
		t.Errorf("the TLS port serves plain text, with the AuthInfo %T", info)
	}
	if info, err := authInfoOf(t, conf, FromNodes, insecure.NewCredentials()); err != nil || info.AuthType() != "passed" {
		t.Errorf("another node has the AuthInfo %T, %v", info, err)
	}
	// A connection of an unknown type needs the credentials of a client.
	if info, err := authInfoOf(t, conf, newWrappedListener, insecure.NewCredentials()); err == nil {
		t.Errorf("the TLS port serves plain text over a wrapped connection, with the AuthInfo %T", info)
	}
	info, err = authInfoOf(t, nil, direct, insecure.NewCredentials())
	if _, trusted := info.(connectionInfo); err != nil || trusted {
		t.Errorf("without TLS a client has the AuthInfo %T, %v", info, err)
	}
}

// A wrappedListener hides the type of its connections.
type wrappedListener struct{ net.Listener }

func newWrappedListener(l net.Listener) net.Listener { return wrappedListener{l} }

func (l wrappedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return struct{ net.Conn }{c}, err
}

func poolOf(c *x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(c)
	return pool
}

// Direct calls have no connection, and share a higher limit.
func TestWaitLimitOfGateway(t *testing.T) {
	c := New(Config{Capacity: capacity.NewGuard(nil)})
	for i := range maxGatewayCalls + 1 {
		_, err := c.LimitWaitingCall(t.Context(), &coordv1.LockRequest{})
		if refused := rpcerror.ReasonOf(err) == coordv1.Reason_REASON_LIMIT; refused != (i == maxGatewayCalls) {
			t.Fatalf("with %d calls waiting, the error is %v", i, err)
		}
	}
}
