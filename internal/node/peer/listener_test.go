package peer

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// raft's own transport works over two Muxes.
func TestRaftLayer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		var b *node
		a := startNode(t, n, "a:1", "c1", func(c *MuxConfig) {
			c.Members = func() []raftstore.Member { return []raftstore.Member{{ID: b.id(), Address: "b:1"}} }
		})
		b = startNode(t, n, "b:1", "c1", nil)
		ta := raft.NewNetworkTransport(a.Raft(), 3, time.Second, io.Discard)
		tb := raft.NewNetworkTransport(b.Raft(), 3, time.Second, io.Discard)
		go func() {
			rpc := <-tb.Consumer()
			rpc.Respond(&raft.RequestVoteResponse{Term: 7, Granted: true}, nil)
		}()
		var got raft.RequestVoteResponse
		req := &raft.RequestVoteRequest{Term: 7}
		if err := ta.RequestVote("b", "b:1", req, &got); err != nil || !got.Granted {
			t.Errorf("vote: %+v, %v", got, err)
		}
		if err := ta.RequestVote("z", "z:1", req, &got); !errors.Is(err, ErrNotMember) {
			t.Errorf("a vote request to a node that is no member: %v", err)
		}
		if got := tb.LocalAddr(); got != "b:1" {
			t.Errorf("local address %s", got)
		}
		for _, tr := range []*raft.NetworkTransport{ta, tb} {
			tr.CloseStreams()
			if err := tr.Close(); err != nil {
				t.Error(err)
			}
		}
		if _, err := a.Raft().Dial("b:1", time.Second); err == nil {
			t.Error("a closed layer dials")
		}
		time.Sleep(time.Minute) // raft's accept loop ends after a pause
	})
}

// A connection waits while the other node opens its log, but not longer than handshakeTimeout.
func TestRaftLayerWaitsForRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		var b *node
		a := startNode(t, n, "a:1", "c1", func(c *MuxConfig) {
			c.Members = func() []raftstore.Member { return []raftstore.Member{{ID: b.id(), Address: "b:1"}} }
		})
		b = startNode(t, n, "b:1", "c1", nil)
		conn, err := a.Raft().Dial("b:1", 0)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(handshakeTimeout / 2)
		got, err := b.Raft().Accept()
		if err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = conn.Write([]byte("hi")) }()
		buf := make([]byte, 2)
		time.Sleep(2 * handshakeTimeout) // the connection has no deadline any more
		if _, err := io.ReadFull(got, buf); err != nil || string(buf) != "hi" {
			t.Errorf("%q, %v", buf, err)
		}
		conn, err = a.Raft().Dial("b:1", 0)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := conn.Read(buf); err == nil {
			t.Errorf("read %d bytes of a connection that nothing accepted", n)
		}
	})
}

// Invariant 3: raft does not talk to a wiped node at a member's address.
func TestRaftLayerDialsNodeNotAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := startNode(t, n, "a:1", "c1", func(c *MuxConfig) {
			c.Members = func() []raftstore.Member { return []raftstore.Member{{ID: "the one before", Address: "b:1"}} }
		})
		startNode(t, n, "b:1", "", func(c *MuxConfig) { c.Join = []string{"a:1", "b:1"} })
		if _, err := a.Raft().Dial("b:1", time.Second); !errors.Is(err, ErrWrongNode) {
			t.Errorf("got %v", err)
		}
	})
}

// serveEtcd answers HTTP requests for the node's etcd with what they contained.
func serveEtcd(t *testing.T, n *node) {
	t.Helper()
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s %v", r.Method, r.URL, body, err)
	})}
	listener := n.Etcd() // the Mux closes connections that arrive before this
	var served sync.WaitGroup
	served.Go(func() { _ = server.Serve(listener) })
	t.Cleanup(func() {
		_ = server.Close()
		served.Wait()
	})
}

// sendEtcdRequest returns the answer to a request on a connection of its own, or "" if the node
// hung up.
func sendEtcdRequest(t *testing.T, conn net.Conn, method, path, body string) string {
	t.Helper()
	defer conn.Close()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://b:1"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Write(conn); err != nil {
		return ""
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return ""
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	if err != nil {
		t.Error(err)
	}
	return string(got)
}

func TestEtcdConnections(t *testing.T) {
	for name, tt := range map[string]struct {
		embedded     bool
		method, path string
		want         string
	}{
		"reads":              {true, "GET", "/raft/stream/message/1", "GET /raft/stream/message/1  <nil>"},
		"writes":             {true, "POST", "/raft", "POST /raft x <nil>"},
		"another method":     {true, "DELETE", "/raft", ""},
		"there is no member": {false, "GET", "/members", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				a := startNode(t, n, "a:1", "c1", nil)
				b := startNode(t, n, "b:1", "c1", func(c *MuxConfig) { c.Etcd = tt.embedded })
				serveEtcd(t, b)
				conn, err := n.dial(t.Context(), "b:1")
				if err != nil {
					t.Fatal(err)
				}
				body := ""
				if tt.method == "POST" {
					body = "x"
				}
				if got := sendEtcdRequest(t, conn, tt.method, tt.path, body); got != tt.want {
					t.Errorf("got %q, want %q", got, tt.want)
				}
				if _, err := a.NodeInfo(t.Context(), "b:1", b.id()); err != nil {
					t.Errorf("a handshake on the same port: %v", err)
				}
			})
		})
	}
}

// Before the member of etcd runs, a request fails soon.
func TestEtcdConnectionBeforeStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		startNode(t, n, "b:1", "c1", func(c *MuxConfig) { c.Etcd = true })
		conn, err := n.dial(t.Context(), "b:1")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if got := sendEtcdRequest(t, conn, "GET", "/members", ""); got != "" || time.Since(began) != etcdAcceptTimeout {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
	})
}

// a is a member. With TLS, a request for b's etcd needs a certificate that is valid for a member's
// host.
func TestEtcdTLS(t *testing.T) {
	for name, tt := range map[string]struct {
		host    string // in the certificate; empty for a client's certificate
		unknown bool   // b does not know the members yet
		want    string // why the request is refused; empty if it is not
	}{
		"a member's host":                       {host: "a"},
		"no member's host":                      {host: "d", want: "not valid for the address of any member"},
		"a client":                              {want: "this is a client certificate"},
		"a host, before there is anything":      {host: "d", unknown: true},
		"a client, before there is any cluster": {unknown: true, want: "this is a client certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newTLSNetwork(t)
				b := g.start("b:1", "c1", func(c *MuxConfig) {
					c.Etcd = true
					if !tt.unknown {
						c.Members = func() []raftstore.Member { return []raftstore.Member{{ID: "a", Address: "a:1"}} }
					}
				})
				serveEtcd(t, b)
				bare, err := g.net.dial(t.Context(), "b:1")
				if err != nil {
					t.Fatal(err)
				}
				var hosts []string
				if tt.host != "" {
					hosts = []string{tt.host}
				}
				conn := tls.Client(bare, g.config(g.issue(g.ca, hosts...)).Client("b"))
				got := sendEtcdRequest(t, conn, "GET", "/members", "")
				refused := strings.Join(g.refusals("b:1"), "; ")
				if tt.want == "" && (got == "" || refused != "") || tt.want != "" && (got != "" || !strings.Contains(refused, tt.want)) {
					t.Errorf("got %q, refused %q, want %q", got, refused, tt.want)
				}
			})
		})
	}
}
