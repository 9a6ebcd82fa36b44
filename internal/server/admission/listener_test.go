package admission_test

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/admission"
)

// A fakeListener accepts the connections that it is given.
type fakeListener struct{ conns chan net.Conn }

func (l fakeListener) Accept() (net.Conn, error) {
	c, ok := <-l.conns
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l fakeListener) Close() error   { close(l.conns); return nil }
func (l fakeListener) Addr() net.Addr { return &net.TCPAddr{} }

// A fakeConn comes from an address.
type fakeConn struct {
	net.Conn
	from net.Addr
}

func (c fakeConn) RemoteAddr() net.Addr { return c.from }

// The listener limits the connections of one host and of all hosts. Each connection that ends makes room
// for one other.
func TestLimitConnections(t *testing.T) {
	var log strings.Builder
	lis := fakeListener{make(chan net.Conn)}
	limited := admission.LimitConnections(lis, admission.ConnectionLimits{
		Total: 4, PerHost: 2, Logger: slog.New(slog.NewTextHandler(&log, nil)), Refusals: telemetry.NewRefusals(nil),
	})
	accepted := make(chan net.Conn, 1)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			c, err := limited.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	})
	var reading sync.WaitGroup // reads the connections of the clients until they are closed
	t.Cleanup(reading.Wait)
	// dial connects from a host. It returns nil if the listener closes the connection.
	dial := func(host string) net.Conn {
		t.Helper()
		client, server := net.Pipe()
		t.Cleanup(func() { _ = client.Close() })
		lis.conns <- fakeConn{server, &net.TCPAddr{IP: net.ParseIP(host), Port: 1}}
		closed := make(chan struct{})
		reading.Go(func() {
			_, _ = client.Read(make([]byte, 1))
			close(closed)
		})
		select {
		case c := <-accepted:
			return c
		case <-closed:
			return nil
		}
	}
	wantAccepted := func(host string) net.Conn {
		t.Helper()
		c := dial(host)
		if c == nil {
			t.Fatalf("the connection from %s was refused", host)
		}
		return c
	}
	wantRefused := func(host string) {
		t.Helper()
		if c := dial(host); c != nil {
			t.Fatalf("the connection from %s was accepted", host)
		}
	}
	first := wantAccepted("10.0.0.1")
	wantAccepted("10.0.0.1")
	wantRefused("10.0.0.1") // the third of this host
	wantAccepted("10.0.0.2")
	loopback := wantAccepted("127.0.0.1")
	wantRefused("10.0.0.3") // the fifth of all
	for range 2 {
		if err := first.Close(); err != nil && err != io.ErrClosedPipe { //nolint:errorlint // a pipe's
			t.Fatal(err)
		}
	}
	wantAccepted("10.0.0.1")
	wantRefused("10.0.0.3") // the first connection was closed twice, but makes room for one
	_ = loopback.Close()
	wantAccepted("127.0.0.1")
	wantRefused("127.0.0.1") // loopback addresses have a limit too
	_ = lis.Close()
	accepting.Wait()
	if !strings.Contains(log.String(), "too many client connections") || strings.Count(log.String(), "\n") != 1 {
		t.Errorf("the log has not exactly one line, about too many connections:\n%s", log.String())
	}
}

// An idle listener reserves no files, and a busy one cannot exceed what the other has left.
func TestListenersShareFiles(t *testing.T) {
	files := make(chan struct{}, 2)
	accept := func() (net.Conn, error) {
		lis := fakeListener{make(chan net.Conn, 1)}
		conn, _ := net.Pipe()
		lis.conns <- conn
		close(lis.conns)
		return admission.LimitConnections(lis, admission.ConnectionLimits{
			Total: 2, Files: files, Logger: slog.New(slog.DiscardHandler), Refusals: telemetry.NewRefusals(nil),
		}).Accept()
	}
	first, err1 := accept()
	if _, err2 := accept(); err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	if _, err := accept(); err == nil {
		t.Error("a third connection was accepted")
	}
	_ = first.Close()
	if _, err := accept(); err != nil {
		t.Errorf("a closed connection left no room: %v", err)
	}
}

func TestReservedConnectionsNeedNoFile(t *testing.T) {
	files, lis := make(chan struct{}, 1), fakeListener{make(chan net.Conn, 3)}
	for range 3 {
		conn, _ := net.Pipe()
		lis.conns <- conn
	}
	close(lis.conns)
	limited := admission.LimitConnections(lis, admission.ConnectionLimits{
		Total: 10, Files: files, Reserved: 1, Logger: slog.New(slog.DiscardHandler), Refusals: telemetry.NewRefusals(nil),
	})
	first, err := limited.Accept()
	if err != nil || len(files) != 0 {
		t.Fatalf("the first connection takes %d files: %v", len(files), err)
	}
	second, err := limited.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := limited.Accept(); err == nil {
		t.Error("a third connection was accepted")
	}
	for _, conn := range []net.Conn{first, second} {
		if _ = conn.Close(); len(files) != 0 {
			t.Error("a file is in use although the open connections fit in the reserve")
		}
	}
}
