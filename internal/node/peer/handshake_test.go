package peer

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/raftstore"
)

// If the two nodes speak different versions of the protocol, both say which one needs a newer
// coordd.
func TestLaterHandshakeIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := startNode(t, n, "a:1", "c1", nil)
		later := handshakeRequest{Purpose: purposeInfo, Node: "n", Address: "b:1"}.encode()
		later[len(magic)] = version + 1

		conn, err := n.dial(t.Context(), "a:1")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		go func() { _, _ = conn.Write(later) }() // the other side reads only the header
		answered, err := readResponse(conn)
		want := "start a newer coordd at a:1"
		if err != nil || answered.Code != refusedVersion || !strings.Contains(answered.Text, want) {
			t.Errorf("the response is %+v, %v", answered, err)
		}
		synctest.Wait()
		if !strings.Contains(a.logs.String(), want) {
			t.Errorf("the log of a does not say %q: %s", want, a.logs.String())
		}

		lis := n.listen(t, "b:1")
		go func() {
			conn, err := lis.Accept()
			if err != nil {
				return
			}
			_ = conn.SetDeadline(time.Now().Add(time.Second))
			_, _ = readRequest(conn)
			_, _ = conn.Write(later[:len(magic)+2])
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}()
		if _, err := a.NodeInfo(t.Context(), "b:1", ""); !errors.Is(err, raftstore.ErrNewerFormat) || !strings.Contains(err.Error(), "b:1") {
			t.Errorf("the error for a later version is %v", err)
		}
	})
}

func TestMuxRefuses(t *testing.T) {
	tests := map[string]struct {
		dialer, answerer string // clusters
		purpose          purpose
		target           string
		join             []string // of the answering node
		is               error
		want             string
		warns            bool
	}{
		"another cluster, hello":  {"c1", "c2", purposeInfo, "", nil, ErrWrongCluster, "this node belongs to cluster c2, not c1", true},
		"another cluster, raft":   {"c1", "c2", purposeRaft, "", nil, ErrWrongCluster, "this node belongs to cluster c2, not c1", true},
		"another node":            {"c1", "c1", purposeRaft, "x", nil, ErrWrongNode, "not x; the expected node has moved, or its data directory was replaced", true},
		"raft of a fresh node":    {"", "c1", purposeRaft, "", nil, nil, "has not joined a cluster may only request", false},
		"raft between fresh ones": {"", "", purposeRaft, "", nil, nil, "has not joined a cluster may only request", false},
		"not in the list":         {"c1", "", purposeRaft, "", []string{"b:1", "c:1"}, nil, "--join does not list a:1", true},
		"unknown purpose":         {"c1", "c1", 9, "", nil, nil, "unknown purpose 9", false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				a := startNode(t, n, "a:1", tt.dialer, nil)
				b := startNode(t, n, "b:1", tt.answerer, func(c *MuxConfig) { c.Join = tt.join })
				_, err := a.dial(t.Context(), tt.purpose, "b:1", tt.target)
				var refused *RefusedError
				if !errors.As(err, &refused) || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("got %v, want %q", err, tt.want)
				}
				if tt.is != nil && !errors.Is(err, tt.is) {
					t.Errorf("got %v, want %v", err, tt.is)
				}
				if b.cfg.Identity.ClusterID() != tt.answerer {
					t.Errorf("the answering node now belongs to cluster %s", b.cfg.Identity.ClusterID())
				}
				synctest.Wait()
				if warned := b.logs.String() != ""; warned != tt.warns {
					t.Errorf("the refusal is logged: %v, want %v: %s", warned, tt.warns, b.logs.String())
				}
			})
		})
	}
}

func TestMuxRefusesItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startNode(t, newNetwork(), "a:1", "c1", nil)
		_, err := a.dial(t.Context(), purposeCalls, "a:1", "")
		if err == nil || !strings.Contains(err.Error(), "same node") {
			t.Errorf("got %v", err)
		}
	})
}

func TestMuxLimitsRefusalLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := startNode(t, n, "a:1", "c1", nil)
		b := startNode(t, n, "b:1", "c2", nil)
		for range 100 {
			if _, err := a.NodeInfo(t.Context(), "b:1", ""); !errors.Is(err, ErrWrongCluster) {
				t.Fatal(err)
			}
			time.Sleep(150 * time.Millisecond)
		}
		synctest.Wait()
		if got := strings.Count(b.logs.String(), "\n"); got != 2 {
			t.Errorf("the log has %d lines after 15 s, want 2", got)
		}
	})
}

// The server at the address of a node may be anything.
func TestDialChecksResponse(t *testing.T) {
	encode := func(a handshakeResponse) string { return string(a.encode()) }
	tests := map[string]struct {
		answer string
		is     error
	}{
		"nothing":         {"", ErrNotPeer},
		"ssh":             {"SSH-2.0-OpenSSH_9.6\r\n", ErrNotPeer},
		"cut":             {"coordd\x01", ErrNotPeer},
		"another node":    {encode(handshakeResponse{Code: accepted, Cluster: "c1", Node: "y"}), ErrWrongNode},
		"another cluster": {encode(handshakeResponse{Code: accepted, Cluster: "c2", Node: "x"}), ErrWrongCluster},
		"code 0":          {encode(handshakeResponse{Cluster: "c1", Node: "x"}), nil},
		"huge hello":      {encode(handshakeResponse{Code: accepted, Cluster: "c1", Node: "x"}) + "\xff\xff\xff\xff", nil},
		"bad hello":       {encode(handshakeResponse{Code: accepted, Cluster: "c1", Node: "x"}) + "\x00\x00\x00\x01{", nil},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				a := startNode(t, n, "a:1", "c1", nil)
				l := n.listen(t, "b:1")
				go func() {
					conn, err := l.Accept()
					if err != nil {
						return
					}
					_, _ = readRequest(conn)
					_, _ = io.WriteString(conn, tt.answer)
					_ = conn.Close()
				}()
				_, err := a.NodeInfo(t.Context(), "b:1", "x")
				if err == nil || tt.is != nil && !errors.Is(err, tt.is) || !strings.Contains(err.Error(), "b:1") {
					t.Errorf("got %v, want %v and the address", err, tt.is)
				}
			})
		})
	}
}

func TestDialEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := startNode(t, n, "a:1", "c1", nil)
		l := n.listen(t, "b:1")
		go func() {
			conn, err := l.Accept() // but sends nothing
			if err == nil {
				_, _ = io.Copy(io.Discard, conn)
			}
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.NodeInfo(ctx, "b:1", ""); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

// DialCalls reaches the member that is meant, and no other node.
func TestDialCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		var b *node
		at := "b:1"
		a := startNode(t, n, "a:1", "c1", func(c *MuxConfig) {
			c.Members = func() []raftstore.Member { return []raftstore.Member{{ID: b.id(), Address: at}} }
		})
		b = startNode(t, n, "b:1", "c1", nil)
		startNode(t, n, "c:1", "c1", nil)
		near, err := a.DialCalls(t.Context(), b.id())
		if err != nil {
			t.Fatal(err)
		}
		defer near.Close()
		far, err := b.Calls().Accept()
		if err != nil {
			t.Fatal(err)
		}
		go func() { _, _ = near.Write([]byte("hi")) }()
		buf := make([]byte, 2)
		if _, err := io.ReadFull(far, buf); err != nil || string(buf) != "hi" {
			t.Errorf("%q, %v", buf, err)
		}
		if _, err := a.DialCalls(t.Context(), "nobody"); !errors.Is(err, ErrNotMember) {
			t.Errorf("a node that is no member: %v", err)
		}
		at = "c:1"
		if _, err := a.DialCalls(t.Context(), b.id()); !errors.Is(err, ErrWrongNode) {
			t.Errorf("another node at its address: %v", err)
		}
	})
}
