package console

import (
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/display"
)

// A problem is an error message that a page shows instead of its content.
type problem struct {
	status int // HTTP status code
	Title  string
	Text   string
}

func (p *problem) Error() string { return p.Title + ": " + p.Text }

func badInput(format string, args ...any) *problem {
	return &problem{http.StatusBadRequest, "The request is not valid", display.Sanitize(fmt.Sprintf(format, args...))}
}

// problemOf converts a page's error into a problem, or returns nil if err is nil. The server's errors
// already include a hint.
func problemOf(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok || err == nil {
		return p
	}
	st := status.Convert(err)
	p := &problem{http.StatusServiceUnavailable, "The node cannot serve this request", display.Sanitize(st.Message())}
	switch st.Code() {
	case codes.InvalidArgument:
		p.status, p.Title = http.StatusBadRequest, "The request is not valid"
	case codes.PermissionDenied, codes.Unauthenticated:
		p.status, p.Title = http.StatusForbidden, "Permission denied"
	case codes.NotFound:
		p.status, p.Title = http.StatusNotFound, "Not found"
	default:
	}
	return p
}

// problemOfChange is like problemOf, but for a request that changes the cluster's state. It reports "Nothing was done"
// only if the change certainly had no effect.
func problemOfChange(err error) *problem {
	p := problemOf(err)
	if _, own := errors.AsType[*problem](err); own || err == nil {
		return p
	}
	st := status.Convert(err)
	switch code := st.Code(); {
	case code == codes.Unavailable, // includes NO_LEADER, which can be returned after a change took effect
		code == codes.Unknown, code == codes.Internal, len(st.Details()) == 0: // the server's rejections always have details
		p.status, p.Title = http.StatusGatewayTimeout, "The outcome is unknown"
		p.Text = "The change may already have been applied, or may be applied later. Check the current state before you retry. The node reported: " + p.Text
	case code == codes.Aborted || code == codes.FailedPrecondition:
		p.status, p.Title = http.StatusConflict, "Nothing was done"
	case p.status == http.StatusServiceUnavailable:
		p.Title = "Nothing was done"
	}
	return p
}
