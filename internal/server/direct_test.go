package server_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/frontend/gateway"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/raftstore"
)

const watchPath = "/v1/objects:watch?kind=lock&name=x"

// A jsonClient passes requests to a gateway in memory, as if they came from a host.
type jsonClient struct {
	t       *testing.T
	gateway *gateway.Gateway
	host    string
}

func newJSONClient(t *testing.T, s *server.Server) jsonClient {
	t.Helper()
	g, err := gateway.New(func() gateway.Server { return s }, nil)
	if err != nil {
		t.Fatal(err)
	}
	return jsonClient{t, g, "192.0.2.1"}
}

// start begins a POST, or a GET if body is nil. The function that it returns waits for the answer, and checks
// its status and that its body has the texts.
func (c jsonClient) start(path string, body proto.Message, header ...string) func(code int, texts ...string) {
	r := httptest.NewRequestWithContext(c.t.Context(), http.MethodGet, path, nil)
	if body != nil {
		r = httptest.NewRequestWithContext(c.t.Context(), http.MethodPost, path, strings.NewReader(protojson.Format(body)))
		r.Header.Set("Content-Type", "application/json")
	}
	r.RemoteAddr = c.host + ":1234"
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	w, done := httptest.NewRecorder(), make(chan struct{})
	go func() {
		defer close(done)
		c.gateway.ServeHTTP(w, r)
	}()
	synctest.Wait()
	return func(code int, texts ...string) {
		c.t.Helper()
		<-done
		if w.Code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(w.Body.String(), text) }) {
			c.t.Errorf("%s: the answer is %d %s, want %d with %q", path, w.Code, w.Body, code, texts)
		}
	}
}

// lock starts a call for the lock x in the session of p.
func (c jsonClient) lock(p *unaryClient, id string, header ...string) func(code int, texts ...string) {
	return c.start("/v1/locks:lock", &coordv1.LockRequest{Lease: p.lease, RequestId: id, Names: []string{"x"}}, header...)
}

func TestJSONHasRightsAuditAndMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()), principalJSON("bob", ruleJSON("lock", "y", "read", "")))
		c := newJSONClient(t, n.server)
		for _, path := range []string{"/v1/objects:describe?kind=lock&name=x", watchPath} {
			c.start(path, nil, "Coordd-Principal", "root")(401, "UNAUTHENTICATED")
			c.start(path, nil, "Authorization", "Bearer bob")(403, "FORBIDDEN")
			c.start(path, nil, "Authorization", "Bearer root", "Coord-Cluster", "c2")(400, "WRONG_CLUSTER")
		}
		var refused []string
		for _, e := range n.auditEntries() {
			if e.Principal == "bob" && e.Address == c.host {
				refused = append(refused, e.Method)
			}
		}
		if want := []string{coordv1.InspectService_DescribeObject_FullMethodName, coordv1.InspectService_Watch_FullMethodName}; !slices.Equal(refused, want) {
			t.Errorf("the audit log has the calls %q of bob, want %q", refused, want)
		}
		watch := c.start(watchPath, nil, "Authorization", "Bearer root")
		n.writeCredentials(principalJSON("bob", allRights()))
		watch(200, `{"result":`, "UNAUTHENTICATED")
		if got := metricValues(t, n.metrics)["rpc.server.call.duration"]; got != 7 {
			t.Errorf("%d calls were measured, want 7", got)
		}
	})
}

func TestJSONHasQuotaOfItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.PerClient = admission.Quota{Calls: 1, Watches: 1} })
		c, p := newJSONClient(t, n.server), n.newUnaryClient()
		n.newUnaryClient().mustLock("1", "x")
		c.lock(p, "1")
		c.lock(p, "2", "X-Forwarded-For", "192.0.2.2")(429, "host 192.0.2.1")
		c.start(watchPath, nil)
		c.start(watchPath, nil)(429, "host 192.0.2.1")
		c.host = "192.0.2.2"
		c.lock(p, "3", "Prefer", "wait=1")(409, "WAITING")
	})
}

func TestDirectCallsHaveSizeLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startSecured(t, principalJSON("root", allRights()))
		_, err := n.server.Call(t.Context(), coordv1.LockService_Lock_FullMethodName, &coordv1.LockRequest{Note: strings.Repeat("x", 2<<20)})
		if status.Code(err) != codes.ResourceExhausted || refusalsOf(t, n.metrics)["size"] != 1 {
			t.Errorf("a large request: %v, with the refusals %v", err, refusalsOf(t, n.metrics))
		}
		verbose := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) { c.Version = strings.Repeat("x", 4<<20) })
		newJSONClient(t, verbose.server).start("/v1/status", nil)(429, "response: ")
	})
}

func TestJSONAtFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		cluster := startClusterWith(t, recordSpans(spans))
		leader := cluster.leader()
		follower := cluster.nodes[(leader+1)%3]
		c, a, b := newJSONClient(t, follower.server), newUnaryClient(t, cluster.conns[leader]), newUnaryClient(t, cluster.conns[leader])
		watch := c.start(watchPath, nil)
		c.start("/v1/objects:waits", nil, "Traceparent", traceparent)(200)
		c.lock(a, "1")(200, "token")
		c.lock(b, "1", "Prefer", "wait=1")(409, "WAITING")

		const graph = " coord.v1.InspectService/GetWaitGraph"
		to := cluster.nodes[leader].id
		want := []string{to + " internal coord.propose", to + " server" + graph, follower.id + " client" + graph, follower.id + " server" + graph, "client"}
		if got := spanAncestry(spans.Ended(), "coord.propose"); !slices.Equal(got, want) {
			t.Errorf("the spans are %q, want %q", got, want)
		}
		waiting := c.lock(b, "1")
		cluster.stopNode(follower)
		waiting(503, "STOPPING")
		watch(200, "GRANTED", "STOPPING")
	})
}

func TestStopWaitsForJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		c := newJSONClient(t, n.server)
		watch := c.start(watchPath, nil)
		time.AfterFunc(time.Second, n.engine.block())
		read, begin := c.start("/v1/sessions", nil), time.Now()
		if err := n.server.Stop(t.Context()); err != nil || time.Since(begin) != time.Second {
			t.Errorf("Stop returned %v after %v, want nil after 1s", err, time.Since(begin))
		}
		read(200)
		watch(200, "STOPPING")
		c.start("/v1/status", nil)(503, "STOPPING")
	})
}

// Neither a call that gets no answer nor a client that does not read delays Stop beyond the end of its ctx.
func TestStopCutsOffJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		c, lis := newJSONClient(t, n.server), bufconn.Listen(16)
		web := &http.Server{Handler: c.gateway}
		go func() { _ = web.Serve(lis) }()
		defer web.Close()
		conn, err := lis.Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", watchPath)
		if _, err := io.CopyN(io.Discard, conn, 1); err != nil {
			t.Fatal(err)
		}
		defer n.engine.block()()
		read, begin := c.start("/v1/objects:waits", nil), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := n.server.Stop(ctx); err == nil || time.Since(begin) != time.Second {
			t.Errorf("Stop returned %v after %v, want an error after 1s", err, time.Since(begin))
		}
		read(503, "the outcome is unknown", `"repeat": true`)
	})
}

func TestPanicOfDirectCallEndsProcess(t *testing.T) {
	if os.Getenv("COORD_TEST_PANIC") != "" {
		synctest.Test(t, func(t *testing.T) {
			defer func() { _ = recover() }() // as an HTTP server does
			_ = startLeader(t).server.Stream(t.Context(), coordv1.InspectService_Watch_FullMethodName, &coordv1.WatchRequest{},
				proto.Marshal, func(context.Context, []byte) error { panic("a bug") })
		})
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "COORD_TEST_PANIC=1")
	if out, err := child.CombinedOutput(); err == nil || !strings.Contains(string(out), "panic: a bug") || !strings.Contains(string(out), "(*inspect).Watch") {
		t.Errorf("the process ended with %v, want a panic with the stack of the handler:\n%s", err, out)
	}
}
