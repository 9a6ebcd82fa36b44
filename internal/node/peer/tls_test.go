package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/raftstore"
)

// A tlsNetwork connects nodes with TLS. In a synctest bubble its certificates are valid at the
// bubble's time.
type tlsNetwork struct {
	t     *testing.T
	net   *network
	ca    *certs.Authority
	roots *x509.CertPool

	mu      sync.Mutex
	refused map[string][]string // by the address of the node that refused
}

func newTLSNetwork(t *testing.T) *tlsNetwork {
	t.Helper()
	g := &tlsNetwork{t: t, net: newNetwork(), refused: map[string][]string{}}
	g.net.pipe = g.pipe
	g.ca = g.newAuthority()
	g.roots = x509.NewCertPool()
	g.roots.AppendCertsFromPEM(g.ca.Cert)
	return g
}

// pipe returns a connection with buffers, because with a TLS alert both sides may write at once.
func (g *tlsNetwork) pipe() (near, far net.Conn) {
	l := bufconn.Listen(64 << 10)
	accepted := make(chan net.Conn, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			g.t.Error(err)
		}
		accepted <- c
	}()
	near, err := l.DialContext(context.Background())
	if err != nil {
		g.t.Error(err)
	}
	return near, <-accepted
}

func (g *tlsNetwork) newAuthority() *certs.Authority {
	g.t.Helper()
	ca, err := certs.NewAuthority("ca", time.Now().Add(-time.Hour), time.Now().Add(1000*time.Hour))
	if err != nil {
		g.t.Fatal(err)
	}
	return ca
}

func (g *tlsNetwork) issue(by *certs.Authority, hosts ...string) tls.Certificate {
	g.t.Helper()
	p, err := by.Issue(certs.Subject{Name: "x", Hosts: hosts, NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(24 * time.Hour)})
	if err != nil {
		g.t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		g.t.Fatal(err)
	}
	return pair
}

func (g *tlsNetwork) config(pairs ...tls.Certificate) *TLS {
	return &TLS{
		Server: &tls.Config{MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: g.roots,
			Certificates: pairs, SessionTicketsDisabled: true},
		Client: func(host string) *tls.Config {
			return &tls.Config{MinVersion: tls.VersionTLS13, ServerName: host, RootCAs: g.roots, Certificates: pairs}
		},
	}
}

// start starts a node whose certificate is valid for its host.
func (g *tlsNetwork) start(at, cluster string, change func(*MuxConfig)) *node {
	g.t.Helper()
	host, _, err := net.SplitHostPort(at)
	if err != nil {
		g.t.Fatal(err)
	}
	return startNode(g.t, g.net, at, cluster, func(c *MuxConfig) {
		c.TLS = g.config(g.issue(g.ca, host))
		c.OnRefused = func(_, _, why string) {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.refused[at] = append(g.refused[at], why)
		}
		if change != nil {
			change(c)
		}
	})
}

func (g *tlsNetwork) refusals(at string) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.refused[at])
}

