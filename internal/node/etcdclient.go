//go:build !noetcd

package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/input"
)

// An etcdClient is a client of an external etcd cluster. It adds two things to clientv3. All its
// calls share one login, where clientv3 logs in for each stream. And it ignores answers of any
// other etcd cluster, which the endpoints may reach after a change of the network or of DNS.
type etcdClient struct {
	*clientv3.Client
	login  *etcdLogin // nil if no user is configured
	logger *slog.Logger

	cluster       atomic.Uint64 // id of the etcd cluster; 0 until the first answer
	otherClusters sync.Map      // addresses that answered as another cluster; each is logged once
}

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// client returns a client of the etcd cluster with the given id, or of the one that answers first
// if the id is 0. It need not have reached etcd yet.
func (c *EtcdConfig) client(endpoints []string, cluster uint64, logger *slog.Logger, dial dialFunc) (*etcdClient, error) {
	e := &etcdClient{logger: cmp.Or(logger, slog.New(slog.DiscardHandler))}
	e.cluster.Store(cluster)
	cfg := clientv3.Config{
		Endpoints: endpoints, Logger: zap.NewNop(),
		DialTimeout: etcdTimeout, DialKeepAliveTime: etcdTimeout, DialKeepAliveTimeout: etcdTimeout,
		DialOptions: []grpc.DialOption{
			grpc.WithChainUnaryInterceptor(e.interceptCall), grpc.WithChainStreamInterceptor(e.interceptStream), grpc.WithNoProxy(),
		},
	}
	if dial != nil {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(dial))
	}
	if c.CertFile != "" || c.TrustedCAFile != "" {
		var err error
		if cfg.TLS, err = c.tls(); err != nil {
			return nil, err
		}
	}
	if c.Username != "" {
		if _, err := readPassword(c.PasswordFile); err != nil {
			return nil, err
		}
		e.login = newEtcdLogin(c.Username, c.PasswordFile)
	}
	var err error
	if e.Client, err = clientv3.New(cfg); err != nil {
		return nil, fmt.Errorf("create etcd client: %w", err)
	}
	return e, nil
}

// checkFiles reads the files that a client needs.
func (c *EtcdConfig) checkFiles() error {
	var errs [2]error
	if c.CertFile != "" || c.TrustedCAFile != "" {
		_, errs[0] = c.tls()
	}
	if c.PasswordFile != "" {
		_, errs[1] = readPassword(c.PasswordFile)
	}
	return errors.Join(errs[:]...)
}

func (c *EtcdConfig) tls() (*tls.Config, error) {
	conf, err := transport.TLSInfo{CertFile: c.CertFile, KeyFile: c.KeyFile, TrustedCAFile: c.TrustedCAFile}.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("%w: read --etcd-cert-file, --etcd-key-file and --etcd-trusted-ca-file: %w", errInvalidSetting, err)
	}
	return conf, nil
}

// Close also ends a login that is under way.
func (e *etcdClient) Close() error {
	if e.login != nil {
		e.login.close()
	}
	return e.Client.Close()
}

// clusterID returns the id of the etcd cluster, as etcdctl prints it.
func (e *etcdClient) clusterID() string { return formatEtcdID(e.cluster.Load()) }

func formatEtcdID(id uint64) string { return strconv.FormatUint(id, 16) }

// authorize adds the user's token to a call. The login itself must not have one: etcd 3.4 refuses
// it if it does not know the token.
func (e *etcdClient) authorize(ctx context.Context, method string, conn *grpc.ClientConn) (context.Context, *loginAttempt, error) {
	if e.login == nil || method == etcdserverpb.Auth_Authenticate_FullMethodName {
		return ctx, nil, nil
	}
	a, err := e.login.attempt(ctx, conn)
	if err != nil || a.token == "" {
		return ctx, a, err
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, a.token), a, nil
}

// interceptCall is a grpc.UnaryClientInterceptor. If etcd refuses the token, clientv3 repeats the
// call, which then gets a new one. If another etcd cluster answers, interceptCall tries the next
// endpoint. Repeating a call is safe: the engine's requests may arrive twice, and another cluster
// refuses those that depend on a term.
func (e *etcdClient) interceptCall(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	var from peer.Peer
	opts = append(opts, grpc.Peer(&from))
	for tries := len(e.Endpoints()); ; tries-- {
		authorized, login, err := e.authorize(ctx, method, conn)
		if err != nil {
			return err
		}
		err = invoke(authorized, method, request, reply, conn, opts...)
		if login != nil && refusedToken(err) {
			e.login.forget(login)
		}
		if err != nil {
			return err
		}
		if err = e.checkCluster(reply, &from); err == nil || tries <= 1 {
			return err
		}
	}
}

// interceptStream is a grpc.StreamClientInterceptor.
func (e *etcdClient) interceptStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption) (
	grpc.ClientStream, error) {
	ctx, login, err := e.authorize(ctx, method, conn)
	if err != nil {
		return nil, err
	}
	s, err := streamer(ctx, desc, conn, method, opts...)
	if err != nil {
		return nil, err
	}
	return &etcdStream{s, e, login}, nil
}

// An etcdStream returns an error as if its connection had failed when etcd refuses its token, or
// when another etcd cluster answers. clientv3 then opens it again.
type etcdStream struct {
	grpc.ClientStream
	client *etcdClient
	login  *loginAttempt
}

