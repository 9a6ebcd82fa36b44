package node

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
)

// shortLifetime is that of client certificates that expire during a test.
const shortLifetime = 10 * time.Second

// startInBubble runs a node with TLS on all ports. change may be nil.
func (w *certDir) startInBubble(change func(*Config)) *process {
	w.t.Helper()
	w.issue(w.ca, "n1", validFor, "127.0.0.1")
	return startInBubble(w.t, func(c *Config) {
		if w.useTLS(c, "n1"); change != nil {
			change(c)
		}
	})
}

// dialAs connects a Go client that uses the certificate files of name, and writes to the node's log.
func (w *certDir) dialAs(p *process, name string) *client.Client {
	w.t.Helper()
	c, err := client.Dial(w.t.Context(), p.clientAddress, client.WithLogger(slog.New(slog.NewTextHandler(p.log, nil))),
		client.WithTLSFiles(client.TLSFiles{CA: w.path("ca.pem"), Cert: w.path(name + ".pem"), Key: w.path(name + "-key.pem")}),
		client.WithDialer(func(ctx context.Context, address string) (net.Conn, error) { return p.connect(ctx, "tcp", address) }))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = c.Close() }) // fails if the certificate has expired
	return c
}

// getOver sends a request to the admin port over TLS. The response includes the headers.
func (p *process) getOver(t *testing.T, conf *tls.Config, path, authorization string) (code int, response string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+p.cfg.ListenAdmin+path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	if authorization != "" {
		req.Header.Set("Authorization", authorization)
	}
	r, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: conf, DialContext: p.connect}).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, fmt.Sprintf("%v\n%s", r.Header, body)
}

func TestConnectionsCloseWhenCertificateExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertDir(t)
		p := w.startInBubble(nil)
		const headers = " HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: text/event-stream\r\n\r\n"
		for _, tt := range []struct{ address, request, want string }{
			{p.cfg.ListenClient, "GET /v1/objects:watch" + headers, "200 OK"},
			{p.cfg.ListenAdmin, "GET /metrics" + headers, "200 OK"},
			{p.cfg.ListenAdmin, "GET /console/" + headers, "200 OK"},
			{p.cfg.ListenRedis, "PING\r\n", "+PONG"},
		} {
			alice := w.issue(w.ca, "alice", shortLifetime)
			raw, err := p.connect(t.Context(), "tcp", tt.address)
			if err != nil {
				t.Fatal(err)
			}
			conn := tls.Client(raw, w.clientConfig(alice))
			_ = conn.SetDeadline(time.Now().Add(2 * shortLifetime))
			_, _ = io.WriteString(conn, tt.request) // a failure shows in the response
			got, err := io.ReadAll(conn)
			_ = raw.Close()
			if late := time.Since(alice.Leaf.NotAfter); late.Truncate(time.Millisecond) != 0 || !strings.Contains(string(got), tt.want) {
				t.Errorf("%q: closed %v after the expiry (%v), with the response %.100q", tt.request, late, err, got)
			}
		}
	})
}

