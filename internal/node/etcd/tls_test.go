package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// credentials are a CA and a node certificate that it has signed, as PEM.
type credentials struct{ ca, cert, key []byte }

func newCredentials(t testing.TB, name string) credentials {
	t.Helper()
	now := time.Now()
	ca, err := certs.NewAuthority(name, now.Add(-time.Hour), now.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"127.0.0.1"}, NotBefore: now.Add(-time.Minute), NotAfter: now.Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	return credentials{ca.Cert, pair.Cert, pair.Key}
}

// useTLS writes the files that all members share.
func (w *testCluster) useTLS(c credentials) {
	w.t.Helper()
	at := func(name string) string { return filepath.Join(w.dir, name) }
	replace := func(name string, content []byte) error {
		return errors.Join(os.WriteFile(at("new"), content, 0o600), os.Rename(at("new"), at(name)))
	}
	err := errors.Join(replace("ca", c.ca), replace("cert", c.cert), replace("key", c.key))
	if err == nil && w.tls == nil {
		w.tls, err = certs.Open(certs.Files{Cert: at("cert"), Key: at("key"), CA: at("ca")}, slog.New(slog.DiscardHandler))
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// changeCAs is useTLS, but waits until all members have loaded the new CAs.
func (w *testCluster) changeCAs(c credentials) {
	w.t.Helper()
	var servers []*server
	for _, m := range w.running {
		servers = append(servers, m.server.Load())
	}
	w.useTLS(c)
	for _, s := range servers {
		select {
		case <-s.replaced:
		case <-time.After(testenv.Patience):
			w.t.Fatal("a member did not load the new CAs")
		}
	}
}

func TestReplaceCA(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b", "c")
	old, next := newCredentials(t, "old"), newCredentials(t, "next")
	both := slices.Concat(old.ca, next.ca)
	w.useTLS(old)
	w.startAll()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	watch := w.running["a"].Client().Watch(ctx, "key", clientv3.WithRev(1))
	check := func(step string) {
		t.Helper()
		w.stop("c") // forces new connections
		w.start("c", false)
		w.put("c", step)
		for res := range watch {
			if slices.ContainsFunc(res.Events, func(e *clientv3.Event) bool { return string(e.Kv.Value) == step }) {
				return
			}
		}
		t.Fatalf("%s: the watch has ended", step)
	}
	w.changeCAs(credentials{both, old.cert, old.key})
	check("both CAs")
	w.useTLS(credentials{both, next.cert, old.key})
	check("new certificate with the old key")
	w.useTLS(credentials{both, next.cert, next.key})
	check("new certificate")
	w.changeCAs(next)
	check("only the new CA")

	// The members now reject a node that still has its old certificate.
	w.stop("c")
	outdated := &testCluster{t: t, dir: t.TempDir()}
	outdated.useTLS(credentials{both, old.cert, old.key})
	l := outdated.listen(w.members[2].Address)
	defer l.Close()
	testenv.Eventually(t, func() error {
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err = conn.(*tls.Conn).HandshakeContext(ctx); err == nil {
			t.Fatal("a member still trusts the old CA")
		}
		if strings.Contains(err.Error(), "remote error") {
			return nil
		}
		return err
	})
}

func TestLeaderDelaysItsRestart(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a") // the only member cannot lose its leadership
	w.useTLS(newCredentials(t, "old"))
	w.startAll()
	w.put("a", "1")
	began := time.Now()
	w.changeCAs(newCredentials(t, "next"))
	if took := time.Since(began); took < leaderRestartDelay {
		t.Errorf("the leader restarted after %v, want at least %v", took, leaderRestartDelay)
	}
}

// Without a quorum no turn is granted, but the new CAs may be what restores the quorum.
func TestLoadCAsWithoutQuorum(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b")
	w.useTLS(newCredentials(t, "old"))
	w.start("a", false)
	w.changeCAs(newCredentials(t, "next"))
	w.start("b", false)
	w.put("a", "1")
}

func TestTurnsDoNotOverlap(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b", "c")
	w.startAll()
	var active atomic.Int32
	var turns sync.WaitGroup
	for _, m := range w.running {
		turns.Go(func() {
			err := m.takeTurn(t.Context(), func() error {
				defer active.Add(-1)
				if active.Add(1) > 1 {
					t.Error("two members have the turn")
				}
				return put(t.Context(), m, "key", "")
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	turns.Wait()
}
