package node

import (
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/testenv"
)

func TestAdminPort(t *testing.T) {
	h := newHealth()
	api := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, "served\n") })
	ask := func(path string) (int, string) {
		w := httptest.NewRecorder()
		new(Config).adminHandler(h, new(access), new(metricsHandler), api).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, http.NoBody))
		return w.Code, w.Body.String()
	}
	expect := func(path string, code int, body string) {
		t.Helper()
		if c, b := ask(path); c != code || b != body {
			t.Errorf("GET %s is %d %q, want %d %q", path, c, b, code, body)
		}
	}
	wantUnavailable := func(why string) {
		t.Helper()
		code, body := ask("/v1/status")
		var parsed struct {
			Error struct {
				Status, Message string
				Repeat          bool
			}
		}
		err := json.Unmarshal([]byte(body), &parsed)
		if e := parsed.Error; err != nil || code != 503 || !e.Repeat || e.Status != "UNAVAILABLE" || !strings.HasPrefix(e.Message, "node: not ready: "+why+"; ") {
			t.Errorf("the API answered %d, %v: %s", code, err, body)
		}
	}
	expect("/livez", 200, "ok\n")
	expect("/readyz", 503, "not ready: cluster: starting\n")
	wantUnavailable("cluster: starting")
	h.setCluster(nil)
	expect("/readyz", 503, "not ready: engine: not started\n")
	h.setEngine(nil)
	expect("/readyz", 503, "not ready: server: not started\n")
	var fault error = errors.New("no leader is known")
	h.setServer(func() error { return fault })
	expect("/readyz?verbose", 503, "[+] cluster ok\n[+] engine ok\n[-] server: no leader is known\nnot ready: server: no leader is known\n")
	expect("/v1/status", 200, "served\n") // the server itself reports what it cannot do
	fault = nil
	expect("/readyz?verbose", 200, "[+] cluster ok\n[+] engine ok\n[+] server ok\nok\n")
	h.stop()
	expect("/readyz", 503, "not ready: running: shutting down\n")
	wantUnavailable("running: shutting down")
	expect("/livez", 200, "ok\n")
	expect("/debug/pprof/", 404, "404 page not found\n")

	w := httptest.NewRecorder()
	(&Config{Pprof: true}).adminHandler(h, new(access), new(metricsHandler), api).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/", http.NoBody))
	if w.Code != 200 {
		t.Errorf("pprof answered %d", w.Code)
	}
}

// The admin port serves the API too, so its clients must not take the file descriptors of the log and the peers.
func TestAdminPortLimitsConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	n := &Node{
		ports: &Ports{Admin: l}, logger: slog.New(slog.DiscardHandler), capacity: capacity.NewGuard(nil),
		clientFiles: make(chan struct{}, 100),
	}
	for range cap(n.clientFiles) { // the client port has taken them all
		n.clientFiles <- struct{}{}
	}
	admin := n.openAdmin(http.NotFoundHandler(), nil, telemetry.NewRefusals(nil))
	defer func() { testenv.Must(t, admin.close()) }()
	for i := range reservedAdminConnections + 1 {
		conn, err := net.Dial("tcp", l.Addr().String())
		testenv.Must(t, err)
		defer conn.Close()
		_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n") // the read reports any error
		if _, err := conn.Read(make([]byte, 1)); (err == nil) != (i < reservedAdminConnections) {
			t.Fatalf("connection %d: the read returned %v", i+1, err)
		}
	}
}