// Alice holds a lock, watches a map, and waits for another lock ahead of Bob, whose certificate lasts.
func TestClientRenewsCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newCertDir(t), t.Context()
		p := w.startInBubble(nil)
		w.issue(w.ca, "alice", shortLifetime)
		w.issue(w.ca, "bob", validFor)
		alice, bob, owner := w.dialAs(p, "alice"), w.dialAs(p, "bob"), w.dialAs(p, "bob")
		held, err := alice.Mutex("held").LockContext(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = held.Unlock(ctx) }() // it is lost by then
		events := make(chan string, 10)
		expect := func(want string) {
			t.Helper()
			time.Sleep(shortLifetime / 2)
			if len(events) != 1 {
				t.Fatalf("got %d events, want %q", len(events), want)
			}
			if got := <-events; got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		queue := owner.Mutex("queue")
		queue.Lock()
		for i, c := range []*client.Client{alice, bob} {
			go func() {
				_ = c.Mutex("queue").Do(ctx, func(ctx context.Context, _ client.Token) error { // a failure shows as a missing event
					events <- fmt.Sprint("waiter ", i)
					<-ctx.Done()
					return nil
				})
			}()
			time.Sleep(time.Second)
		}
		go func() {
			for e, err := range client.NewMap[string, int](alice, "map").Watch(ctx, 0) {
				if e.Key != "" || err != nil {
					events <- fmt.Sprint(e.Value, err)
				}
			}
		}()
		time.Sleep(time.Second)
		for i := range 10 {
			w.issue(w.ca, "alice", shortLifetime)
			client.NewMap[string, int](bob, "map").Store("round", i)
			expect(fmt.Sprint(i, nil))
		}
		w.issue(w.ca, "alice", shortLifetime)
		queue.Unlock()
		expect("waiter 0")
		if err := held.Err(); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		if err := held.Err(); err == nil || !strings.Contains(err.Error(), string(certs.FaultClientCertExpired)) {
			t.Errorf("without a renewal, the hold reports %v", err)
		}
		if !regexp.MustCompile("retrying after an error.*" + string(certs.FaultClientCertExpired)).MatchString(p.log.String()) {
			t.Error("the client does not log why it is retrying, so a waiter would block silently")
		}
	})
}

func TestMetricsAuth(t *testing.T) {
	wantConfigError(t, []string{"--metrics-auth"}, "--metrics-auth: requires --credentials-file")
	synctest.Test(t, func(t *testing.T) {
		w := newCertDir(t)
		w.writeFile("rights.json", fmt.Appendf(nil, `{"principals": [
			{"name": "monitor", "tokens": [{"sha256": "%x"}], "certificates": ["prometheus"], "rules": [{"kind": "cluster", "name": "*", "verbs": ["read"]}]},
			{"name": "billing", "tokens": [{"sha256": "%x"}], "rules": [{"kind": "*", "name": "billing/*", "verbs": ["admin"]}]}]}`,
			sha256.Sum256([]byte("m")), sha256.Sum256([]byte("b"))))
		p := w.startInBubble(func(c *Config) {
			c.ClientCertAuth, c.MetricsAuth, c.Pprof = false, true, true
			c.CredentialsFile, c.AuditLog = w.path("rights.json"), w.path("audit.log")
		})
		anonymous, listed := w.clientConfig(), w.clientConfig(w.issue(w.ca, "prometheus", validFor))
		for i, tt := range []struct {
			conf          *tls.Config
			authorization string
			want          int
		}{
			{anonymous, "", 401},
			{anonymous, "Bearer wrong", 401},
			{anonymous, "Basic m", 401},
			{anonymous, "Bearer b", 403},
			{anonymous, "bearer m", 200},
			{listed, "", 200},
			{listed, "Bearer b", 403},
			{w.clientConfig(w.issue(w.ca, "unlisted", validFor)), "", 401},
		} {
			for _, path := range []string{"/metrics", "/debug/pprof/heap", "/debug/pprof/cmdline"} {
				if code, response := p.getOver(t, tt.conf, path, tt.authorization); code != tt.want {
					t.Errorf("case %d: %s returned %d, want %d: %.300s", i, path, code, tt.want, response)
				}
			}
		}
		for path, want := range map[string]int{
			"/livez": 200, "/readyz?verbose": 200, "/console/signin": 200, "/console/usage": 303, "/v1/status": 401, "/v1/objects:watch": 401,
		} {
			if code, response := p.getOver(t, anonymous, path, ""); code != want || strings.Contains(response, "billing") || strings.Contains(response, "Coord-") {
				t.Errorf("an anonymous request for %s returned %d: %s", path, code, response)
			}
		}
		p.stop(t)
		if log, err := os.ReadFile(w.path("audit.log")); !strings.Contains(string(log), `"method":"GET /metrics","decision":"refused"`) {
			t.Errorf("the audit log lacks the refusal (%v):\n%s", err, log)
		}
	})
}
