package etcdclient

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/platform/sleep"
)

var errAbandoned = status.Error(codes.Unavailable, "switched to another connection to etcd")

// A conn is a connection to one member. It authenticates calls and checks which cluster responds.
type conn struct {
	client   *Client
	endpoint *endpoint
	grpc     *grpc.ClientConn
	header   atomic.Pointer[etcdserverpb.ResponseHeader] // from the last successful probe

	closed atomic.Bool // set under endpoint.login.mu, so that no login starts afterwards
	logins sync.WaitGroup
}

// open returns a conn that connects on its first call.
func (c *Client) open(e *endpoint) (*conn, error) {
	creds, err := c.credentials()
	if err != nil {
		return nil, err
	}
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay, reconnect.MaxDelay = minSearchInterval, maxSearchInterval
	g, err := grpc.NewClient("passthrough:///etcd", grpc.WithAuthority(e.authority), grpc.WithTransportCredentials(creds), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: attemptTimeout}),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			if c.cfg.Dial != nil && !e.unix {
				return c.cfg.Dial(ctx, e.address)
			}
			return e.dial(ctx)
		}))
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", e.name, err)
	}
	return &conn{client: c, endpoint: e, grpc: g}, nil
}

// credentials reads the TLS files. If they have become unreadable, it uses the previous CAs.
func (c *Client) credentials() (credentials.TransportCredentials, error) {
	if !c.cfg.usesTLS() {
		return insecure.NewCredentials(), nil
	}
	if conf, err := c.cfg.readTLS(); err == nil {
		c.lastTLS.Store(conf)
	} else if c.lastTLS.Load() == nil {
		return nil, err
	}
	return credentials.NewTLS(c.lastTLS.Load()), nil
}

// close closes the connection. All calls and streams on it then fail with errAbandoned.
func (c *conn) close() {
	c.endpoint.login.mu.Lock()
	c.closed.Store(true)
	c.endpoint.login.mu.Unlock()
	_ = c.grpc.Close() // fails only if it is already closed
	c.logins.Wait()
}

// translate replaces any error with errAbandoned once the connection is closed. clientv3 retries errAbandoned, but
// would not retry the original error.
func (c *conn) translate(err error) error {
	if err != nil && c.closed.Load() {
		return errAbandoned
	}
	return err
}

// Invoke implements [grpc.ClientConnInterface]. If etcd rejects the token, Invoke logs in and retries once.
func (c *conn) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	for retried := false; ; retried = true {
		authorized, login, err := c.authorize(ctx)
		if err != nil {
			return err
		}
		if err = c.grpc.Invoke(authorized, method, request, reply, opts...); err == nil {
			return c.checkCluster(reply)
		}
		if retried || login == nil || !rejectsToken(err.Error()) {
			return c.translate(err)
		}
		c.endpoint.login.forget(login)
	}
}

// NewStream implements [grpc.ClientConnInterface].
func (c *conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	authorized, login, err := c.authorize(ctx)
	if err != nil {
		sleep.For(ctx, retryInterval) // clientv3 retries lease renewals without a backoff
		return nil, err
	}
	ctx, cancel := context.WithCancel(authorized)
	s, err := c.grpc.NewStream(ctx, desc, method, opts...)
	if err != nil {
		cancel()
		return nil, c.translate(err)
	}
	return &stream{s, cancel, c, login}, nil
}

// A stream fails with the code Unavailable if its connection is abandoned, its token is rejected, or
// another etcd cluster responds. clientv3 then opens a new stream.
type stream struct {
	grpc.ClientStream
	cancel context.CancelFunc
	conn   *conn
	login  *loginAttempt
}

// SendMsg implements [grpc.ClientStream].
func (s *stream) SendMsg(m any) error { return s.conn.translate(s.ClientStream.SendMsg(m)) }

// RecvMsg implements [grpc.ClientStream].
func (s *stream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	// When etcd rejects the token of a watch, it cancels only the watch and leaves the stream open.
	watch, _ := m.(*etcdserverpb.WatchResponse)
	switch {
	case s.login != nil && (err != nil && rejectsToken(err.Error()) || rejectsToken(watch.GetCancelReason())):
		s.conn.endpoint.login.forget(s.login)
		err = status.Error(codes.Unavailable, "etcd no longer accepts the auth token")
	case err == nil:
		if err = s.conn.checkCluster(m); err == nil {
			return nil
		}
		sleep.For(s.Context(), retryInterval) // as in NewStream
	}
	s.cancel()
	return s.conn.translate(err)
}

// checkCluster returns an error if a response comes from another etcd cluster.
func (c *conn) checkCluster(response any) error {
	r, ok := response.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	})
	if !ok {
		return nil
	}
	id, own := r.GetHeader().GetClusterId(), &c.client.cluster
	if id == 0 || own.CompareAndSwap(0, id) || id == own.Load() {
		return nil
	}
	return c.rejectForeign(fmt.Sprintf("belongs to etcd cluster %s, but this node's log is in etcd cluster %s", FormatID(id), FormatID(own.Load())))
}

// rejectForeign returns the error for an endpoint of another cluster. It also logs the error once,
// because no caller sees it as long as another endpoint works.
func (c *conn) rejectForeign(reason string) error {
	if _, logged := c.client.foreign.LoadOrStore(c.endpoint, true); !logged {
		c.client.cfg.Logger.Error("ignoring an etcd endpoint that belongs to another etcd cluster: check --etcd-endpoints",
			"endpoint", c.endpoint.name, "reason", reason)
	}
	return status.Errorf(codes.Unavailable, "%s %s: check --etcd-endpoints, and restart coordd if etcd was replaced", c.endpoint.name, reason)
}
