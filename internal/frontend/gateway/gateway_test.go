package gateway_test

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/frontend/gateway"
	"coordd.dev/internal/rpc/endpoint"
)

// A handler answers the unary calls of a fakeServer.
type handler func(ctx context.Context, method string, req proto.Message) (proto.Message, error)

// A fakeServer is a gateway.Server. Its streams call the handler for each response, until it fails.
type fakeServer struct {
	handle  handler
	cluster endpoint.Cluster
	leader  string
}

func (s fakeServer) Cluster() endpoint.Cluster { return s.cluster }
func (s fakeServer) Leader() (string, bool)    { return s.leader, s.leader != "" }

func (s fakeServer) Call(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
	return s.handle(ctx, method, req)
}

func (s fakeServer) Stream(ctx context.Context, method string, req proto.Message, encode func(proto.Message) ([]byte, error), send func(context.Context, []byte) error) error {
	for {
		response, err := s.handle(ctx, method, req)
		var line []byte
		if err == nil {
			line, err = encode(response)
		}
		if err == nil {
			err = send(ctx, line)
		}
		if err != nil {
			return err
		}
	}
}

// serve returns a gateway to a server that knows its cluster and the leader.
func serve(t *testing.T, handle handler) *gateway.Gateway {
	t.Helper()
	return serveAt(t, fakeServer{handle, endpoint.Cluster{ID: "c1", Engine: "e1"}, "n1:7600"})
}

