package client_test

import (
	"cmp"
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/rpc/multistream"
	"coordd.dev/internal/testenv"
)

// A scripted node leads a cluster of its own. Tests program what it does on a stream.
type scripted struct {
	coordv1.UnimplementedSessionServiceServer
	coordv1.UnimplementedClusterServiceServer
	stream func(attach *coordv1.Attach, s coordv1.SessionService_AttachServer) error // runs after Attached was sent
	attach func() error                                                              // runs before that; may be nil
	status func()                                                                    // runs for each Status call; may be nil
	opened atomic.Uint64                                                             // number of sessions

	version atomic.Uint64 // of the state machine; 0 means core.OldestServed
}

// Renew answers that all sessions have ended.
func (n *scripted) Renew(_ context.Context, req *coordv1.RenewRequest) (*coordv1.RenewResponse, error) {
	return &coordv1.RenewResponse{Renewals: slices.Repeat([]coordv1.Renewal{coordv1.Renewal_RENEWAL_OVER}, len(req.GetLeases()))}, nil
}

// dial opens a session at the node. It has to be called in a synctest bubble.
func (n *scripted) dial(t *testing.T, opts ...client.Option) *client.Client {
	t.Helper()
	lis := bufconn.Listen(1 << 16)
	srv := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second}))
	coordv1.RegisterSessionServiceServer(srv, n)
	coordv1.RegisterClusterServiceServer(srv, n)
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	t.Cleanup(func() {
		srv.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	opts = append(opts, client.WithDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }))
	c, err := client.Dial(t.Context(), "127.0.0.1:1", append(opts, client.WithTTL(time.Hour))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (n *scripted) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	if n.status != nil {
		n.status()
	}
	return &coordv1.StatusResponse{ClusterId: "c1", Leading: true, Ready: true}, nil
}

func (n *scripted) Attach(s coordv1.SessionService_AttachServer) error {
	req, err := s.Recv()
	if err != nil {
		return err
	}
	if n.attach != nil {
		if err := n.attach(); err != nil {
			return err
		}
	}
	attached := &coordv1.Attached{SessionId: req.GetAttach().GetSessionId(), Version: cmp.Or(n.version.Load(), core.OldestServed)}
	if attached.SessionId == 0 {
		attached.SessionId = n.opened.Add(1)
	}
	if err := s.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Attached{Attached: attached}}); err != nil {
		return err
	}
	return n.stream(req.GetAttach(), s)
}

// AttachMany serves each substream with Attach.
func (n *scripted) AttachMany(s coordv1.SessionService_AttachManyServer) error {
	link := multistream.New()
	defer link.Close(nil)
	go link.Write(func(parts []*coordv1.StreamPart) error { return s.Send(&coordv1.AttachManyResponse{Parts: parts}) }) //nolint:errcheck // Recv fails too
	for {
		req, err := s.Recv()
		if err != nil {
			return err
		}
		link.Deliver(req.GetParts(), func(part *multistream.Stream) {
			ctx, cancel := context.WithCancel(s.Context())
			sub := &substream{ctx: ctx, part: part, requests: make(chan *coordv1.AttachRequest, 1000)}
			go sub.read(cancel)
			go func() { part.Close(n.Attach(sub)) }()
		})
	}
}

// A substream makes a stream of AttachMany look like one of Attach. It answers renewals itself, as Renew does.
type substream struct {
	grpc.ServerStream
	ctx      context.Context
	part     *multistream.Stream
	requests chan *coordv1.AttachRequest
}

func (s *substream) read(cancel func()) {
	defer cancel()
	defer close(s.requests)
	for {
		req := new(coordv1.AttachRequest)
		switch message, err := s.part.Recv(s.ctx); {
		case err != nil, proto.Unmarshal(message, req) != nil:
			return
		case req.GetRenew() != nil:
			_ = s.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Renewal{Renewal: coordv1.Renewal_RENEWAL_OVER}}) // Recv fails too
		default:
			s.requests <- req
		}
	}
}

func (s *substream) Context() context.Context { return s.ctx }

func (s *substream) Recv() (*coordv1.AttachRequest, error) {
	if req, ok := <-s.requests; ok {
		return req, nil
	}
	return nil, io.EOF
}

func (s *substream) Send(response *coordv1.AttachResponse) error {
	message, err := proto.Marshal(response)
	if err != nil {
		return err
	}
	return s.part.Send(s.ctx, message)
}

// A manualNode passes the ops that it receives to the test, which answers them.
type manualNode struct {
	ops    chan *coordv1.Op
	stream coordv1.SessionService_AttachServer
}

func dialManualNode(t *testing.T, opts ...client.Option) (*manualNode, *client.Client) {
	n := &manualNode{ops: make(chan *coordv1.Op, 100)}
	node := &scripted{stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
		n.stream = s
		for {
			req, err := s.Recv()
			if err != nil {
				return err
			}
			for _, op := range req.GetOps().GetOps() {
				n.ops <- op
			}
		}
	}}
	return n, node.dial(t, opts...)
}

// answer returns when the client has handled the answer.
func (n *manualNode) answer(t *testing.T, op *coordv1.Op, code coordv1.Code, slots ...*coordv1.SlotRange) {
	t.Helper()
	outcomes := &coordv1.Outcomes{Outcomes: []*coordv1.Outcome{{Seq: op.GetSeq(), Code: code, Slots: slots}}}
	testenv.Must(t, n.stream.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: outcomes}}))
	synctest.Wait()
}

// Behind a proxy, Status includes the time that the proxy needs to connect to the node.
func TestSlowStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &scripted{
			status: func() { time.Sleep(2 * time.Second) },
			stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
				<-s.Context().Done()
				return nil
			},
		}
		t.Cleanup(n.status) // lets the remaining calls finish
		n.dial(t)
	})
}
