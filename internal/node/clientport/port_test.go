package clientport_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/test/bufconn"

	"coordd.dev/internal/node/clientport"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// A fixture is a port in memory with both servers. The HTTP server answers with the protocol of the
// request, whether it has a verified certificate, and the size of its body.
type fixture struct {
	t        *testing.T
	listener *bufconn.Listener
	client   *tls.Config // nil without TLS
	stop     func()
}

func start(t *testing.T, withTLS bool) *fixture {
	f := &fixture{t: t, listener: bufconn.Listen(1 << 20)}
	var conf *tls.Config
	if withTLS {
		conf, f.client = newTLS(t)
	}
	port := clientport.Split(socketListener{f.listener}, conf, certs.NewHandshaker(1))
	rpc := grpc.NewServer()
	healthv1.RegisterHealthServer(rpc, health.NewServer())
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		_, _ = fmt.Fprint(w, r.Proto, " ", r.TLS != nil && len(r.TLS.VerifiedChains) > 0, " ", n)
	})}
	clientport.Configure(web)
	var serving sync.WaitGroup
	serving.Go(func() { _ = rpc.Serve(port) })
	serving.Go(func() { _ = web.Serve(port.HTTP()) })
	f.stop = sync.OnceFunc(func() {
		rpc.GracefulStop()
		if err := web.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		serving.Wait()
	})
	t.Cleanup(f.stop)
	return f
}

// A socketListener makes connections in memory report a deadline as sockets do. TLS can read on only
// after that error.
type socketListener struct{ net.Listener }

func (l socketListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return socketConn{conn}, err
}

type socketConn struct{ net.Conn }

func (c socketConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if os.IsTimeout(err) {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// newTLS returns the settings of a port that requires a certificate, and of a client that has one.
func newTLS(t *testing.T) (server, client *tls.Config) {
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca, err := certs.NewAuthority("ca", from, until)
	testenv.Must(t, err)
	issued, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"node"}, NotBefore: from, NotAfter: until})
	testenv.Must(t, err)
	pair, err := tls.X509KeyPair(issued.Cert, issued.Key)
	testenv.Must(t, err)
	pairs, roots := []tls.Certificate{pair}, x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.Cert)
	return &tls.Config{Certificates: pairs, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert, NextProtos: []string{"h2", "http/1.1"}},
		&tls.Config{Certificates: pairs, RootCAs: roots, ServerName: "node"}
}

// dial connects without TLS.
func (f *fixture) dial() net.Conn {
	conn, err := f.listener.Dial()
	testenv.Must(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// connect connects with TLS if the port has it, and offers the given protocols.
func (f *fixture) connect(protocols ...string) net.Conn {
	if f.client == nil {
		return f.dial()
	}
	conf := f.client.Clone()
	conf.NextProtos = protocols
	conn := tls.Client(f.dial(), conf)
	testenv.Must(f.t, conn.Handshake())
	return conn
}

func (f *fixture) grpcClient(creds credentials.TransportCredentials, dial func() net.Conn) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return dial(), nil }))
	testenv.Must(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (f *fixture) check(conn *grpc.ClientConn) error {
	_, err := healthv1.NewHealthClient(conn).Check(f.t.Context(), &healthv1.HealthCheckRequest{})
	return err
}

// post sends two requests over one connection, and returns the second answer.
func (f *fixture) post(conn net.Conn, size int) (answer string) {
	var once sync.Once
	dial := func(context.Context, string, string) (c net.Conn, err error) {
		err = errors.New("the first connection was not used again")
		once.Do(func() { c, err = conn, nil })
		return c, err
	}
	transport := &http.Transport{DialContext: dial, DialTLSContext: dial, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	url := "http://node/"
	if _, ok := conn.(*tls.Conn); ok {
		url = "https://node/"
	}
	for range 2 {
		r, err := (&http.Client{Transport: transport}).Post(url, "application/json", strings.NewReader(strings.Repeat("x", size)))
		testenv.Must(f.t, err)
		body, err := io.ReadAll(r.Body)
		testenv.Must(f.t, errors.Join(err, r.Body.Close()))
		answer = string(body)
		synctest.Wait() // bufconn may apply a deadline that was removed, if the next request comes at once
	}
	return answer
}

func TestEachClientReachesItsServerAtOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		tls       bool
		protocols []string
		grpc      bool
		http      string // the answer, or empty if HTTP cannot be used
	}{
		"plain text": {false, nil, true, "HTTP/1.1 false 500000"},
		"no ALPN":    {true, nil, true, "HTTP/1.1 true 500000"},
		"h2":         {true, []string{"h2"}, true, ""},
		"http/1.1":   {true, []string{"http/1.1"}, false, "HTTP/1.1 true 500000"},
		"both":       {true, []string{"http/1.1", "h2"}, true, "HTTP/2.0 true 500000"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, begin := start(t, tt.tls), time.Now()
				f.dial() // a silent connection delays nobody
				connect := func() net.Conn { return f.connect(tt.protocols...) }
				if tt.grpc {
					conn := f.grpcClient(insecure.NewCredentials(), connect)
					testenv.Must(t, errors.Join(f.check(conn), f.check(conn)))
				}
				if tt.http != "" {
					if got := f.post(connect(), 500_000); got != tt.http {
						t.Errorf("the HTTP server answered %q, want %q", got, tt.http)
					}
				}
				if d := time.Since(begin); d != 0 {
					t.Errorf("the clients waited %v", d)
				}
			})
		})
	}
}

