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

	"coordd.dev/internal/operror"
)

// An errorBody is the value of "error" in the body of each response that reports an error.
type errorBody struct {
	// Code and Status are the code of gRPC and its name, for example 10 and "ABORTED".
	Code   int    `json:"code"`
	Status string `json:"status"`
	// Reason is a coord.v1.Reason without its prefix, WAITING, or empty.
	Reason string `json:"reason"`
	// Message has the form "what failed: why; what to do next".
	Message  string            `json:"message"`
	Metadata map[string]string `json:"metadata,omitempty"`
	// Repeat is set if the client should send the same request again, to this node or another.
	Repeat bool `json:"repeat,omitempty"`
	// RetryAfter is the delay that the server asks for, such as "0.2s", or empty.
	RetryAfter string `json:"retry_after,omitempty"`
	// Details has further messages, such as a Description, each with its @type.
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

// defaultReason returns the reason of a request that was refused before it reached the server.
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

// shouldRepeat reports whether an error is no result of the call, so that the same request can still
// get one without anybody correcting anything.
func shouldRepeat(code codes.Code, reason, limit string) bool {
	switch reason {
	case "NO_LEADER", "STOPPING", "RESTORED", "OVERLOADED", "UNKNOWN_OUTCOME", reasonWaiting:
		return true
	case "LIMIT": // the other limits are those of the state machine, which remembers its refusal
		return limit == "connection" || limit == "client"
	case "":
		return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled
	default:
		return false
	}
}

// newStatus returns an error that originates in the gateway. If reason is empty, defaultReason applies.
func newStatus(code codes.Code, reason, op, cause, hint string) *status.Status {
	e := operror.New(op, cause, hint)
	st := status.New(code, e.Error())
	if detailed, err := st.WithDetails(&errdetails.ErrorInfo{Reason: reason, Metadata: e.Metadata()}); err == nil {
		return detailed
	}
	return st
}

// codeName returns the name of a code as the documentation of gRPC writes it, for example NOT_FOUND.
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

// askToCorrect adds the next step to a fault of a request. It returns nil for nil.
func askToCorrect(err error) error {
	if err == nil {
		return nil
	}
	return operror.New("", err.Error(), "correct the request")
}

// writeRPCError answers with the error of a unary call.
func writeRPCError(w http.ResponseWriter, st *status.Status) {
	for _, d := range st.Details() {
		if retry, ok := d.(*errdetails.RetryInfo); ok {
			w.Header().Set("Retry-After", strconv.Itoa(int(retry.GetRetryDelay().AsDuration().Seconds()+1)))
		}
	}
	writeBody(w, runtime.HTTPStatusFromCode(st.Code()), newErrorBody(st))
}

// writeHeader sends the status of a response, with the header that HTTP demands of status 401.
func writeHeader(w http.ResponseWriter, httpCode int) {
	if httpCode == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="coordd"`)
	}
	w.WriteHeader(httpCode)
}

// WriteUnauthenticated answers a request without a client certificate on a port that requires one.
func WriteUnauthenticated(w http.ResponseWriter) {
	w.Header().Set("Cache-Control", "no-store")
	writeError(w, http.StatusUnauthorized, codes.Unauthenticated,
		"request", "there is no client certificate", "send one signed by a CA in --trusted-ca-file")
}

// WriteUnavailable answers a request while the node cannot serve it, at its start and when it stops.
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
