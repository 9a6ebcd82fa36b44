package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/internal/frontend/console"
	"coordd.dev/internal/frontend/gateway"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/capacity"
)

// reservedAdminConnections keeps health checks and metrics working while clients use all of their file descriptors.
const reservedAdminConnections = 32

// An httpServer serves the admin port, or the HTTP connections of the client port.
type httpServer struct {
	http    *http.Server
	serving sync.WaitGroup
}

// openAdmin serves the admin port. It uses TLS if the client port does. The pages argument may be nil.
func (n *Node) openAdmin(handler http.Handler, pages *console.Console, refusals *telemetry.Refusals) *httpServer {
	handler = withConsole(pages, handler)
	limits := n.connectionLimits(capacity.ConnectionCost, refusals)
	limits.Reserved = reservedAdminConnections
	l := admission.LimitConnections(n.ports.Admin, limits)
	if n.tls.admin != nil {
		l = tls.NewListener(certs.CloseOnExpiry(l), n.tls.admin)
	}
	if n.cfg.ClientCertAuth {
		handler = requireCertificate(handler)
	}
	a := n.newHTTPServer(handler)
	if pages != nil {
		a.http.RegisterOnShutdown(pages.EndStreams)
	}
	a.start(l)
	return a
}

func (n *Node) newHTTPServer(handler http.Handler) *httpServer {
	return &httpServer{http: &http.Server{
		Handler:           handler,
		ErrorLog:          slog.NewLogLogger(n.logger.Handler(), slog.LevelDebug), // these errors are caused by clients
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
	}}
}

func (a *httpServer) start(l net.Listener) {
	a.serving.Go(func() { _ = a.http.Serve(l) }) // runs until close is called
}

// close shuts down the server, and gives requests in progress up to a second to finish.
func (a *httpServer) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := a.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) { // a slow request, such as a profile, is still running
		err = a.http.Close()
	}
	a.serving.Wait()
	if err != nil {
		return fmt.Errorf("close HTTP server: %w", err)
	}
	return nil
}

// adminHandler serves /livez, /readyz, /metrics and the JSON API under /v1/. If --pprof is set, it also serves Go's
// profiles.
//
// /livez and /readyz follow the Kubernetes conventions. A process is alive if it responds at all. A stricter
// liveness check would make a supervisor restart nodes whose problems a restart cannot fix.
func (c *Config) adminHandler(h *health, access *access, metrics *metricsHandler, api http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/v1/", whenServing(h, api))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, "ok\n") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) { readyz(w, r, h.checks()) })
	if c.MetricsAuth {
		mux.Handle("GET /metrics", access.requireClusterRead(access.filterNames(metrics)))
	} else {
		mux.Handle("GET /metrics", access.filterNames(metrics))
	}
	if c.Pprof {
		for path, handler := range map[string]http.HandlerFunc{
			"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		} {
			mux.Handle("GET /debug/pprof/"+path, access.requireClusterRead(handler))
		}
	}
	return mux
}

// whenServing rejects API requests while the node has no server, which is the case during startup and shutdown.
// At all other times, the server reports its own errors.
func whenServing(h *health, api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := h.serving(); err != nil {
			gateway.WriteUnavailable(w, err)
			return
		}
		api.ServeHTTP(w, r)
	})
}

// requireCertificate rejects requests without a client certificate, except for /livez and /readyz. Health
// checks have no certificate, and these two paths reveal nothing sensitive.
func requireCertificate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/livez" || r.URL.Path == "/readyz", r.TLS != nil && len(r.TLS.VerifiedChains) > 0:
			next.ServeHTTP(w, r)
		default:
			gateway.WriteUnauthenticated(w)
		}
	})
}

// readyz responds with "ok" or with the first check that failed. With ?verbose, it also lists all checks.
func readyz(w http.ResponseWriter, r *http.Request, checks []check) {
	status, result := http.StatusOK, "ok\n"
	if i := slices.IndexFunc(checks, func(c check) bool { return c.err != nil }); i >= 0 {
		status, result = http.StatusServiceUnavailable, fmt.Sprintf("not ready: %s: %v\n", checks[i].name, checks[i].err)
	}
	if r.URL.Query().Has("verbose") {
		result = listChecks(checks) + result
	}
	reply(w, status, result)
}

// listChecks formats the checks, one per line.
func listChecks(checks []check) string {
	var list strings.Builder
	for _, c := range checks {
		if c.err == nil {
			fmt.Fprintf(&list, "[+] %s ok\n", c.name)
		} else {
			fmt.Fprintf(&list, "[-] %s: %v\n", c.name, c.err)
		}
	}
	return list.String()
}

func reply(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text)) // fails if the client has disconnected
}
