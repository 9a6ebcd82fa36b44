package node

import (
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
)

// An exhausted listener fails as if the process had no free file descriptor.
type exhausted struct{ net.Listener }

func (exhausted) Accept() (net.Conn, error) {
	return nil, &net.OpError{Op: "accept", Net: "tcp", Err: syscall.EMFILE}
}

func (exhausted) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7600} }

func TestFailedAcceptIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(testenv.Log)
		p := &loggedListener{Listener: exhausted{}, name: "client", logger: slog.New(slog.NewTextHandler(log, nil))}
		for range 100 { // for 15 s
			if _, err := p.Accept(); err == nil {
				t.Fatal("Accept returned a connection")
			}
			time.Sleep(150 * time.Millisecond)
		}
		if n := strings.Count(log.String(), "the client port cannot accept connections"); n != 2 {
			t.Errorf("%d lines in 15 s, want 2:\n%s", n, log)
		}
		if !strings.Contains(log.String(), "too many open files") {
			t.Errorf("the log does not say why:\n%s", log)
		}
	})
}

// All three ports of a node log such failures.
func TestAllPortsLogFailedAccepts(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	defer closePorts(t, ports)
	if _, err := New(cfg, ports, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	for name, l := range map[string]net.Listener{"client": ports.Client, "peer": ports.Peer, "admin": ports.Admin} {
		if p, ok := l.(*loggedListener); !ok || p.name != name {
			t.Errorf("the %s port is %T", name, l)
		}
	}
}

func TestAdvertised(t *testing.T) {
	testenv.System(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ told, listen, want, fault string }{
		{"host:1", "127.0.0.1:0", "host:1", ""},
		{"", "127.0.0.1:0", "127.0.0.1:" + port, ""},
		{"", "localhost:7601", "localhost:7601", ""},
		{"", "0.0.0.0:7601", "", "set --advertise-peer to the host:port"},
		{"", "[::]:0", "", "set --advertise-peer to the host:port"},
	} {
		got, err := advertisedAddress("peer", tt.told, tt.listen, l.Addr())
		if got != tt.want || (err != nil) != (tt.fault != "") || err != nil && !strings.Contains(err.Error(), tt.fault) {
			t.Errorf("%q on %q: %q, %v", tt.told, tt.listen, got, err)
		}
	}
}
