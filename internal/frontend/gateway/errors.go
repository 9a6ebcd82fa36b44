package gateway

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"coordd.dev/internal/rpc/rpcerror"
)

// An errorBody is the value of the "error" field in an error response.
type errorBody struct {
	// Code and Status are the gRPC status code and its name, for example 10 and "ABORTED".
	Code   int    `json:"code"`
	Status string `json:"status"`
	// Reason is the name of a coord.v1.Reason without its prefix. It can also be WAITING or empty.
	Reason string `json:"reason"`
	// Message has the form "what failed: why; what to do next".
	Message  string            `json:"message"`
	Metadata map[string]string `json:"metadata,omitempty"`
	// Repeat is set if the client should retry the same request, on this node or another.
	Repeat bool `json:"repeat,omitempty"`
	// RetryAfter is how long the server asks the client to wait before retrying, such as "0.2s". It may be
	// empty.
	RetryAfter string `json:"retry_after,omitempty"`
	// Details contains additional messages, such as a Description, each with its @type.
	Details []json.RawMessage `json:"details,omitempty"`
}

func newErrorBody(st *status.Status) errorBody {
	body := errorBody{Code: int(st.Code()), Status: codeName(st.Code()), Message: st.Message()}
	for i, d := range st.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			body.Reason, body.Metadata = info.GetReason(), info.GetMetadata()
			continue
		}
		if retry, ok := d.(*errdetails.RetryInfo); ok {
			seconds := float64(retry.GetRetryDelay().AsDuration()) / float64(time.Second)
			body.RetryAfter = strconv.FormatFloat(seconds, 'f', -1, 64) + "s"
		}
		if _, ok := d.(proto.Message); !ok {
			continue // this version does not know the type of the detail
		}
		text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(st.Proto().GetDetails()[i])
		if err == nil {
			body.Details = append(body.Details, text)
		}
	}
	if body.Reason == "" {
		body.Reason = defaultReason(st.Code())
	}
	body.Repeat = shouldRepeat(st.Code(), body.Reason, body.Metadata["limit"])
	return body
}

// defaultReason returns the reason to report for a request that was rejected before it reached the server.
func defaultReason(code codes.Code) string {
	switch code {
	case codes.InvalidArgument:
		return "INVALID"
	case codes.Unauthenticated:
		return "UNAUTHENTICATED"
	case codes.PermissionDenied:
		return "FORBIDDEN"
	default:
		return ""
	}
}

// shouldRepeat reports whether the client should retry the same request unchanged. This is the case if the error is
// transient, rather than the final result of the call.
func shouldRepeat(code codes.Code, reason, limit string) bool {
	switch reason {
	case "NO_LEADER", "STOPPING", "RESTORED", "OVERLOADED", "UNKNOWN_OUTCOME", reasonWaiting:
		return true
	case "LIMIT": // other limits are enforced by the state machine, which stores the rejection as the result
		return limit == "connection" || limit == "client"
	case "":
		return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled
	default:
		return false
	}
}

// newStatus returns an error that originates in the gateway. If reason is empty, defaultReason applies.
func newStatus(code codes.Code, reason, op, cause, hint string) *status.Status {
	e := rpcerror.New(op, cause, hint)
	st := status.New(code, e.Error())
	if detailed, err := st.WithDetails(&errdetails.ErrorInfo{Reason: reason, Metadata: e.Metadata()}); err == nil {
		return detailed
	}
	return st
}

// codeName returns a code's name as it is spelled in the gRPC documentation, for example NOT_FOUND.
func codeName(c codes.Code) string {
	var b strings.Builder
	for i, r := range c.String() {
		if i > 0 && r >= 'A' && r <= 'Z' && c != codes.OK {
			b.WriteByte('_')
		}
		b.WriteRune(r)
	}
	return strings.ToUpper(b.String())
}

// askToCorrect adds the hint "correct the request" to err. It returns nil if err is nil.
func askToCorrect(err error) error {
	if err == nil {
		return nil
	}
	return rpcerror.New("", err.Error(), "correct the request")
}

// writeRPCError writes the error response for a failed unary call.
func writeRPCError(w http.ResponseWriter, st *status.Status) {
	for _, d := range st.Details() {
		if retry, ok := d.(*errdetails.RetryInfo); ok {
			w.Header().Set("Retry-After", strconv.Itoa(int(retry.GetRetryDelay().AsDuration().Seconds()+1)))
		}
	}
	writeBody(w, runtime.HTTPStatusFromCode(st.Code()), newErrorBody(st))
}

// writeHeader writes the response status. For status 401, it adds the WWW-Authenticate header that HTTP
// requires.
func writeHeader(w http.ResponseWriter, httpCode int) {
	if httpCode == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="coordd"`)
	}
	w.WriteHeader(httpCode)
}

// WriteUnauthenticated rejects a request that has no client certificate on a port that requires one.
func WriteUnauthenticated(w http.ResponseWriter) {
	w.Header().Set("Cache-Control", "no-store")
	writeError(w, http.StatusUnauthorized, codes.Unauthenticated,
		"request", "there is no client certificate", "send one signed by a CA in --trusted-ca-file")
}

// WriteUnavailable rejects a request that the node cannot serve because it is starting or shutting down.
func WriteUnavailable(w http.ResponseWriter, reason error) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Retry-After", "1")
	writeError(w, http.StatusServiceUnavailable, codes.Unavailable, "", "node: not ready: "+reason.Error(), "try again, or use another node")
}

func writeError(w http.ResponseWriter, httpCode int, code codes.Code, op, cause, hint string) {
	writeBody(w, httpCode, newErrorBody(newStatus(code, "", op, cause, hint)))
}

func writeBody(w http.ResponseWriter, httpCode int, body errorBody) {
	text, err := json.MarshalIndent(map[string]errorBody{"error": body}, "", "  ")
	if err != nil {
		text = []byte(`{"error": {"message": "the error could not be written"}}`)
	}
	w.Header().Set("Content-Type", "application/json")
	writeHeader(w, httpCode)
	_, _ = w.Write(append(text, '\n')) // it fails only if the client has disconnected
}