// RecvMsg implements grpc.ClientStream.
func (s *etcdStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	refused := refusedToken(err)
	if w, is := m.(*etcdserverpb.WatchResponse); is && err == nil {
		// If etcd refuses a watch, it cancels only the watch. The stream stays open, with the same
		// token for all its watches.
		refused = w.GetCanceled() && refusedReason(w.GetCancelReason())
	}
	switch {
	case refused && s.login != nil:
		s.client.login.forget(s.login)
		return status.Error(codes.Unavailable, "etcd no longer accepts the auth token")
	case err != nil:
		return err
	}
	from, _ := peer.FromContext(s.Context())
	return s.client.checkCluster(m, from)
}

// refusedReason is refusedToken for the text with which etcd cancels a watch.
func refusedReason(reason string) bool {
	for _, e := range []error{rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty} {
		if strings.Contains(reason, e.Error()) {
			return true
		}
	}
	return false
}

// checkCluster returns an error if an answer comes from another etcd cluster.
func (e *etcdClient) checkCluster(answer any, from *peer.Peer) error {
	a, is := answer.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	})
	if !is || a.GetHeader().GetClusterId() == 0 {
		return nil
	}
	id := a.GetHeader().GetClusterId()
	if e.cluster.CompareAndSwap(0, id) || id == e.cluster.Load() {
		return nil
	}
	at := "an endpoint"
	if from != nil && from.Addr != nil {
		at = from.Addr.String()
	}
	if _, known := e.otherClusters.LoadOrStore(at, id); !known {
		e.logger.Error("ignoring an etcd endpoint that belongs to another etcd cluster: check --etcd-endpoints",
			"endpoint", at, "its_cluster", formatEtcdID(id), "cluster", e.clusterID())
	}
	return status.Errorf(codes.Unavailable, "%s belongs to etcd cluster %s, but this node's log is in etcd "+
		"cluster %s: check --etcd-endpoints, and restart coordd if etcd was replaced", at, formatEtcdID(id), e.clusterID())
}

const (
	// loginTimeout bounds one login. etcd checks passwords slowly on purpose, and has many of them
	// to check after a restart.
	loginTimeout = 10 * time.Second

	// loginRetryInterval is the time between a failed login and the next.
	loginRetryInterval = time.Second
)

// An etcdLogin gets the token with which the user calls etcd. All calls share one token until etcd
// refuses it. clientv3 would log in for each stream, and each renewal of a lease is a stream.
type etcdLogin struct {
	username     string
	passwordFile string // read for each login, because the password may change

	ctx     context.Context //nolint:containedctx // it ends the logins that outlive their callers
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	last *loginAttempt // the current or last login; nil if the next call has to log in
}

// A loginAttempt is one login. Several calls may wait for it.
type loginAttempt struct {
	done  chan struct{} // closed once token or err is set
	token string        // empty if etcd has no authentication
	err   error
}

func newEtcdLogin(username, passwordFile string) *etcdLogin {
	l := &etcdLogin{username: username, passwordFile: passwordFile}
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l
}

// close ends a login that is under way.
func (l *etcdLogin) close() {
	l.stop()
	l.running.Wait()
}

// attempt returns the current login, and begins one over conn if there is none. The login continues
// if ctx ends, because a busy etcd may need longer for it than one call may take.
func (l *etcdLogin) attempt(ctx context.Context, conn *grpc.ClientConn) (*loginAttempt, error) {
	l.mu.Lock()
	a := l.last
	if a == nil {
		a = &loginAttempt{done: make(chan struct{})}
		l.last = a
		l.running.Go(func() { l.run(a, conn) })
	}
	l.mu.Unlock()
	select {
	case <-a.done:
		return a, a.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// run logs in. It keeps a failure for a moment, so that the calls of that time do not all try
// again.
func (l *etcdLogin) run(a *loginAttempt, conn *grpc.ClientConn) {
	a.token, a.err = l.authenticate(conn)
	close(a.done)
	if a.err == nil {
		return
	}
	rest := time.NewTimer(loginRetryInterval)
	defer rest.Stop()
	select {
	case <-rest.C:
	case <-l.ctx.Done():
	}
	l.forget(a)
}

func (l *etcdLogin) authenticate(conn *grpc.ClientConn) (string, error) {
	password, err := readPassword(l.passwordFile)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(l.ctx, loginTimeout)
	defer cancel()
	res, err := etcdserverpb.NewAuthClient(conn).Authenticate(ctx, &etcdserverpb.AuthenticateRequest{Name: l.username, Password: password})
	if errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled) {
		return "", nil
	}
	return res.GetToken(), err
}

// forget makes the next call log in again, unless there is a newer login already.
func (l *etcdLogin) forget(a *loginAttempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == a {
		l.last = nil
	}
}

// refusedToken reports whether etcd refused a token. That happens after etcd has restarted, when
// the token expires, and when users or roles change.
func refusedToken(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) || errors.Is(err, rpctypes.ErrUserEmpty)
}

func readPassword(file string) (string, error) {
	b, err := input.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("%w: read --etcd-password-file: %w", errInvalidSetting, err)
	}
	return strings.TrimRight(string(b), "\r\n"), nil
}
