package server_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// A script makes unary calls in one session. Each call is written as a method name followed by the
// request in protobuf text format. The script adds the lease, and a new request id if the call has
// none.
type script struct {
	t     *testing.T
	conn  grpc.ClientConnInterface
	lease *coordv1.Lease
	calls int
}

func newScript(t *testing.T, conn grpc.ClientConnInterface) *script {
	t.Helper()
	return &script{t: t, conn: conn, lease: newUnaryClient(t, conn).lease}
}

// runScript runs a test in a bubble, with a leader and a session.
func runScript(t *testing.T, test func(*node, *script)) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		test(n, newScript(t, n.conn))
	})
}

func parseText[M proto.Message](t *testing.T, m M, text string) M {
	t.Helper()
	if err := prototext.Unmarshal([]byte(text), m); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return m
}

// wantText compares a message with the expected one, given in protobuf text format.
func wantText(t *testing.T, got proto.Message, want string) {
	t.Helper()
	if !proto.Equal(got, parseText(t, got.ProtoReflect().New().Interface(), want)) {
		t.Errorf("got {%v}, want {%s}", got, want)
	}
}

// prepare returns a function that makes the call.
func (s *script) prepare(call string) func() (proto.Message, error) {
	s.t.Helper()
	name, text, _ := strings.Cut(call, " ")
	methods := unaryMethods()
	m := methods[slices.IndexFunc(methods, func(m protoreflect.MethodDescriptor) bool { return string(m.Name()) == name })]
	request, response := parseText(s.t, dynamicpb.NewMessage(m.Input()), text), dynamicpb.NewMessage(m.Output())
	request.Set(m.Input().Fields().ByName("lease"), protoreflect.ValueOfMessage(s.lease.ProtoReflect()))
	if id := m.Input().Fields().ByName("request_id"); id != nil && !request.Has(id) {
		s.calls++
		request.Set(id, protoreflect.ValueOfString(fmt.Sprint("call ", s.calls)))
	}
	return func() (proto.Message, error) {
		return response, s.conn.Invoke(s.t.Context(), fmt.Sprintf("/%s/%s", m.Parent().FullName(), name), request, response)
	}
}

// do makes a call that must succeed.
func (s *script) do(call string) proto.Message {
	s.t.Helper()
	response, err := s.prepare(call)()
	if err != nil {
		s.t.Fatalf("%s: %v", call, err)
	}
	return response
}

// want makes a call and checks its response, ignoring the fencing token and the seq.
func (s *script) want(call, response string) {
	s.t.Helper()
	got := s.do(call).ProtoReflect()
	for _, name := range []protoreflect.Name{"token", "seq"} {
		if field := got.Descriptor().Fields().ByName(name); field != nil {
			got.Clear(field)
		}
	}
	wantText(s.t, got.Interface(), response)
}

// refused makes a call that must fail with the given reason and a message that contains text.
func (s *script) refused(call, reason, text string) {
	s.t.Helper()
	_, err := s.prepare(call)()
	if got := rpcerror.ReasonOf(err); got.String() != "REASON_"+reason || !strings.Contains(err.Error(), text) {
		s.t.Errorf("%.100s: %v: %v, want %s with %q", call, got, err, reason, text)
	}
}

// park starts a call that blocks. To get its result, retry the call with the same request id.
func (s *script) park(call string) {
	s.t.Helper()
	s.start(call)
}

// start makes a call in the background, and returns when it has completed or is blocked.
func (s *script) start(call string) <-chan error {
	s.t.Helper()
	invoke, result := s.prepare(call), make(chan error, 1)
	go func() {
		_, err := invoke()
		result <- err
	}()
	synctest.Wait()
	return result
}

// wantOp sends an op given in protobuf text format, and checks its outcome's code.
func (c *streamClient) wantOp(op string, code coordv1.Code) *coordv1.Outcome {
	c.t.Helper()
	return c.wantOutcome(c.send(parseText(c.t, new(coordv1.Op), op)), code)
}

func (n *node) explain(kind coordv1.Kind, name string) *coordv1.ExplainObjectResponse {
	n.t.Helper()
	r, err := n.inspect.ExplainObject(n.t.Context(), &coordv1.ExplainObjectRequest{Kind: kind, Name: name})
	if err != nil {
		n.t.Fatal(err)
	}
	return r
}

// firstListed returns the first object of a kind.
func (n *node) firstListed(kind coordv1.Kind) *coordv1.ObjectSummary {
	n.t.Helper()
	r, err := n.inspect.ListObjects(n.t.Context(), &coordv1.ListObjectsRequest{Kind: kind})
	if err != nil || len(r.GetObjects()) == 0 {
		n.t.Fatalf("the list is %v, %v", r, err)
	}
	return r.GetObjects()[0]
}
