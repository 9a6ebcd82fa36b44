package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// servedClients is the number of clients in each step of BenchmarkServing.
const servedClients = 500

// BenchmarkServing measures the live memory, including stacks, that the leader and a follower need for each
// connection, stream and call with mutual TLS. These are the figures behind internal/server/capacity/cost.go.
// Each step adds to the previous ones. Use -benchtime 1x.
func BenchmarkServing(b *testing.B) {
	const watchPath = "/v1/objects:watch?kind=map&name=watched"
	r := startServing(b)
	for _, step := range []struct {
		name string
		add  func(i int) error
	}{
		{"Go client with a lock", r.dial},
		{"its second session", r.addSession},
		{"substream", func(int) error { return r.addSession(0) }},
		{"gRPC connection", r.connect},
		{"session stream", func(i int) error { return r.attach(r.conns[i]) }},
		{"forwarded session stream", func(int) error { return r.attach(r.toFollower) }},
		{"waiting call", func(i int) error { return r.wait(r.conns[i]) }},
		{"watch", func(i int) error { return r.watch(r.conns[i]) }},
		{"forwarded watch", func(int) error { return r.watch(r.toFollower) }},
		{"JSON connection and watch", func(int) error { return r.get(r.leader, watchPath) }},
		{"the same, forwarded", func(int) error { return r.get(r.follower, watchPath) }},
		{"all four watches stalled", r.store},
		{"JSON connection", func(int) error { return r.get(r.leader, "/v1/objects?page_size=1") }}, // last, because idle connections expire
	} {
		before := r.measure()
		for i := range servedClients {
			if err := step.add(i); err != nil {
				b.Fatalf("%s: %v", step.name, err)
			}
		}
		time.Sleep(2 * time.Second)
		after := r.measure()
		fmt.Printf("%-28s", step.name)
		for i, role := range []string{"leader", "follower"} {
			m := after[i].minus(before[i])
			fmt.Printf("  %s %5.1f KiB (stacks %4.1f)", role, float64(m.Heap+m.Stack)/servedClients/1024, float64(m.Stack)/servedClients/1024)
		}
		fmt.Println()
	}
}

type servingRun struct {
	b                *testing.B
	ctx              context.Context
	tls              *tls.Config
	leader, follower *fleetNode
	toFollower       *grpc.ClientConn
	conns            []*grpc.ClientConn
	clients          []*client.Client
}

func startServing(b *testing.B) *servingRun {
	c, s := &fleetCluster{dir: b.TempDir()}, new(system)
	c.logFile = func(node string) string { return c.dir + "/" + node + ".log" }
	b.Cleanup(func() { _ = s.close() }) // it kills the nodes
	err := c.issueCertificates()
	if err == nil {
		err = c.startCoordd(b.Context(), s, &bench{options: options{coordd: daemons.BuildForTest(b, daemons.CoorddPackage), engine: "raft"}}, false)
	}
	if err != nil {
		b.Fatal(err)
	}
	leader, _, err := c.leader(b.Context())
	r := &servingRun{b: b, ctx: b.Context(), tls: c.tls, leader: c.nodes[leader], follower: c.nodes[(leader+1)%nodes]}
	if err == nil {
		r.toFollower, err = r.newConn(r.follower)
	}
	if err != nil {
		b.Fatal(err)
	}
	return r
}

func (r *servingRun) measure() (live [2]memory) {
	for i, n := range []*fleetNode{r.leader, r.follower} {
		m, err := n.profiler.memory(r.ctx, n.PID())
		if err != nil {
			r.b.Fatal(err)
		}
		live[i] = m
	}
	return live
}

func (r *servingRun) newConn(n *fleetNode) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient(n.endpoint, grpc.WithTransportCredentials(credentials.NewTLS(r.tls)), grpc.WithInitialWindowSize(64<<10))
	if err == nil {
		r.b.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

// connect makes enough calls to fill the connection's HPACK table.
func (r *servingRun) connect(int) error {
	conn, err := r.newConn(r.leader)
	r.conns = append(r.conns, conn)
	for i := 0; i < 20 && err == nil; i++ {
		ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
		_, err = coordv1.NewInspectServiceClient(conn).ListObjects(ctx, &coordv1.ListObjectsRequest{PageSize: 1})
		cancel()
	}
	return err
}

func (r *servingRun) attach(conn *grpc.ClientConn) error {
	stream, err := coordv1.NewSessionServiceClient(conn).Attach(r.ctx)
	if err == nil {
		attach := &coordv1.Attach{Instance: rand.Uint64(), Epoch: 1, Secret: make([]byte, 16), Ttl: durationpb.New(time.Hour)}
		err = stream.Send(&coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: attach}})
	}
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

// wait joins the queue of a lock that the first caller holds.
func (r *servingRun) wait(conn *grpc.ClientConn) error {
	session, err := coordv1.NewSessionServiceClient(conn).OpenSession(r.ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Hour)})
	req := &coordv1.LockRequest{Lease: session.GetLease(), RequestId: "1", Names: []string{"queue"}}
	go func() { _, _ = coordv1.NewLockServiceClient(conn).Lock(r.ctx, req) }()
	return err
}

func (r *servingRun) watch(conn *grpc.ClientConn) error {
	stream, err := coordv1.NewInspectServiceClient(conn).Watch(r.ctx, &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: "watched"})
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

func (r *servingRun) dial(i int) error {
	c, err := client.Dial(r.ctx, r.leader.endpoint, client.WithTLS(r.tls), client.WithTTL(time.Minute), client.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	r.b.Cleanup(func() { _ = c.Close() })
	r.clients = append(r.clients, c)
	_, err = c.Mutex(fmt.Sprint("lock/", i)).LockContext(r.ctx)
	return err
}

func (r *servingRun) addSession(i int) error {
	c, err := r.clients[i].NewSession(r.ctx)
	if err != nil {
		return err
	}
	r.b.Cleanup(func() { _ = c.Close() })
	return c.Ping(r.ctx)
}

// get opens a JSON connection, and reads the header of a response.
func (r *servingRun) get(n *fleetNode, path string) error {
	// With the loopback interface's segment size, the kernel would buffer megabytes for each connection.
	dialer := &net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		return errors.Join(raw.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1460) }), err)
	}}
	conn, err := (&tls.Dialer{NetDialer: dialer, Config: r.tls}).DialContext(r.ctx, "tcp", n.endpoint)
	if err != nil {
		return err
	}
	r.b.Cleanup(func() { _ = conn.Close() })
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", path, n.endpoint); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil) //nolint:bodyclose // closing it would read the whole stream
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	return err
}

// store makes the first calls store enough large values to fill the buffers between the nodes and the watches.
func (r *servingRun) store(i int) error {
	if i >= 16 {
		return nil
	}
	return client.NewMap[int, []byte](r.clients[0], "watched", client.WithCodec(client.Raw())).StoreContext(r.ctx, 1, make([]byte, 60_000))
}
