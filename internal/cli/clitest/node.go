package clitest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
)

// Serve starts a gRPC server that ends with the test, and returns its address.
func Serve(t *testing.T, register func(s *grpc.Server), options ...grpc.ServerOption) string {
	t.Helper()
	testenv.System(t)
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(options...)
	register(s)
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(lis) }) // Serve returns when the server is stopped
	t.Cleanup(func() { s.Stop(); serving.Wait() })
	return lis.Addr().String()
}

// UnusedAddress returns an address that the test reserves, but at which nobody listens.
func UnusedAddress(t *testing.T) string {
	t.Helper()
	testenv.System(t)
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	name, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", name.(*unix.SockaddrInet4).Port)
}

// A singleNode is the leader and only node of a cluster.
type singleNode struct {
	coordv1.UnimplementedClusterServiceServer
	coordv1.UnimplementedSessionServiceServer
	id    string
	asked chan string // receives the cluster ID in the metadata of each ListSessions call
}

func (n singleNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return &coordv1.StatusResponse{ClusterId: n.id, NodeId: "node-" + n.id, ProcessId: "process-" + n.id, Leading: true, Ready: true}, nil
}

func (n singleNode) ListSessions(ctx context.Context, _ *coordv1.ListSessionsRequest) (*coordv1.ListSessionsResponse, error) {
	n.asked <- strings.Join(metadata.ValueFromIncomingContext(ctx, "coord-cluster"), ",")
	return &coordv1.ListSessionsResponse{}, nil
}

// StartSingleNode starts the only node of the cluster with this id. asked receives the cluster that each
// call of ListSessions names.
func StartSingleNode(t *testing.T, id string) (addr string, asked <-chan string) {
	t.Helper()
	n := singleNode{id: id, asked: make(chan string, 1)}
	return Serve(t, func(s *grpc.Server) {
		coordv1.RegisterClusterServiceServer(s, n)
		coordv1.RegisterSessionServiceServer(s, n)
	}), n.asked
}
