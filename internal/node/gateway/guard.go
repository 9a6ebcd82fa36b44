package gateway

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "coordd.dev/api/coord/v1"
)

const (
	maxBodySize = 1 << 20 // bytes
	bodyTimeout = 10 * time.Second
)

// guard refuses requests of web pages, and reads the body of all others before it calls next. Slow or
// large bodies therefore never reach next.
func guard(next http.Handler) http.Handler {
	crossOrigin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r.ContentLength != 0 {
			// The deadline also applies to requests that are refused here, because the HTTP server
			// reads the rest of a body before it sends the response. A ResponseRecorder of a test
			// does not support deadlines.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
		}
		if crossOrigin.Check(r) != nil {
			writeError(w, http.StatusForbidden, codes.PermissionDenied,
				"request: it comes from a web page of another origin; use a program instead of a browser")
			return
		}
		if isRebound(r) {
			writeError(w, http.StatusForbidden, codes.PermissionDenied,
				"request: its Host is a domain name, but this node listens on loopback; use 127.0.0.1 or localhost")
			return
		}
		if !readBody(w, r) {
			return
		}
		expandKind(r)
		next.ServeHTTP(w, withPreferredWait(r))
	})
}

// isRebound reports whether a domain name led the request to a loopback address. A page of that
// domain would have the same origin as this API, so its requests would pass the check for other
// origins. This is known as DNS rebinding. With TLS it fails, because the node has no certificate for
// that domain.
func isRebound(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok || r.TLS != nil || !local.IP.IsLoopback() {
		return false
	}
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return host != "localhost" && net.ParseIP(strings.Trim(host, "[]")) == nil
}

// readBody reads the whole body, so that the handler behind it does not have to wait for it. It
// returns false if it has refused the request. Only a POST needs a body; that of another method is
// read and dropped.
func readBody(w http.ResponseWriter, r *http.Request) bool {
	post := r.Method == http.MethodPost
	media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if post && (err != nil || media != "application/json") {
		writeError(w, http.StatusUnsupportedMediaType, codes.InvalidArgument,
			"request: its Content-Type is not application/json; set it, as curl --json '{...}' does")
		return false
	}
	if r.ContentLength == 0 {
		return true
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodySize))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		writeError(w, http.StatusRequestEntityTooLarge, codes.InvalidArgument,
			"request: its body is larger than 1 MiB; send less")
		return false
	}
	if err != nil {
		late := newErrorBody(status.New(codes.InvalidArgument, "request: its body did not arrive within 10 s; send it again"))
		late.Repeat = true
		writeBody(w, http.StatusBadRequest, late)
		return false
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // otherwise the deadline would end a call that waits
	if r.Body = http.NoBody; post {
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return true
}

// expandKind replaces kind=lock in the query by kind=KIND_LOCK, the name that protobuf expects.
func expandKind(r *http.Request) {
	query := r.URL.Query()
	full := "KIND_" + strings.ToUpper(query.Get("kind"))
	if _, known := v1.Kind_value[full]; !known {
		return
	}
	query.Set("kind", full)
	r.URL.RawQuery = query.Encode()
}