// dialAs opens and closes a connection for a purpose, and returns the error.
func dialAs(t *testing.T, from *node, p purpose, to *node) error {
	t.Helper()
	conn, err := from.dial(t.Context(), p, to.cfg.Address, to.id())
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// certRefused is the error of a node whose certificate the other side refuses.
const certRefused = "does not accept this node's certificate"

// alertLost reports whether the node lost the TLS alert that would have told it so. That happens
// with connections in memory. The tests of internal/node get the alert over TCP.
func alertLost(err error, want string) bool {
	return want == certRefused && errors.Is(err, io.ErrClosedPipe)
}

// b is a member. The table has other nodes that connect to b, their certificates, and what b
// answers for each purpose.
func TestTLS(t *testing.T) {
	tests := map[string]struct {
		member bool                              // the dialing node is a member
		change func(g *tlsNetwork, c *MuxConfig) // of the dialing node
		want   map[purpose]string                // in the error of the dialing node; empty if b accepts it
		logged bool                              // b logs the refusal
	}{
		"a member": {true, nil, forAllPurposes(""), false},
		"no member": {false, nil, map[purpose]string{
			purposeInfo: "", purposeRaft: "is not a member of this cluster", purposeCalls: "is not a member of this cluster"}, true},
		"a client's certificate of the same CA": {true, func(g *tlsNetwork, c *MuxConfig) {
			c.TLS = g.config(g.issue(g.ca))
		}, forAllPurposes("this is a client certificate"), true},
		"a client's certificate of another CA": {true, func(g *tlsNetwork, c *MuxConfig) {
			c.TLS = g.config(g.issue(g.newAuthority()))
		}, forAllPurposes(certRefused), true},
		"a node's certificate of another CA": {true, func(g *tlsNetwork, c *MuxConfig) {
			c.TLS = g.config(g.issue(g.newAuthority(), "a"))
		}, forAllPurposes(certRefused), true},
		"no certificate": {true, func(g *tlsNetwork, c *MuxConfig) { c.TLS = g.config() },
			forAllPurposes(certRefused), true},
		"TLS 1.2": {true, func(g *tlsNetwork, c *MuxConfig) {
			c.TLS = g.config(g.issue(g.ca, "a"))
			client := c.TLS.Client
			c.TLS.Client = func(host string) *tls.Config {
				conf := client(host)
				conf.MinVersion, conf.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
				return conf
			}
		}, forAllPurposes("protocol version not supported"), true},
		"plain text": {true, func(_ *tlsNetwork, c *MuxConfig) { c.TLS = nil }, forAllPurposes("requires TLS"), false},
		"a certificate of another host": {true, func(g *tlsNetwork, c *MuxConfig) {
			c.TLS = g.config(g.issue(g.ca, "c"))
		}, forAllPurposes("the certificate is not valid for a:1"), true},
		"an address of another member": {true, func(g *tlsNetwork, c *MuxConfig) {
			c.TLS, c.Address = g.config(g.issue(g.ca, "c")), "c:1"
		}, map[purpose]string{purposeInfo: "", purposeRaft: "is not valid for a:1", purposeCalls: "is not valid for a:1"}, true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newTLSNetwork(t)
				a := g.start("a:1", "c1", func(c *MuxConfig) {
					if tt.change != nil {
						tt.change(g, c)
					}
				})
				var b *node
				b = g.start("b:1", "c1", func(c *MuxConfig) {
					c.Members = func() []raftstore.Member {
						members := []raftstore.Member{{ID: b.id(), Address: "b:1"}}
						if tt.member {
							members = append(members, raftstore.Member{ID: a.id(), Address: "a:1"})
						}
						return members
					}
				})
				for p, want := range tt.want {
					err := dialAs(t, a, p, b)
					if alertLost(err, want) {
						continue
					}
					if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
						t.Errorf("purpose %d: %v, want %q", p, err, want)
					}
				}
				synctest.Wait()
				if logged := len(g.refusals("b:1")) > 0; logged != tt.logged || strings.Contains(b.logs.String(), "WARN") != tt.logged {
					t.Errorf("refusals %q, log %s", g.refusals("b:1"), &b.logs)
				}
			})
		})
	}
}

func forAllPurposes(want string) map[purpose]string {
	return map[purpose]string{purposeInfo: want, purposeRaft: want, purposeCalls: want}
}

// Neither side accepts an expired certificate.
func TestTLSExpires(t *testing.T) {
	for name, tt := range map[string]struct {
		old  string // the node with the expired certificate
		want string
	}{
		"of the dialing node": {"a:1", certRefused}, "of the answering node": {"b:1", "expired"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newTLSNetwork(t)
				a, b := g.start("a:1", "c1", nil), g.start("b:1", "c1", nil)
				if err := dialAs(t, a, purposeInfo, b); err != nil {
					t.Fatal(err)
				}
				time.Sleep(48 * time.Hour)
				for _, n := range []*node{a, b} {
					if n.cfg.Address != tt.old {
						*n.cfg.TLS = *g.config(g.issue(g.ca, n.cfg.Address[:1]))
					}
				}
				err := dialAs(t, a, purposeInfo, b)
				if !alertLost(err, tt.want) && (err == nil || !strings.Contains(err.Error(), tt.want)) {
					t.Errorf("got %v, want %q", err, tt.want)
				}
			})
		})
	}
}

// The certificate of the node that answers must be valid for the address that was dialed.
func TestTLSServerCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTLSNetwork(t)
		a := g.start("a:1", "c1", nil)
		b := g.start("b:1", "c1", func(c *MuxConfig) { c.TLS = g.config(g.issue(g.ca, "c")) })
		if err := dialAs(t, a, purposeInfo, b); err == nil || !strings.Contains(err.Error(), "valid for c, not b") {
			t.Errorf("another host: %v", err)
		}
		plain := g.start("p:1", "c1", func(c *MuxConfig) { c.TLS = nil })
		if err := dialAs(t, a, purposeInfo, plain); !errors.Is(err, ErrNotPeer) {
			t.Errorf("plain text: %v", err)
		}
	})
}

