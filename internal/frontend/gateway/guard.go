package gateway

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
)

const (
	maxBodySize = 1 << 20 // bytes
	bodyTimeout = 10 * time.Second
)

// guard rejects requests from web pages, and returns the body of any other request. If ok is false, guard
// has already written an error response.
func (g *Gateway) guard(w http.ResponseWriter, r *http.Request) (body []byte, ok bool) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.ContentLength != 0 {
		// The deadline also applies to requests that are rejected here, because the HTTP server reads the rest
		// of the body before it sends the response. The error is ignored because the ResponseRecorder used in
		// tests does not support deadlines.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout))
	}
	if g.crossOrigin.Check(r) != nil {
		writeError(w, http.StatusForbidden, codes.PermissionDenied,
			"request", "cross-origin requests from web pages are not allowed", "use a program instead of a browser")
		return nil, false
	}
	if g.hosts.isRebound(r) {
		writeError(w, http.StatusForbidden, codes.PermissionDenied,
			"request", "the Host header "+strconv.Quote(r.Host)+" is not a name of this node", "use an IP address or localhost, or add the name to coordd --api-hosts")
		return nil, false
	}
	return readBody(w, r)
}

// readBody reads the whole body, or rejects the request. Only a POST needs a body, but the same limits
// apply to every method.
func readBody(w http.ResponseWriter, r *http.Request) (body []byte, ok bool) {
	if r.Method == http.MethodPost && !isJSON(r.Header.Get("Content-Type")) {
		writeError(w, http.StatusUnsupportedMediaType, codes.InvalidArgument,
			"request", "Content-Type is not application/json", "set the header, for example with: curl --json '{...}'")
		return nil, false
	}
	if r.ContentLength == 0 {
		return nil, true
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodySize))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		writeError(w, http.StatusRequestEntityTooLarge, codes.InvalidArgument, "request", "the body is larger than 1 MiB", "send a smaller request")
		return nil, false
	}
	if err != nil {
		late := newErrorBody(newStatus(codes.InvalidArgument, "", "request", "the body did not arrive within 10 s", "send it again"))
		late.Repeat = true
		writeBody(w, http.StatusBadRequest, late)
		return nil, false
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // otherwise the deadline would cancel a blocking call
	return body, true
}

func isJSON(contentType string) bool {
	if contentType == "application/json" {
		return true
	}
	media, _, err := mime.ParseMediaType(contentType)
	return err == nil && media == "application/json"
}
