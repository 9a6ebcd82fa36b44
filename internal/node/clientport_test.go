package node

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/testenv"
)

// A jsonClient calls the API at one port.
type jsonClient struct {
	t    *testing.T
	http *http.Client
	base string
}

// A jsonAnswer has the parts of an answer that tests look at.
type jsonAnswer struct {
	code   int
	header http.Header
	Lease  json.RawMessage
	Token  string
	Error  struct {
		Reason, Message string
		Repeat          bool
	}
}

// call sends a POST, or a GET if body is empty. header has the names and values of further headers.
func (c jsonClient) call(path, body string, header ...string) (a jsonAnswer) {
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, strings.NewReader(body))
	if err != nil {
		c.t.Error(err)
		return a
	}
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	r, err := c.http.Do(req)
	if err != nil {
		c.t.Error(err)
		return a
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(&a); err != nil {
		c.t.Errorf("%s: %s, and no JSON: %v", path, r.Status, err)
	}
	a.code, a.header = r.StatusCode, r.Header
	return a
}

// lockRequest opens a session, and returns the body of its request for the lock x.
func (c jsonClient) lockRequest() string {
	return fmt.Sprintf(`{"lease": %s, "request_id": "1", "names": ["x"], "wait_limit": "600s"}`, c.call("/v1/sessions:open", `{"ttl": "600s"}`).Lease)
}

// The test runs in a bubble, because the header Prefer and the stop have short time limits.
func TestJSONOnTheClientPort(t *testing.T) { synctest.Test(t, testJSONOnTheClientPort) }

func testJSONOnTheClientPort(t *testing.T) {
	n := startInBubble(t, nil)
	cfg, transport := n.cfg, &http.Transport{DialContext: n.connect}
	defer transport.CloseIdleConnections()
	c := jsonClient{t, &http.Client{Transport: transport}, "http://" + cfg.ListenClient}

	cluster := endpoint.ClusterOf(n.status(t)).String()
	for _, at := range []jsonClient{c, {t, c.http, "http://" + cfg.ListenAdmin}} {
		testenv.Eventually(t, func() error { // the node looks up the address of a new leader
			a := at.call("/v1/sessions", "", "Coord-Cluster", cluster)
			if a.header.Get("Coord-Cluster") != cluster || a.header.Get("Coord-Leader") != cfg.ListenClient {
				return fmt.Errorf("%s answered %+v", at.base, a)
			}
			return nil
		})
	}
	for _, path := range []string{"/", "/metrics", "/readyz", "/livez", "/debug/pprof/", "/v1/../metrics"} {
		if a := c.call(path, ""); a.code != http.StatusNotFound {
			t.Errorf("%s: answer is %+v, want 404", path, a)
		}
	}

	if a := c.call("/v1/locks:lock", c.lockRequest()); a.Token == "" {
		t.Fatalf("the first lock: %+v", a)
	}
	if a := c.call("/v1/locks:lock", c.lockRequest(), "Prefer", "wait=0.1"); a.Error.Reason != "WAITING" || !a.Error.Repeat {
		t.Errorf("with Prefer: %+v", a)
	}
	awaitWaiters := func(want int64) {
		testenv.Eventually(t, func() error {
			if got := n.status(t).GetCounts().GetWaiters(); got < want {
				return fmt.Errorf("%d calls wait, want %d", got, want)
			}
			return nil
		})
	}
	awaitWaiters(1)
	answered := make(chan jsonAnswer)
	go func() { answered <- c.call("/v1/locks:lock", c.lockRequest()) }()
	awaitWaiters(2)
	n.stop(t)
	if a := <-answered; a.Error.Reason != "STOPPING" || !a.Error.Repeat {
		t.Errorf("at the stop: %+v", a)
	}
}

// Certificates, tokens, rights and the audit log apply to JSON in both versions of HTTP, and to gRPC
// clients that offer HTTP/1.1 too.
func TestPrincipalsOnTheClientPort(t *testing.T) {
	w := newCertDir(t)
	cfg, ports := localConfig(t, "n1")
	w.issue(w.ca, "n1", validFor, "127.0.0.1")
	w.useTLS(&cfg, "n1")
	const token = "coord_0123456789abcdefghijklmnopqrstuvwxyzABCDEFG"
	w.writeFile("credentials.json", fmt.Appendf(nil, `{"principals": [
		{"name": "alice", "certificates": ["alice"], "rules": [{"kind": "*", "name": "*", "verbs": ["read"]}]},
		{"name": "bob", "tokens": [{"sha256": "%x"}], "rules": [{"kind": "lock", "name": "x", "verbs": ["read"]}]}]}`, sha256.Sum256([]byte(token))))
	cfg.CredentialsFile, cfg.AuditLog = w.path("credentials.json"), w.path("audit.log")
	n := startNode(t, cfg, ports)
	n.awaitReady(t)
	alice, stranger := w.issue(w.ca, "alice", validFor), w.issue(w.ca, "stranger", validFor)

	for _, h2 := range []bool{false, true} {
		for _, tt := range []struct {
			transport *http.Transport
			header    []string
			code      int
			reason    string
		}{
			{&http.Transport{TLSClientConfig: w.clientConfig(alice)}, nil, 200, ""},
			{&http.Transport{TLSClientConfig: w.clientConfig(stranger)}, nil, 401, "UNAUTHENTICATED"},
			{&http.Transport{TLSClientConfig: w.clientConfig(stranger)}, []string{"Authorization", "Bearer " + token}, 403, "FORBIDDEN"},
		} {
			tt.transport.ForceAttemptHTTP2 = h2
			c := jsonClient{t, &http.Client{Transport: tt.transport}, "https://" + cfg.ListenClient}
			if a := c.call("/v1/sessions", "", tt.header...); a.code != tt.code || a.Error.Reason != tt.reason {
				t.Errorf("HTTP/2 %v: answer is %+v, want %d %s", h2, a, tt.code, tt.reason)
			}
			tt.transport.CloseIdleConnections()
		}
		anonymous := http.Client{Transport: &http.Transport{TLSClientConfig: w.clientConfig(), ForceAttemptHTTP2: h2}}
		if r, err := anonymous.Get("https://" + cfg.ListenClient + "/v1/status"); err == nil {
			t.Errorf("HTTP/2 %v: a client without a certificate got %s, %v", h2, r.Status, r.Body.Close())
		}
	}
	both := w.clientConfig(alice)
	both.NextProtos = []string{"http/1.1", "h2"}
	if err := n.statusOver(t.Context(), both); err != nil {
		t.Errorf("gRPC: %v", err)
	}
	n.stop(t)
	if log, err := os.ReadFile(cfg.AuditLog); err != nil || !strings.Contains(string(log), `"principal":"bob","address":"127.0.0.1"`) {
		t.Errorf("the audit log lacks bob and his host: %v\n%s", err, log)
	}
}
