package etcdclient

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// connect returns a client that has had time to find the leader.
func connect(t *testing.T, cfg Config) *Client {
	t.Helper()
	c, err := Connect(within(t, time.Second), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	time.Sleep(3 * time.Second)
	return c
}

// memberInUse returns the member that serves a read.
func memberInUse(t *testing.T, c *Client) uint64 {
	t.Helper()
	res, err := c.Get(within(t, 2*time.Second), "key")
	testenv.Must(t, err)
	return res.Header.GetMemberId()
}

func TestCallsShareOneLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEtcd(t)
		e.auth = true
		c, ctx := connect(t, e.config("m1:2379")), within(t, time.Minute)
		for name, call := range map[string]func() error{
			"write": func() error { _, err := c.Txn(ctx).Commit(); return err },
			"renew": func() error { _, err := c.KeepAliveOnce(ctx, 1); return err },
			"watch": func() error {
				defer synctest.Wait()
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				res := <-c.Watch(ctx, "key", clientv3.WithRev(1))
				return errors.Join(res.Err(), ctx.Err())
			},
		} {
			e.revoked.Store(e.logins.Load())
			for range 5 {
				testenv.Must(t, call())
			}
			if n := e.logins.Load() - e.revoked.Load(); n != 1 {
				t.Errorf("%s: %d logins after the token was revoked, want 1", name, n)
			}
		}
	})
}

// A slow login makes the probe late. The search that follows must not discard the new token.
func TestSlowLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEtcd(t)
		e.auth, e.loginTime = true, 5*time.Second
		c, err := Connect(within(t, time.Minute), e.config("m1:2379"))
		testenv.Must(t, err)
		defer c.Close()
		memberInUse(t, c)
		e.revoked.Store(e.logins.Load())
		time.Sleep(6 * time.Second)
		memberInUse(t, c)
	})
}

func TestWrongPasswordIsPermanent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEtcd(t)
		e.auth = true
		cfg := e.config()
		testenv.Must(t, os.WriteFile(cfg.PasswordFile, []byte("wrong"), 0o600))
		ctx := within(t, time.Second)
		if _, err := Connect(ctx, cfg); !errors.Is(err, rpctypes.ErrAuthFailed) || !IsPermanent(err) || ctx.Err() != nil {
			t.Errorf("got %v, want ErrAuthFailed without delay", err)
		}
	})
}

func TestConnectExplainsFailure(t *testing.T) {
	for f, want := range map[fault]string{dead: "connection refused", leaderless: "majority", learner: "learner", foreign: "belongs to etcd cluster 8"} {
		synctest.Test(t, func(t *testing.T) {
			e := newFakeEtcd(t)
			e.inject(f, 1, 2, 3)
			if _, err := Connect(within(t, time.Second), e.config()); err == nil || IsPermanent(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want a temporary error with %q", f, err, want)
			}
		})
	}
}

func TestResponsesOfAnotherClusterAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEtcd(t)
		c := connect(t, e.config())
		e.inject(foreign, 1, 2, 3)
		if _, err := c.Txn(within(t, time.Second)).Commit(); err == nil {
			t.Error("a transaction succeeded")
		}
		if _, err := c.KeepAliveOnce(within(t, time.Second), 1); err == nil {
			t.Error("a lease renewal succeeded")
		}
	})
}

// New connections verify the endpoint's own name with the current CAs, or the last ones if the file is gone.
func TestCARotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, until := time.Now(), time.Now().Add(time.Hour)
		var served atomic.Pointer[tls.Certificate]
		e := newFakeEtcd(t, grpc.Creds(credentials.NewTLS(&tls.Config{
			MaxVersion:     tls.VersionTLS12, // as in etcd 3.4
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return served.Load(), nil },
		})))
		cfg := e.config()
		cfg.TrustedCAFile = filepath.Join(t.TempDir(), "ca.pem")
		rotate := func(hosts ...string) {
			ca, err := certs.NewAuthority("ca", from, until)
			testenv.Must(t, err)
			pair, err := ca.Issue(certs.Subject{Name: "etcd", Hosts: hosts, NotBefore: from, NotAfter: until})
			testenv.Must(t, err)
			cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
			testenv.Must(t, err)
			testenv.Must(t, os.WriteFile(cfg.TrustedCAFile, ca.Cert, 0o600))
			served.Store(&cert)
		}
		rotate("m1")
		c := connect(t, cfg)
		rotate("m1", "m3")
		e.inject(dead, 1)
		if got := memberInUse(t, c); got != 3 {
			t.Errorf("using member %d, whose name is not in the certificate", got)
		}
		testenv.Must(t, os.Remove(cfg.TrustedCAFile))
		e.inject(healthy, 1)
		e.inject(dead, 3)
		memberInUse(t, c)
	})
}

func TestEndpointFormats(t *testing.T) {
	for _, want := range []struct {
		name, address, authority string
		unix, tls                bool
	}{
		{"a:1", "a:1", "a:1", false, false},
		{"[::1]:1", "[::1]:1", "[::1]:1", false, false},
		{"http://a:1/", "a:1", "a:1", false, false},
		{"https://a:1", "a:1", "a:1", false, true},
		{"unix:run/a", "run/a", "a", true, false},
		{"unix://a:1", "a:1", "a:1", true, false},
		{"unixs:///run/a", "/run/a", "a", true, true},
	} {
		e, cfg, got := parseEndpoint(want.name), Config{Endpoints: []string{want.name}}, want
		got.address, got.authority, got.unix, got.tls = e.address, e.authority, e.unix, cfg.usesTLS()
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestAddressesOfANameTakeTurns(t *testing.T) {
	var e endpoint
	for _, want := range []string{"abc", "bca", "cab", "abc"} {
		if got := strings.Join(e.rotate([]string{"c", "a", "b"}), ""); got != want {
			t.Errorf("got order %s, want %s", got, want)
		}
	}
}
