package gateway

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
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

// newStatus returns an error of the gateway itself that has a reason.
func newStatus(code codes.Code, reason, message string) *status.Status {
	st := status.New(code, message)
	if detailed, err := st.WithDetails(&errdetails.ErrorInfo{Reason: reason}); err == nil {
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

// A marshaler writes messages as JSONPb does, except for the error that ends a stream: it has the
// form of all other errors, on one line.
type marshaler struct{ *runtime.JSONPb }

// Marshal implements runtime.Marshaler.
func (m marshaler) Marshal(v any) ([]byte, error) {
	if chunk, ok := v.(map[string]proto.Message); ok {
		if st, ok := chunk["error"].(*statuspb.Status); ok {
			return json.Marshal(map[string]errorBody{"error": newErrorBody(status.FromProto(st))})
		}
	}
	return m.JSONPb.Marshal(v)
}

// writeRPCError answers with an error of the RPC, or of the translation of the request.
func writeRPCError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, _ *http.Request, err error) {
	st := status.Convert(err)
	body := newErrorBody(st)
	if st.Code() == codes.InvalidArgument && len(st.Details()) == 0 {
		body.Message = "request: " + body.Message + "; correct it"
	}
	for _, d := range st.Details() {
		if retry, ok := d.(*errdetails.RetryInfo); ok {
			w.Header().Set("Retry-After", strconv.Itoa(int(retry.GetRetryDelay().AsDuration().Seconds()+1)))
		}
	}
	writeBody(w, runtime.HTTPStatusFromCode(st.Code()), body)
}

// writeRoutingError answers a request that fits no path of the API.
func writeRoutingError(ctx context.Context, mux *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, code int) {
	switch code {
	case http.StatusNotFound:
		writeError(w, code, codes.Unimplemented, "request: the path "+strconv.Quote(r.URL.Path)+" does not exist; docs/api.md lists all paths")
	case http.StatusMethodNotAllowed:
		if r.Method == http.MethodGet {
			writeWrongMethod(w, http.MethodPost)
			return
		}
		// Each path has either GET or POST. The mux tells which one only by routing a request.
		get := r.WithContext(context.WithValue(ctx, wrongMethodKey{}, true))
		get.Method = http.MethodGet
		mux.ServeHTTP(w, get)
	default:
		writeError(w, code, codes.InvalidArgument, "request: malformed; docs/api.md has examples")
	}
}

type wrongMethodKey struct{}

// refuseWrongMethod is a middleware that refuses the requests that writeRoutingError has routed again.
func refuseWrongMethod(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, path map[string]string) {
		if r.Context().Value(wrongMethodKey{}) != nil {
			writeWrongMethod(w, http.MethodGet)
			return
		}
		next(w, r, path)
	}
}

func writeWrongMethod(w http.ResponseWriter, allowed string) {
	w.Header().Set("Allow", allowed)
	writeError(w, http.StatusMethodNotAllowed, codes.Unimplemented, "request: the path does not support this method; use "+allowed)
}

// A challenger adds the header that HTTP demands of status 401. It wraps the writer because grpc-gateway
// writes the refusal of a stream by itself.
type challenger struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (c challenger) WriteHeader(code int) {
	if code == http.StatusUnauthorized {
		c.Header().Set("WWW-Authenticate", `Bearer realm="coordd"`)
	}
	c.ResponseWriter.WriteHeader(code)
}

// Unwrap lets http.ResponseController flush a stream.
func (c challenger) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// WriteUnauthenticated answers a request without a client certificate on a port that requires one.
func WriteUnauthenticated(w http.ResponseWriter) {
	w.Header().Set("Cache-Control", "no-store")
	writeError(challenger{w}, http.StatusUnauthorized, codes.Unauthenticated,
		"request: there is no client certificate; send one that a CA in --trusted-ca-file has signed")
}

// WriteUnavailable answers a request while the node cannot serve it, at its start and when it stops.
func WriteUnavailable(w http.ResponseWriter, reason error) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Retry-After", "1")
	writeError(w, http.StatusServiceUnavailable, codes.Unavailable, "node: not ready: "+reason.Error()+"; try again, or another node")
}

func writeError(w http.ResponseWriter, httpCode int, code codes.Code, message string) {
	writeBody(w, httpCode, newErrorBody(status.New(code, message)))
}

func writeBody(w http.ResponseWriter, httpCode int, body errorBody) {
	text, err := json.MarshalIndent(map[string]errorBody{"error": body}, "", "  ")
	if err != nil {
		text = []byte(`{"error": {"message": "the error could not be written"}}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(httpCode)
	_, _ = w.Write(append(text, '\n')) // it fails only if the client has disconnected
}