// A node that was down does not know a member that was added meanwhile. It believes a member that
// it knows, and no other node.
func TestTLSAsksMembersAboutUnknownNode(t *testing.T) {
	for _, up := range []bool{true, false} {
		t.Run(map[bool]string{true: "a member knows", false: "nobody is there to ask"}[up], func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newTLSNetwork(t)
				var b, c *node
				a := g.start("a:1", "c1", nil)
				cs := "gone"
				if up {
					c = g.start("c:1", "c1", func(cfg *MuxConfig) {
						cfg.Members = func() []raftstore.Member { return []raftstore.Member{{ID: a.id(), Address: "a:1"}} }
					})
					cs = c.id()
				}
				b = g.start("b:1", "c1", func(cfg *MuxConfig) {
					cfg.Members = func() []raftstore.Member {
						return []raftstore.Member{{ID: b.id(), Address: "b:1"}, {ID: cs, Address: "c:1"}}
					}
				})
				if err := dialAs(t, a, purposeRaft, b); up && err != nil || !up && !errors.Is(err, ErrNotMember) {
					t.Errorf("the new member: %v", err)
				}
				d := g.start("d:1", "c1", nil)
				if err := dialAs(t, d, purposeRaft, b); !errors.Is(err, ErrNotMember) {
					t.Errorf("a node that is no member: %v", err)
				}
			})
		})
	}
}

// A node that was never in a configuration accepts raft connections from any node, because they
// bring the configuration. A member that has not read its configuration yet refuses them.
func TestTLSWithoutMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTLSNetwork(t)
		a, b := g.start("a:1", "c1", nil), g.start("b:1", "c1", nil)
		if err := dialAs(t, a, purposeRaft, b); err != nil {
			t.Errorf("before b is a member: %v", err)
		}
		if err := b.cfg.Identity.ConfirmMember(); err != nil {
			t.Fatal(err)
		}
		if err := dialAs(t, a, purposeRaft, b); err == nil || !strings.Contains(err.Error(), "has not loaded the member list yet") {
			t.Errorf("while the member b starts: %v", err)
		}
	})
}

// A fresh node adopts a cluster only if the certificate of the other node proves its address, which
// must be in --join.
func TestTLSAdopts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTLSNetwork(t)
		fresh := g.start("f:1", "", func(c *MuxConfig) { c.Join = []string{"a:1", "f:1"} })
		liar := g.start("x:1", "c2", func(c *MuxConfig) { c.Address = "a:1" })
		if err := dialAs(t, liar, purposeInfo, fresh); err == nil || fresh.cfg.Identity.ClusterID() != "" {
			t.Errorf("%v, adopted %q", err, fresh.cfg.Identity.ClusterID())
		}
		a := g.start("a:1", "c1", nil)
		if err := dialAs(t, a, purposeInfo, fresh); err != nil || fresh.cfg.Identity.ClusterID() != "c1" {
			t.Errorf("%v, adopted %q", err, fresh.cfg.Identity.ClusterID())
		}
	})
}

// The certificate of a member that has moved must also be valid for the old address. Otherwise any
// node could take its place.
func TestTLSReportedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTLSNetwork(t)
		b := g.start("b2:1", "c1", nil)
		c := g.start("c2:1", "c1", func(cfg *MuxConfig) { cfg.TLS = g.config(g.issue(g.ca, "c2", "c")) })
		a := g.start("a:1", "c1", func(cfg *MuxConfig) {
			cfg.Members = func() []raftstore.Member {
				return []raftstore.Member{{ID: b.id(), Address: "b:1"}, {ID: c.id(), Address: "c:1"}}
			}
		})
		for n, want := range map[*node]string{b: "", c: "c2:1"} {
			if err := dialAs(t, n, purposeInfo, a); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // the node stores the address after it has answered
			if got := a.ReportedAddress(n.id()); got != want {
				t.Errorf("%s is at %q, want %q", n.cfg.Address, got, want)
			}
		}
	})
}

// A connection that sends nothing is closed after handshakeTimeout, and does not disturb others.
func TestTLSSilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTLSNetwork(t)
		a, b := g.start("a:1", "c1", nil), g.start("b:1", "c1", nil)
		conn, err := g.net.dial(t.Context(), "b:1")
		if err != nil {
			t.Fatal(err)
		}
		if err := dialAs(t, a, purposeInfo, b); err != nil {
			t.Errorf("meanwhile: %v", err)
		}
		began := time.Now()
		if got, err := io.ReadAll(conn); err != nil || len(got) > 0 || time.Since(began) != handshakeTimeout {
			t.Errorf("read %q, %v after %v", got, err, time.Since(began))
		}
		if b.logs.String() != "" || len(g.refusals("b:1")) > 0 {
			t.Errorf("logged %s", &b.logs)
		}
	})
}