func serveAt(t *testing.T, s fakeServer) *gateway.Gateway {
	t.Helper()
	g, err := gateway.New(func() gateway.Server { return s }, gateway.Hosts{"Coordd.example:7600", ""})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// unimplemented is a handler that returns an error with the name of the method.
func unimplemented(_ context.Context, method string, _ proto.Message) (proto.Message, error) {
	return nil, status.Error(codes.Unimplemented, method)
}

func failWith(err error) handler {
	return func(context.Context, string, proto.Message) (proto.Message, error) { return nil, err }
}

// An errorResponse is the body of a response that reports an error.
type errorResponse struct {
	Error struct {
		Code                    int
		Status, Reason, Message string
		Metadata                map[string]string
		Repeat                  bool
		RetryAfter              string `json:"retry_after"`
		Details                 []map[string]any
	}
}

// request sends a request. header has the names and values of its headers.
func request(t *testing.T, h http.Handler, method, target, body string, header ...string) *http.Response {
	t.Helper()
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

// wantError checks the code of a response that reports an error, and returns its body.
func wantError(t *testing.T, r *http.Response, code int) errorResponse {
	t.Helper()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	var body errorResponse
	if err := json.Unmarshal(text, &body); err != nil || r.StatusCode != code || r.Header.Get("Content-Type") != "application/json" {
		t.Errorf("response is %s with the body %s, want status %d and an error in JSON; %v", r.Status, text, code, err)
	}
	return body
}

// publishedPaths returns the HTTP method and path of each RPC in http.yaml.
func publishedPaths() map[string]string {
	paths := map[string]string{}
	for _, m := range regexp.MustCompile(`selector: coord\.v1\.(\w+)\.(\w+), (\w+): "(.*?)"`).FindAllStringSubmatch(coordv1.HTTPRules, -1) {
		paths[m[1]+"/"+m[2]] = strings.ToUpper(m[3]) + " " + m[4]
	}
	return paths
}

func TestPaths(t *testing.T) {
	g, paths := serve(t, unimplemented), publishedPaths()
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if file.Package() != "coord.v1" || file.Services().Len() == 0 {
			continue
		}
		service := file.Services().Get(0)
		for i := range service.Methods().Len() {
			method := string(service.Name()) + "/" + string(service.Methods().Get(i).Name())
			path, ok := paths[method]
			switch method {
			case "SessionService/Attach", "SessionService/AttachMany", "ClusterService/SaveSnapshot", "ClusterService/RestoreSnapshot", "ClusterService/CollectDebug":
				continue // client streams and streams of bytes have no path
			case "SessionService/CheckKeys":
				continue // only nodes may call it
			}
			if !ok {
				t.Errorf("%s has no path", method)
				continue
			}
			verb, target, _ := strings.Cut(path, " ")
			body := wantError(t, request(t, g, verb, target, "{}"), http.StatusNotImplemented)
			if body.Error.Message != "/coord.v1."+method || body.Error.Status != "UNIMPLEMENTED" || body.Error.Code != 12 {
				t.Errorf("%s called %+v, want %s", path, body, method)
			}
			other := http.MethodPost
			if verb == other {
				other = http.MethodGet
			}
			for _, wrong := range []string{other, http.MethodPut, http.MethodOptions} {
				r := request(t, g, wrong, target, "{}")
				if wantError(t, r, http.StatusMethodNotAllowed); r.Header.Get("Allow") != verb {
					t.Errorf("%s %s: Allow is %q, want %s", wrong, target, r.Header.Get("Allow"), verb)
				}
			}
		}
	}
	wantError(t, request(t, g, http.MethodGet, "/v1/nothing", ""), http.StatusNotFound)
}

// A stub implements three methods. It keeps the last request of Lock, whose result depends on the
// name of the lock.
type stub struct {
	revision uint64 // of the next response of Watch
	locked   *coordv1.LockRequest
	metadata metadata.MD
	waits    chan struct{} // closed when the RPC for the lock "wait" begins
	ended    chan struct{} // closed when it is cancelled
}

// lockedJSON is the stub's answer to a Lock that succeeds.
const lockedJSON = `{"token":"0","seq":"0","waited_for":""}`

func (s *stub) Lock(ctx context.Context, req *coordv1.LockRequest) (*coordv1.LockResponse, error) {
	s.locked = req
	s.metadata, _ = metadata.FromIncomingContext(ctx)
	switch req.GetNames()[0] {
	case "busy":
		st, err := status.New(codes.Aborted, "lock busy: would wait; try again").WithDetails(
			&errdetails.ErrorInfo{Domain: "coordd.dev", Reason: "BUSY", Metadata: map[string]string{"k": "v"}},
			&coordv1.Description{Name: "busy", Holders: []*coordv1.Party{{SessionId: 1 << 60, Token: 5}}})
		if err != nil {
			return nil, err
		}
		return nil, st.Err()
	case "overloaded":
		st, err := status.New(codes.ResourceExhausted, "why").WithDetails(
			&errdetails.RetryInfo{RetryDelay: durationpb.New(200e6)})
		if err != nil {
			return nil, err
		}
		return nil, st.Err()
	case "wait":
		close(s.waits)
		<-ctx.Done()
		close(s.ended)
		return nil, ctx.Err()
	}
	return &coordv1.LockResponse{}, nil
}

func (s *stub) handle(ctx context.Context, _ string, req proto.Message) (proto.Message, error) {
	switch req := req.(type) {
	case *coordv1.LockRequest:
		return s.Lock(ctx, req)
	case *coordv1.DescribeObjectRequest:
		return &coordv1.DescribeObjectResponse{Description: &coordv1.Description{Kind: req.GetKind(), Name: req.GetName(), Revision: 1 << 60}}, nil
	}
	if s.revision++; s.revision > 3 {
		return nil, status.Error(codes.Unavailable, "the end")
	}
	return &coordv1.WatchResponse{Revision: s.revision - 1}, nil
}

func serveStub(t *testing.T) (*gateway.Gateway, *stub) {
	s := &stub{ended: make(chan struct{}), waits: make(chan struct{})}
	return serve(t, s.handle), s
}

func wantBody(t *testing.T, r *http.Response, want string) {
	t.Helper()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	// protojson adds spaces at random, to discourage tests that compare its output.
	if got := strings.ReplaceAll(string(text), " ", ""); r.StatusCode != http.StatusOK || got != want {
		t.Errorf("response is %s with the body %s, want %s", r.Status, text, want)
	}
	if r.Header.Get("Cache-Control") != "no-store" {
		t.Error("the response has no Cache-Control: no-store")
	}
}

func TestRequestIsTranslated(t *testing.T) {
	g, s := serveStub(t)
	const lease = `"lease": {"session_id": "1152921504606846976", "secret": "AAECAwQFBgcICQoLDA0ODw=="}`
	r := request(t, g, http.MethodPost, "/v1/locks:lock", `{`+lease+`, "request_id": "1", "names": ["x"], "wait_limit": "1.5s"}`,
		"Traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
		"Grpc-Metadata-Coordd-Forwarded-By", "me", "Coordd-Forwarded-By", "me", "Cookie", "secret", "Tracestate", "not=ASCII\xff")
	wantBody(t, r, lockedJSON)
	if s.locked.GetLease().GetSessionId() != 1<<60 || len(s.locked.GetLease().GetSecret()) != 16 ||
		s.locked.GetWaitLimit().AsDuration().Seconds() != 1.5 {
		t.Errorf("the server received %v", s.locked)
	}
	if len(s.metadata.Get("traceparent")) != 1 || len(s.metadata) != 1 {
		t.Errorf("the metadata is %v, want only traceparent", s.metadata)
	}
	// Fields may also have the names that protojson uses by default.
	wantBody(t, request(t, g, http.MethodPost, "/v1/locks:lock", `{"requestId": "2", "names": ["x"]}`), lockedJSON)
	if s.locked.GetRequestId() != "2" {
		t.Errorf("the server received %v", s.locked)
	}
	for _, kind := range []string{"lock", "Lock", "KIND_LOCK", "1"} {
		wantBody(t, request(t, g, http.MethodGet, "/v1/objects:describe?kind="+kind+"&name=a%2Fb", ""),
			`{"description":{"kind":"KIND_LOCK","name":"a/b","index":"0","holders":[],"waiters":[],"waiting":"0","limit":"0","held":"0","revision":"1152921504606846976",`+
				`"unacknowledged":"0","bytes":"0","codec":"","state":"OBJECT_STATE_UNSPECIFIED","stored":false,`+
				`"tokens":0,"reserved":"0","delayed":"0","set_aside":"0","dead_letters":[],"more_holders":false,"prefetched":"0"}}`)
	}
}

func TestErrorResponses(t *testing.T) {
	g, _ := serveStub(t)
	body := wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", `{"names": ["busy"]}`), http.StatusConflict)
	e := body.Error
	if e.Code != 10 || e.Status != "ABORTED" || e.Reason != "BUSY" || e.Metadata["k"] != "v" || e.Message != "lock busy: would wait; try again" {
		t.Errorf("error is %+v", e)
	}
	if len(e.Details) != 1 || e.Details[0]["@type"] != "type.googleapis.com/coord.v1.Description" || e.Details[0]["name"] != "busy" {
		t.Errorf("details are %v, want one Description", e.Details)
	}
	r := request(t, g, http.MethodPost, "/v1/locks:lock", `{"names": ["overloaded"]}`)
	wantError(t, r, http.StatusTooManyRequests)
	if r.Header.Get("Retry-After") != "1" {
		t.Errorf("Retry-After is %q, want 1", r.Header.Get("Retry-After"))
	}
	for name, send := range map[string]func() *http.Response{
		"not JSON":      func() *http.Response { return request(t, g, http.MethodPost, "/v1/locks:lock", `names=x`) },
		"unknown field": func() *http.Response { return request(t, g, http.MethodPost, "/v1/locks:lock", `{"nmes": ["x"]}`) },
	} {
		e := wantError(t, send(), http.StatusBadRequest).Error
		if e.Reason != "INVALID" || !strings.HasPrefix(e.Message, "request: ") || !strings.HasSuffix(e.Message, "; correct the request") {
			t.Errorf("%s: error is %+v", name, e)
		}
		t.Logf("%s: %s", name, e.Message)
	}
}

// Each message of a watch is a JSON object on a line of its own, and so is the final error.
func TestStreamHasOneLinePerMessage(t *testing.T) {
	g, _ := serveStub(t)
	r := request(t, g, http.MethodGet, "/v1/objects:watch?kind=lock&name=x", "")
	lines := bufio.NewScanner(r.Body)
	for i := range 4 {
		if !lines.Scan() {
			t.Fatalf("the stream has %d lines, want 4", i)
		}
		var line struct {
			Result *struct{ Revision string }
			Error  *struct{ Message, Status string }
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		if i < 3 && (line.Result == nil || line.Result.Revision != fmt.Sprint(i)) || i == 3 && (line.Error == nil || line.Error.Message != "the end" || line.Error.Status != "UNAVAILABLE") {
			t.Errorf("line %d is %s", i, lines.Text())
		}
	}
}

// Status 503 would make a client move its other calls to another node too.
func TestRejectedWatchHasStatus429(t *testing.T) {
	g := serve(t, func(context.Context, string, proto.Message) (proto.Message, error) {
		st, err := status.New(codes.Unavailable, "full").WithDetails(&errdetails.ErrorInfo{Reason: "LIMIT"})
		return nil, cmp.Or(err, st.Err())
	})
	if r := request(t, g, http.MethodGet, "/v1/objects:watch?after=1", ""); r.StatusCode != http.StatusTooManyRequests {
		t.Errorf("got status %d, want 429", r.StatusCode)
	}
}

func TestDisconnectCancelsRPC(t *testing.T) {
	g, s := serveStub(t)
	ctx, cancel := context.WithCancel(t.Context())
	r := httptest.NewRequest(http.MethodPost, "/v1/locks:lock", strings.NewReader(`{"names": ["wait"]}`)).WithContext(ctx)
	r.Header.Set("Content-Type", "application/json")
	done := make(chan struct{})
	go func() {
		defer close(done)
		g.ServeHTTP(httptest.NewRecorder(), r)
	}()
	<-s.waits
	cancel()
	<-s.ended
	<-done
}

func TestBodyMayBeEmptyOrGoOn(t *testing.T) {
	g := serve(t, unimplemented)
	for _, body := range []string{"", " \n", `{"names": ["x"]}}`} {
		wantError(t, request(t, g, http.MethodPost, "/v1/locks:lock", body, "Content-Type", "Application/JSON; charset=utf-8"), http.StatusNotImplemented)
	}
}

func TestGRPCTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serve(t, answerAfterAMinute)
		for timeout, want := range map[string]int{"59S": 504, "500m": 504, "2M": 200, "0S": 200, "5s": 400, "S": 400} {
			if r := request(t, g, http.MethodPost, "/v1/locks:lock", "{}", "Grpc-Timeout", timeout); r.StatusCode != want {
				t.Errorf("%s: status is %s, want %d", timeout, r.Status, want)
			}
		}
	})
}

func TestConnRefusesInvalidUTF8(t *testing.T) {
	client := coordv1.NewInspectServiceClient(serve(t, unimplemented).Conn())
	if _, err := client.ListObjects(t.Context(), &coordv1.ListObjectsRequest{Prefix: "\xff"}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("the error is %v, want InvalidArgument", err)
	}
}
