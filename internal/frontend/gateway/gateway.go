package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/protocol"
)

// A Server is the subset of server.Server that the gateway uses. The methods are documented there.
type Server interface {
	Call(ctx context.Context, method string, req proto.Message) (proto.Message, error)
	Stream(ctx context.Context, method string, req proto.Message, encode func(proto.Message) ([]byte, error), send func(context.Context, []byte) error) error
	Cluster() endpoint.Cluster
	Leader() (address string, known bool)
}

// A Gateway is an http.Handler for the API, whose paths begin with /v1/.
type Gateway struct {
	server      func() Server
	hosts       Hosts
	routes      map[string]route // by path
	crossOrigin http.CrossOriginProtection
}

// New returns a new Gateway. A node opens its admin port before its Server exists, so the gateway calls
// the server function for each request. The gateway must not receive requests until the Server exists.
func New(server func() Server, hosts Hosts) (*Gateway, error) {
	routes, err := newRoutes()
	if err != nil {
		return nil, err
	}
	return &Gateway{server: server, hosts: hosts, routes: routes}, nil
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, ok := g.guard(w, r)
	if !ok {
		return
	}
	to, ok := g.findRoute(w, r)
	if !ok {
		return
	}
	req := to.request.New().Interface()
	ctx, cancel, err := callContext(r)
	if err == nil {
		defer cancel()
		err = parseRequest(r, body, req)
	}
	switch {
	case err != nil:
		e := rpcerror.Strip(err)
		writeError(w, http.StatusBadRequest, codes.InvalidArgument, "request", e.Cause.Error(), e.Hint)
	case to.streams:
		g.serveStream(ctx, w, to.rpc, req)
	default:
		g.serveUnary(ctx, w, r, to.rpc, req)
	}
}

// parseRequest fills req from the URL of a GET request or the body of a POST request. An unknown field is
// an error, because it is either a mistake or not yet supported by this version.
func parseRequest(r *http.Request, body []byte, req proto.Message) error {
	switch {
	case r.Method == http.MethodGet:
		return parseQuery(r.URL.RawQuery, req)
	case r.URL.RawQuery != "":
		return rpcerror.New("", "a POST takes no parameters in its URL", "put them in the body")
	}
	body, err := protocol.ClipJSONLists(body, req.ProtoReflect().Descriptor())
	if err != nil || protojson.Unmarshal(body, req) == nil {
		return askToCorrect(err)
	}
	// This slower decoder also accepts an empty body, and text after the message.
	if err := new(runtime.JSONPb).NewDecoder(bytes.NewReader(body)).Decode(req); err != nil && !errors.Is(err, io.EOF) {
		return cmp.Or(explainJSON(body, req.ProtoReflect(), ""), askToCorrect(err))
	}
	return nil
}

// marshal encodes a response as JSON. It uses the field names from the .proto files, as error messages do.
// It includes fields with zero values, because a token of 0 is meaningful.
func marshal(response proto.Message) ([]byte, error) {
	buffer := make([]byte, 0, proto.Size(response)*3/2) // has room for base64, so that a large batch is not copied repeatedly
	text, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.MarshalAppend(buffer, response)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "encode response: %v", err)
	}
	return text, nil
}

func (g *Gateway) serveUnary(ctx context.Context, w http.ResponseWriter, r *http.Request, rpc string, req proto.Message) {
	var text []byte
	response, err := g.callWithin(ctx, preferredWait(r, req), rpc, req)
	if err == nil {
		text, err = marshal(response)
	}
	if err != nil {
		writeRPCError(w, status.Convert(err))
		return
	}
	g.setHeaders(w.Header())
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	_, _ = w.Write(text) // it fails only if the client has disconnected
}

// serveStream writes one line per response. If the stream ends with an error, it writes a final line for
// the error.
func (g *Gateway) serveStream(ctx context.Context, w http.ResponseWriter, rpc string, req proto.Message) {
	begun := false
	begin := func(httpCode int) {
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "application/json")
			if httpCode != http.StatusUnauthorized { // anonymous callers must not learn the leader's address
				g.setHeaders(w.Header())
			}
			w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx would buffer the lines
			writeHeader(w, httpCode)
		}
	}
	err := g.server().Stream(ctx, rpc, req, marshalResult, func(ctx context.Context, line []byte) error {
		begin(http.StatusOK)
		return writeResult(ctx, w, line)
	})
	if err != nil {
		st := status.Convert(err)
		body, httpCode := newErrorBody(st), runtime.HTTPStatusFromCode(st.Code())
		// A resumed watch that exceeds a limit gets the code UNAVAILABLE. Do not map that to status 503, which would
		// make clients switch nodes.
		if body.Reason == "LIMIT" {
			httpCode = http.StatusTooManyRequests
		}
		begin(httpCode)
		_ = json.NewEncoder(w).Encode(map[string]errorBody{"error": body}) // it fails only if the client has disconnected
	}
}

// marshalResult encodes a streamed response as one line.
func marshalResult(response proto.Message) ([]byte, error) {
	text, err := marshal(response)
	if err != nil {
		return nil, err
	}
	var line bytes.Buffer
	err = json.NewEncoder(&line).Encode(map[string]json.RawMessage{"result": text})
	return line.Bytes(), err
}

// writeResult sends one line of a stream. It aborts the write when ctx is cancelled, so that a client that
// stops reading cannot block the node's shutdown.
func writeResult(ctx context.Context, w http.ResponseWriter, line []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	control, interrupted := http.NewResponseController(w), make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = control.SetWriteDeadline(time.Unix(1, 0)) // it fails only if the connection is closed
	})
	_, err := w.Write(line)
	err = errors.Join(err, control.Flush())
	if !stop() {
		<-interrupted // w must not be used after the handler returns
	}
	if err != nil {
		return status.Errorf(codes.Canceled, "write response: %v", err)
	}
	return nil
}

// setHeaders tells the client which cluster is responding, and where it can reach the leader directly.
func (g *Gateway) setHeaders(h http.Header) {
	h.Set("Content-Type", "application/json")
	if cluster := g.server().Cluster(); cluster.ID != "" {
		h.Set("Coord-Cluster", cluster.String())
	}
	if leader, _ := g.server().Leader(); leader != "" {
		h.Set("Coord-Leader", leader)
	}
}
