package gateway_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/node/gateway"
)

// serve returns a gateway to a gRPC server. For methods that register does not provide, the server
// returns an error with the name of the method.
func serve(t *testing.T, register func(*grpc.Server), opts ...grpc.ServerOption) *gateway.Gateway {
	t.Helper()
	return serveAt(t, gateway.Node{Cluster: "c1/e1", HasLeader: true, Leader: "n1:7600"}, register, opts...)
}

// serveAt is serve for a node that knows the given facts.
func serveAt(t *testing.T, node gateway.Node, register func(*grpc.Server), opts ...grpc.ServerOption) *gateway.Gateway {
	t.Helper()
	g, err := gateway.New(func() gateway.Node { return node }, gateway.Hosts{"Coordd.example:7600", ""})
	if err != nil {
		t.Fatal(err)
	}
	srv := grpc.NewServer(append(opts, grpc.UnknownServiceHandler(func(_ any, ss grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(ss)
		return status.Error(codes.Unimplemented, method)
	}))...)
	if register != nil {
		register(srv)
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(g.Listener()) }()
	t.Cleanup(func() {
		srv.Stop()
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) { // if Stop came before Serve
			t.Error(err)
		}
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})
	return g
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

// paths has the HTTP method and path of each RPC.
var paths = map[string]string{
	"SessionService/OpenSession":         "POST /v1/sessions:open",
	"SessionService/CloseSession":        "POST /v1/sessions:close",
	"SessionService/Renew":               "POST /v1/sessions:renew",
	"SessionService/RevokeSession":       "POST /v1/sessions:revoke",
	"SessionService/ListSessions":        "GET /v1/sessions",
	"SessionService/CancelCall":          "POST /v1/calls:cancel",
	"LockService/Lock":                   "POST /v1/locks:lock",
	"LockService/Unlock":                 "POST /v1/locks:unlock",
	"SemaphoreService/Acquire":           "POST /v1/semaphores:acquire",
	"SemaphoreService/Release":           "POST /v1/semaphores:release",
	"SemaphoreService/Resize":            "POST /v1/semaphores:resize",
	"ElectionService/Campaign":           "POST /v1/elections:campaign",
	"ElectionService/Proclaim":           "POST /v1/elections:proclaim",
	"ElectionService/Resign":             "POST /v1/elections:resign",
	"ElectionService/TransferLeadership": "POST /v1/elections:transfer",
	"ElectionService/GetLeader":          "GET /v1/elections:leader?name=x",
	"ChannelService/Send":                "POST /v1/channels:send",
	"ChannelService/Receive":             "POST /v1/channels:receive",
	"ChannelService/Acknowledge":         "POST /v1/channels:acknowledge",
	"ChannelService/GiveBack":            "POST /v1/channels:giveback",
	"ChannelService/CloseChannel":        "POST /v1/channels:close",
	"ChannelService/ResizeChannel":       "POST /v1/channels:resize",
	"ChannelService/Nack":                "POST /v1/channels:nack",
	"ChannelService/SetRetryPolicy":      "POST /v1/channels:setretrypolicy",
	"ChannelService/Redrive":             "POST /v1/channels:redrive",
	"LimiterService/TakeTokens":          "POST /v1/limiters:take",
	"LimiterService/ReserveTokens":       "POST /v1/limiters:reserve",
	"LimiterService/CancelReservation":   "POST /v1/limiters:cancel",
	"LimiterService/AdjustTokens":        "POST /v1/limiters:adjust",
	"LimiterService/SetLimiter":          "POST /v1/limiters:set",
	"WaitGroupService/Add":               "POST /v1/waitgroups:add",
	"WaitGroupService/Wait":              "POST /v1/waitgroups:wait",
	"OnceService/Begin":                  "POST /v1/onces:begin",
	"OnceService/Complete":               "POST /v1/onces:complete",
	"OnceService/Abandon":                "POST /v1/onces:abandon",
	"CondService/AwaitSignal":            "POST /v1/conds:await",
	"CondService/Signal":                 "POST /v1/conds:signal",
	"CondService/Broadcast":              "POST /v1/conds:broadcast",
	"MapService/Load":                    "GET /v1/maps:load?name=x&key=aw%3D%3D",
	"MapService/Range":                   "GET /v1/maps:range?name=x",
	"MapService/Update":                  "POST /v1/maps:update",
	"SelectService/Select":               "POST /v1/objects:select",
	"SelectService/LockAll":              "POST /v1/objects:lockall",
	"ObjectService/RevokeHold":           "POST /v1/holds:revoke",
	"ObjectService/DeleteObject":         "POST /v1/objects:delete",
	"InspectService/ListObjects":         "GET /v1/objects",
	"InspectService/DescribeObject":      "GET /v1/objects:describe?kind=lock&name=x",
	"InspectService/ExplainObject":       "GET /v1/objects:explain?kind=KIND_LOCK&name=x",
	"InspectService/GetHistory":          "GET /v1/objects:history?kind=lock&name=x",
	"InspectService/CheckRight":          "GET /v1/rights:check?verb=read&resource=lock/x",
	"InspectService/GetWaitGraph":        "GET /v1/objects:waits?kind=lock&name=x",
	"InspectService/Watch":               "GET /v1/objects:watch?kind=lock&name=x",
	"OverviewService/SearchObjects":      "GET /v1/overview/objects?contains=x",
	"OverviewService/GetObject":          "GET /v1/overview/object?kind=lock&name=x",
	"OverviewService/SearchSessions":     "GET /v1/overview/sessions",
	"OverviewService/GetContention":      "GET /v1/overview/contention",
	"OverviewService/GetActivity":        "GET /v1/overview/activity",
	"OverviewService/SurveyMembers":      "GET /v1/overview/members",
	"ClusterService/AwaitLeader":         "GET /v1/leader",
	"ClusterService/Status":              "GET /v1/status",
	"ClusterService/AddMember":           "POST /v1/members:add",
	"ClusterService/RemoveMember":        "POST /v1/members:remove",
	"ClusterService/TransferLeader":      "POST /v1/members:transfer",
	"ClusterService/FinishUpgrade":       "POST /v1/upgrade:finish",
	"ClusterService/SkipRestoreWait":     "POST /v1/snapshots:skipwait",
}

