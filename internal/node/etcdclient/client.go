package etcdclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/raftstore/etcdlog/etcderr"
)

// A Client is an etcd client that stays on one healthy member. All calls go to that member, including
// calls on ActiveConnection and maintenance calls that name an endpoint.
type Client struct {
	*clientv3.Client // never connects: its interceptors divert every call to the connection in Client.current

	cfg       Config
	endpoints []*endpoint
	current   atomic.Pointer[conn]
	lastTLS   atomic.Pointer[tls.Config] // the last configuration that was read successfully

	cluster    atomic.Uint64          // etcd's cluster id, from Config.Cluster or else from the first response
	probeValue atomic.Pointer[string] // the value of Config.ProbeKey; nil until a probe finds that key
	foreign    sync.Map               // endpoints that have been logged as belonging to another cluster

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Connect returns a client as soon as it finds a healthy member. It fails if every endpoint returns a
// permanent error, or if ctx is done first. Cancelling ctx later has no effect on the client.
func Connect(ctx context.Context, cfg Config) (*Client, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	c := &Client{cfg: cfg}
	c.cluster.Store(cfg.Cluster)
	for _, name := range cfg.Endpoints {
		c.endpoints = append(c.endpoints, parseEndpoint(name))
	}
	var err error
	c.Client, err = clientv3.New(clientv3.Config{
		Endpoints: cfg.Endpoints, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(c.divertCall), grpc.WithChainStreamInterceptor(c.divertStream)},
	})
	if err != nil {
		return nil, fmt.Errorf("create etcd client: %w", err)
	}
	first, err := c.search(ctx, (*conn).admit)
	if err != nil {
		return nil, errors.Join(explain(err), c.Client.Close())
	}
	c.current.Store(first)
	ctx, c.stop = context.WithCancel(context.Background())
	c.running.Go(func() { c.monitor(ctx) })
	c.running.Go(func() { c.followLeader(ctx) })
	return c, nil
}

// Close cancels all calls and closes the connections.
func (c *Client) Close() error {
	err := c.Client.Close()
	c.stop()
	c.running.Wait()
	c.current.Load().close()
	return err
}

// ClusterID returns the ID of the etcd cluster.
func (c *Client) ClusterID() uint64 { return c.cluster.Load() }

// FormatID formats the ID of an etcd cluster or member as etcdctl does.
func FormatID(id uint64) string { return strconv.FormatUint(id, 16) }

func (c *Client) divertCall(ctx context.Context, method string, request, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return c.current.Load().Invoke(ctx, method, request, reply, opts...)
}

func (c *Client) divertStream(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, _ grpc.Streamer, opts ...grpc.CallOption) (
	grpc.ClientStream, error) {
	return c.current.Load().NewStream(ctx, desc, method, opts...)
}

// IsPermanent reports whether etcd will keep returning err until an operator intervenes.
func IsPermanent(err error) bool {
	// gRPC reports HTTP status 404 as Unimplemented, and a proxy may return that while etcd is down.
	return err != nil && etcderr.Classify(err) == etcderr.Permanent && status.Code(err) != codes.Unimplemented
}

// explain converts a probe's error into a message for the operator.
func explain(err error) error {
	switch err = rpctypes.Error(err); {
	case IsPermanent(err):
		return err
	case errors.Is(err, rpctypes.ErrNoLeader):
		return errors.New("etcd is responding but cannot commit, which happens when a majority of its members are down")
	}
	text := status.Convert(err).Message()
	return errors.New(cmp.Or(string(certs.ParseFault(text)), text))
}