// The connection of a client that offers both protocols and has no call yet is closed in order.
func TestGRPCClientWithLateFirstCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, true)
		conn := f.grpcClient(insecure.NewCredentials(), func() net.Conn { return f.connect("h2", "http/1.1") })
		conn.Connect()
		time.Sleep(time.Minute)
		if state := conn.GetState(); state != connectivity.Idle {
			t.Errorf("the client is %v, want IDLE", state)
		}
		testenv.Must(t, f.check(conn))
	})
}

// undecided returns connections to a port with TLS that stop at each step before the decision.
func (f *fixture) undecided() map[string]net.Conn {
	conns := map[string]net.Conn{"no handshake": f.dial(), "no bytes": f.connect(), "two bytes": f.connect(), "no request": f.connect("h2", "http/1.1")}
	for name, text := range map[string]string{"two bytes": "PO", "no request": http2.ClientPreface} {
		_, err := io.WriteString(conns[name], text)
		testenv.Must(f.t, err)
	}
	return conns
}

func TestSilentConnectionsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, begin := start(t, true), time.Now()
		var goAway bytes.Buffer
		testenv.Must(t, http2.NewFramer(&goAway, nil).WriteGoAway(0, http2.ErrCodeNo, nil))
		conns := f.undecided()
		unsecured := conns["no handshake"]
		delete(conns, "no handshake")
		for name, conn := range conns {
			received, _ := io.ReadAll(conn) // until it is closed
			if d := time.Since(begin); d != 5*time.Second {
				t.Errorf("%s: closed after %v, want 5s", name, d)
			}
			if name == "no request" && !bytes.HasSuffix(received, goAway.Bytes()) {
				t.Errorf("%s: the port sent %x, and no GOAWAY at the end", name, received)
			}
		}
		if _, _ = io.ReadAll(unsecured); time.Since(begin) != 30*time.Second {
			t.Errorf("no handshake: closed after %v, want 30s", time.Since(begin))
		}
	})
}

func TestIdleConnectionsDoNotDelayTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, true)
		conns := f.undecided()
		conns["HTTP without a request"], conns["HTTP after a request"] = f.connect("http/1.1"), f.connect()
		_, err := io.WriteString(conns["HTTP after a request"], "GET / HTTP/1.1\r\nHost: node\r\n\r\n")
		testenv.Must(t, err)
		synctest.Wait()
		begin := time.Now()
		f.stop()
		for name, conn := range conns {
			_, _ = io.Copy(io.Discard, conn) // until it is closed
			if d := time.Since(begin); d > 100*time.Millisecond {
				t.Errorf("%s: closed after %v", name, d)
			}
		}
	})
}

func TestReadingAheadHasALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, begin := start(t, true).connect("h2", "http/1.1"), time.Now()
		_, err := io.WriteString(conn, http2.ClientPreface)
		testenv.Must(t, err)
		const unknownType = 0xf0
		for range 9 {
			_ = http2.NewFramer(conn, nil).WriteRawFrame(unknownType, 0, 0, make([]byte, 16<<10)) // fails once the port has closed
		}
		_, _ = io.Copy(io.Discard, conn)
		if d := time.Since(begin); d != 0 {
			t.Errorf("the connection was closed after %v, want at once", d)
		}
	})
}

func TestClientsLearnWhatIsWrongWithTheirTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secured, plain := start(t, true), start(t, false)
		conn := secured.dial()
		_, err := io.WriteString(conn, "GET /v1/status HTTP/1.1\r\nHost: node\r\n\r\n")
		testenv.Must(t, err)
		if answer, _ := io.ReadAll(conn); !strings.HasPrefix(string(answer), "HTTP/1.1 400 ") || !strings.Contains(string(answer), "use https") {
			t.Errorf("the answer to plain HTTP is %q", answer)
		}
		err = plain.check(plain.grpcClient(credentials.NewTLS(secured.client), plain.dial))
		if fault := certs.ParseFault(fmt.Sprint(err)); fault != certs.FaultPlaintext {
			t.Errorf("TLS to a port in plain text: %v", err)
		}
		secured.client.Certificates = nil
		_, err = secured.connect("h2").Read(make([]byte, 1))
		if fault := certs.ParseFault(fmt.Sprint(err)); fault != certs.FaultClientCertRequired {
			t.Errorf("no certificate: %v", err)
		}
	})
}

// A failingListener fails each Accept.
type failingListener struct {
	net.Listener
	err error
}

func (l failingListener) Accept() (net.Conn, error) { return nil, l.err }

func TestErrorsOfTheListenerReachTheGRPCServer(t *testing.T) {
	want := errors.New("too many open files")
	port := clientport.Split(failingListener{bufconn.Listen(1), want}, nil, nil)
	for range 2 {
		if _, err := port.Accept(); !errors.Is(err, want) {
			t.Errorf("Accept returned %v", err)
		}
	}
	testenv.Must(t, port.Close())
	if _, err := port.HTTP().Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close returned %v", err)
	}
}