func TestPaths(t *testing.T) {
	g := serve(t, nil)
	for _, file := range []protoreflect.FileDescriptor{
		coordv1.File_coord_v1_session_proto, coordv1.File_coord_v1_lock_proto, coordv1.File_coord_v1_semaphore_proto,
		coordv1.File_coord_v1_election_proto, coordv1.File_coord_v1_channel_proto, coordv1.File_coord_v1_waitgroup_proto,
		coordv1.File_coord_v1_once_proto, coordv1.File_coord_v1_cond_proto, coordv1.File_coord_v1_map_proto,
		coordv1.File_coord_v1_select_proto, coordv1.File_coord_v1_object_proto, coordv1.File_coord_v1_limiter_proto,
		coordv1.File_coord_v1_inspect_proto, coordv1.File_coord_v1_cluster_proto,
	} {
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

// A stub implements two services. It keeps the last request of Lock, whose result depends on the
// name of the lock.
type stub struct {
	coordv1.UnimplementedLockServiceServer
	coordv1.UnimplementedInspectServiceServer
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

func (s *stub) DescribeObject(_ context.Context, req *coordv1.DescribeObjectRequest) (*coordv1.DescribeObjectResponse, error) {
	return &coordv1.DescribeObjectResponse{Description: &coordv1.Description{Kind: req.GetKind(), Name: req.GetName(), Revision: 1 << 60}}, nil
}

func (s *stub) Watch(_ *coordv1.WatchRequest, ss grpc.ServerStreamingServer[coordv1.WatchResponse]) error {
	for i := range uint64(3) {
		if err := ss.Send(&coordv1.WatchResponse{Revision: i}); err != nil {
			return err
		}
	}
	return status.Error(codes.Unavailable, "the end")
}

func serveStub(t *testing.T, opts ...grpc.ServerOption) (*gateway.Gateway, *stub) {
	s := &stub{ended: make(chan struct{}), waits: make(chan struct{})}
	return serve(t, func(srv *grpc.Server) {
		coordv1.RegisterLockServiceServer(srv, s)
		coordv1.RegisterInspectServiceServer(srv, s)
	}, opts...), s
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
		"Grpc-Metadata-Coordd-Forwarded-By", "me", "Coordd-Forwarded-By", "me", "Cookie", "secret")
	wantBody(t, r, lockedJSON)
	if s.locked.GetLease().GetSessionId() != 1<<60 || len(s.locked.GetLease().GetSecret()) != 16 ||
		s.locked.GetWaitLimit().AsDuration().Seconds() != 1.5 {
		t.Errorf("the server received %v", s.locked)
	}
	if len(s.metadata.Get("traceparent")) != 1 {
		t.Errorf("the metadata %v has no trace context", s.metadata)
	}
	for key := range s.metadata {
		if strings.Contains(key, "forwarded-by") || strings.Contains(key, "cookie") {
			t.Errorf("a header of the client became the metadata %s", key)
		}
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
				`"tokens":0,"reserved":"0","delayed":"0","set_aside":"0","dead_letters":[],"more_holders":false}}`)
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
		"unknown kind":  func() *http.Response { return request(t, g, http.MethodGet, "/v1/objects:describe?kind=tree", "") },
		"number instead of a duration": func() *http.Response {
			return request(t, g, http.MethodPost, "/v1/locks:lock", `{"names": ["x"], "wait_limit": 5}`)
		},
	} {
		e := wantError(t, send(), http.StatusBadRequest).Error
		if e.Reason != "INVALID" || !strings.HasPrefix(e.Message, "request: ") || !strings.HasSuffix(e.Message, "; correct it") {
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

// Each connection to the server carries one call at a time here, and one call waits.
func TestShortCallsDoNotQueueBehindWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, s := serveStub(t, grpc.MaxConcurrentStreams(1))
		ctx, cancel := context.WithCancel(t.Context())
		r := httptest.NewRequest(http.MethodPost, "/v1/locks:lock", strings.NewReader(`{"names": ["wait"]}`)).WithContext(ctx)
		r.Header.Set("Content-Type", "application/json")
		go g.ServeHTTP(httptest.NewRecorder(), r)
		<-s.waits
		if r := request(t, g, http.MethodGet, "/v1/objects:describe?kind=lock&name=x", ""); r.StatusCode != http.StatusOK {
			t.Errorf("status is %s", r.Status)
		}
		cancel()
		<-s.ended
	})
}
