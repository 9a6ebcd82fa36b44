package gateway

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	maxBodySize = 1 << 20 // bytes
	bodyTimeout = 10 * time.Second
)

// guard refuses requests of web pages, and reads the body of all others before it calls next. Slow or
// large bodies therefore never reach next.
func guard(hosts Hosts, next http.Handler) http.Handler {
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
		if hosts.isRebound(r) {
			writeError(w, http.StatusForbidden, codes.PermissionDenied,
				"request: its Host "+strconv.Quote(r.Host)+" is no name of this node; use an IP address or localhost, or add the name to coordd --api-hosts")
			return
		}
		if !readBody(w, r) {
			return
		}
		next.ServeHTTP(challenger{w}, withPreferredWait(r))
	})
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
