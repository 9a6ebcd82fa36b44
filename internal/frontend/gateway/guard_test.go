package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
)

// The client announces ten bytes and sends one. The gateway waits 10 s for the rest, even if it
// does not need the body.
func TestSlowBodyIsRefused(t *testing.T) {
	for name, test := range map[string]struct {
		head string
		code int
	}{
		"POST":                 {"POST /v1/locks:lock HTTP/1.1\r\nContent-Type: application/json\r\n", http.StatusBadRequest},
		"GET":                  {"GET /v1/objects:describe?kind=lock&name=x HTTP/1.1\r\n", http.StatusBadRequest},
		"POST of another type": {"POST /v1/locks:lock HTTP/1.1\r\n", http.StatusUnsupportedMediaType},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, s := serveStub(t)
				lis := bufconn.Listen(1 << 16)
				srv := &http.Server{Handler: g}
				served := make(chan struct{})
				go func() {
					defer close(served)
					_ = srv.Serve(lis) // until Close
				}()
				conn, err := lis.DialContext(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				if _, err := io.WriteString(conn, test.head+"Host: localhost\r\nContent-Length: 10\r\n\r\n{"); err != nil {
					t.Fatal(err)
				}
				r, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil {
					t.Fatal(err)
				}
				if e := wantError(t, r, test.code).Error; e.Repeat != (test.code == http.StatusBadRequest) {
					t.Errorf("error is %+v, want repeat only because the body is late", e)
				}
				if d := time.Since(start); d > 10*time.Second {
					t.Errorf("the response came after %v, want 10s", d)
				}
				if s.locked != nil {
					t.Error("the request reached the server")
				}
				_ = conn.Close()
				_ = srv.Close()
				<-served
				time.Sleep(time.Second) // the server lingers before it closes a connection with an unread body
			})
		})
	}
}

func TestWebPagesAreRefused(t *testing.T) {
	g, s := serveStub(t)
	for name, header := range map[string][]string{
		"form":                      {"Content-Type", "application/x-www-form-urlencoded"},
		"plain text":                {"Content-Type", "text/plain"},
		"no Content-Type":           {"Content-Type", ""},
		"JSON as a parameter":       {"Content-Type", "text/plain; application/json"},
		"form with method override": {"Content-Type", "application/x-www-form-urlencoded", "X-HTTP-Method-Override", "GET"},
	} {
		e := wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", `{"names": ["x"]}`, header...), http.StatusUnsupportedMediaType).Error
		if !strings.Contains(e.Message, "curl --json") {
			t.Errorf("%s: message is %q", name, e.Message)
		}
	}
	for name, header := range map[string][]string{
		"cross-site request":             {"Sec-Fetch-Site", "cross-site"},
		"other origin on the same site":  {"Sec-Fetch-Site", "same-site"},
		"browser that sends only Origin": {"Origin", "http://evil.example"},
	} {
		e := wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", `{"names": ["x"]}`, header...), http.StatusForbidden).Error
		if e.Status != "PERMISSION_DENIED" || e.Reason != "FORBIDDEN" {
			t.Errorf("%s: error is %+v", name, e)
		}
	}
	if s.locked != nil {
		t.Error("the request reached the server")
	}
	r := request(t, g, http.MethodOptions, "/v1/locks:lock", "", "Origin", "http://evil.example", "Access-Control-Request-Method", "POST")
	for header := range r.Header {
		if strings.HasPrefix(header, "Access-Control-") {
			t.Errorf("the response has the header %s, which allows requests of web pages", header)
		}
	}
}

// A web page can make its own domain point to 127.0.0.1, so that its requests have the same origin
// as the API.
func TestDNSRebindingIsRefused(t *testing.T) {
	g, _ := serveStub(t)
	for host, want := range map[string]int{
		"127.0.0.1:7602": 200, "localhost:7602": 200, "[::1]:7602": 200, "evil.example:7602": 403, "evil.example": 403,
		"coordd.example": 200, "COORDD.example.:8080": 200, "coordd.example.evil.example": 403, "": 403,
	} {
		r := httptest.NewRequest(http.MethodGet, "/v1/objects:describe?kind=lock&name=x", http.NoBody)
		r.Host = host
		for local, want := range map[string]int{"127.0.0.1": want, "10.0.0.1": 200} {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(local)})
			w := httptest.NewRecorder()
			g.ServeHTTP(w, r.WithContext(ctx))
			if w.Code != want {
				t.Errorf("request for %s on %s: status is %d, want %d: %s", host, local, w.Code, want, w.Body)
			}
		}
	}
	loopback := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv6loopback})
	w := httptest.NewRecorder()
	g.ServeHTTP(w, httptest.NewRequestWithContext(loopback, http.MethodGet, "https://n1.example/v1/objects:describe?kind=lock&name=x", http.NoBody))
	if w.Code != http.StatusOK {
		t.Errorf("request for a domain name with TLS: status is %d, want 200: %s", w.Code, w.Body)
	}
}

func TestLargeBodyIsRefused(t *testing.T) {
	g, s := serveStub(t)
	wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", fmt.Sprintf(`{"note": "%01048576d"}`, 0)), http.StatusRequestEntityTooLarge)
	if s.locked != nil {
		t.Error("the request reached the server")
	}
}

func TestNoParameterIsIgnored(t *testing.T) {
	g := serve(t, unimplemented)
	for target, want := range map[string]string{
		"GET /v1/objects?kind=lock&prefx=a":     `"prefx" is unknown (valid parameters: kind, prefix,`,
		"GET /v1/objects:watch?kind=lock&nam=a": `"nam" is unknown`,
		"GET /v1/status?stale=true":             "valid parameters: none",
		"GET /v1/objects?kind=lock&prefix=a;1":  "percent-encode",
		"GET /v1/objects?kind=lock&prefix=100%": "percent-encode",
		"GET /v1/objects?kind=lock&kind=map":    "too many values",
		"GET /v1/objects?kind=lock&prefix=%ff":  "UTF-8",
		"POST /v1/locks:lock?try=true":          "put them in the body",
	} {
		method, url, _ := strings.Cut(target, " ")
		if e := wantError(t, request(t, g, method, url, "{}"), http.StatusBadRequest).Error; e.Reason != "INVALID" || !strings.Contains(e.Message, want) {
			t.Errorf("%s: error is %+v, want INVALID with %q", target, e, want)
		}
	}
	wantError(t, request(t, g, http.MethodGet, "/v1/objects?kind=lock&pageSize=1&page_token=", ""), http.StatusNotImplemented) // from the server
}

func TestUnauthenticatedHasChallenge(t *testing.T) {
	g := serve(t, failWith(status.Error(codes.Unauthenticated, "no token")))
	for _, target := range []string{"/v1/objects:describe", "/v1/objects:watch"} {
		r := request(t, g, http.MethodGet, target, "")
		if wantError(t, r, http.StatusUnauthorized); r.Header.Get("WWW-Authenticate") != `Bearer realm="coordd"` {
			t.Errorf("%s: the headers are %v, want WWW-Authenticate", target, r.Header)
		}
	}
}
