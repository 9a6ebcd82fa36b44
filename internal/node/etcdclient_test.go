//go:build !noetcd

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"coordd.dev/internal/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// A fakeEtcd behaves like etcd 3.4: after a restart it knows no earlier token, and it refuses even
// a login whose call carries one.
type fakeEtcd struct {
	etcdserverpb.UnimplementedAuthServer
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedLeaseServer
	etcdserverpb.UnimplementedWatchServer
	cluster uint64
	address string

	mu     sync.Mutex
	logins int
	start  int // tokens of earlier logins are not valid
}

func newFakeEtcd(t *testing.T, cluster uint64) *fakeEtcd {
	t.Helper()
	testenv.System(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	e := &fakeEtcd{cluster: cluster, address: listener.Addr().String()}
	s := grpc.NewServer()
	etcdserverpb.RegisterAuthServer(s, e)
	etcdserverpb.RegisterKVServer(s, e)
	etcdserverpb.RegisterLeaseServer(s, e)
	etcdserverpb.RegisterWatchServer(s, e)
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(listener) }) // until Stop
	t.Cleanup(func() {
		s.Stop()
		serving.Wait()
	})
	return e
}

// restart makes the server forget its tokens.
func (e *fakeEtcd) restart() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.start = e.logins
}

func (e *fakeEtcd) loginCount() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.logins
}

func (e *fakeEtcd) header() *etcdserverpb.ResponseHeader {
	return &etcdserverpb.ResponseHeader{ClusterId: e.cluster, Revision: 1}
}

// checkToken returns an error if the token of a call is missing or not valid.
func (e *fakeEtcd) checkToken(ctx context.Context) error {
	md, _ := metadata.FromIncomingContext(ctx)
	var login int
	if _, err := fmt.Sscanf(strings.Join(md.Get(rpctypes.TokenFieldNameGRPC), " "), "token%d", &login); err != nil {
		return rpctypes.ErrGRPCUserEmpty
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if login <= e.start {
		return rpctypes.ErrGRPCInvalidAuthToken
	}
	return nil
}

func (e *fakeEtcd) Authenticate(ctx context.Context, r *etcdserverpb.AuthenticateRequest) (*etcdserverpb.AuthenticateResponse, error) {
	if err := e.checkToken(ctx); errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
		return nil, err
	}
	if r.GetPassword() != "secret" {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.logins++
	return &etcdserverpb.AuthenticateResponse{Header: e.header(), Token: fmt.Sprintf("token%d", e.logins)}, nil
}

func (e *fakeEtcd) Range(ctx context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	if err := e.checkToken(ctx); err != nil {
		return nil, err
	}
	return &etcdserverpb.RangeResponse{Header: e.header(), Kvs: []*mvccpb.KeyValue{{Key: r.GetKey(), Value: []byte(formatEtcdID(e.cluster))}}}, nil
}

func (e *fakeEtcd) LeaseKeepAlive(s etcdserverpb.Lease_LeaseKeepAliveServer) error {
	r, err := s.Recv()
	if err != nil {
		return err
	}
	if err := e.checkToken(s.Context()); err != nil {
		return err
	}
	return s.Send(&etcdserverpb.LeaseKeepAliveResponse{Header: e.header(), ID: r.GetID(), TTL: 2})
}

// Watch refuses a watch like etcd: it leaves the stream open.
func (e *fakeEtcd) Watch(s etcdserverpb.Watch_WatchServer) error {
	for {
		if _, err := s.Recv(); err != nil {
			return err
		}
		res := &etcdserverpb.WatchResponse{Header: e.header(), Created: true}
		if err := e.checkToken(s.Context()); err != nil {
			res.Canceled, res.CancelReason, res.WatchId = true, err.Error(), -1
		}
		if err := s.Send(res); err != nil {
			return err
		}
	}
}

func passwordFile(t *testing.T, password string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte(password+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func newEtcdClient(t *testing.T, c EtcdConfig, cluster uint64) *etcdClient {
	t.Helper()
	client, err := c.client(c.Endpoints, cluster, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() }) // returns only that its context was canceled
	return client
}

// All renewals of a lease share one login. When etcd has forgotten the token, all calls continue
// with a new one.
func TestEtcdLogin(t *testing.T) {
	server := newFakeEtcd(t, 7)
	client := newEtcdClient(t, EtcdConfig{Endpoints: []string{server.address}, Username: "coordd", PasswordFile: passwordFile(t, "secret")}, 0)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for run := 1; run <= 3; run++ {
		watching, stop := context.WithCancel(ctx)
		if res := <-client.Watch(watching, "key", clientv3.WithCreatedNotify()); res.Err() != nil || !res.Created {
			t.Errorf("watch: %+v, %v", res, res.Err())
		}
		for range 10 {
			if _, err := client.KeepAliveOnce(ctx, 1); err != nil {
				t.Fatalf("renew a lease: %v", err)
			}
		}
		if _, err := client.Get(ctx, "key"); err != nil {
			t.Fatalf("read: %v", err)
		}
		stop()
		if n := server.loginCount(); n != run {
			t.Errorf("%d logins after etcd has run %d times", n, run)
		}
		server.restart()
	}
}

// A wrong password is a permanent error.
func TestEtcdWrongPassword(t *testing.T) {
	server := newFakeEtcd(t, 7)
	c := EtcdConfig{Endpoints: []string{server.address}, Username: "coordd", PasswordFile: passwordFile(t, "wrong")}
	if _, err := c.commonCluster(t.Context(), nil); !errors.Is(err, rpctypes.ErrAuthFailed) || !isPermanent(err) {
		t.Errorf("with a wrong password: %v", err)
	}
}

// A running node accepts only answers of its own etcd cluster.
func TestOtherEtcdClusterIsIgnored(t *testing.T) {
	own, stray := newFakeEtcd(t, 7), newFakeEtcd(t, 8)
	password := passwordFile(t, "secret")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	both := newEtcdClient(t, EtcdConfig{Endpoints: []string{stray.address, own.address}, Username: "coordd", PasswordFile: password}, 7)
	for range 10 {
		res, err := both.Get(ctx, "key")
		if err != nil {
			t.Fatal(err)
		}
		if got := string(res.Kvs[0].Value); got != "7" {
			t.Fatalf("a client of etcd cluster 7 accepted the answer of cluster %s", got)
		}
		if r, err := both.KeepAliveOnce(ctx, 1); err != nil || r.ResponseHeader.GetClusterId() != 7 {
			t.Fatalf("renewed with %v, %v", r, err)
		}
	}
	gone := newEtcdClient(t, EtcdConfig{Endpoints: []string{stray.address}, Username: "coordd", PasswordFile: password}, 7)
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := gone.Txn(short).Commit(); err == nil {
		t.Error("a transaction in another etcd cluster succeeded")
	}
}

// Endpoints of two etcds are refused, and the error names them. That works although both have the
// same id, because they were started with the same flags.
func TestEndpointsOfTwoEtcdClusters(t *testing.T) {
	testenv.System(t)
	a, b := etcdtest.Start(t), etcdtest.Start(t)
	c := EtcdConfig{Endpoints: []string{a.Endpoint(), b.Endpoint()}, Prefix: DefaultEtcdPrefix}
	if _, err := c.commonCluster(t.Context(), nil); err != nil {
		t.Errorf("without a log: %v", err)
	}
	if _, err := etcdlog.Found(t.Context(), a.Client(etcdtest.NewLink()), DefaultEtcdPrefix, "c1"); err != nil {
		t.Fatal(err)
	}
	_, err := c.commonCluster(t.Context(), nil)
	if !errors.Is(err, errDifferentEtcds) || !isPermanent(err) {
		t.Fatalf("with a log in one of them: %v", err)
	}
	for _, want := range []string{a.Endpoint(), b.Endpoint(), "without a coordd log", "cluster c1"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error %v does not contain %q", err, want)
		}
	}
	c.Endpoints = []string{a.Endpoint(), "127.0.0.1:1"}
	if id, err := c.commonCluster(t.Context(), nil); err != nil || id == 0 {
		t.Errorf("with an endpoint that is down: %x, %v", id, err)
	}
}

// A node that cannot reach etcd waits, and the log says why.
func TestUnreachableEtcdIsExplained(t *testing.T) {
	testenv.System(t)
	t.Parallel() // it mostly waits
	secure := httptest.NewUnstartedServer(nil)
	secure.EnableHTTP2 = true
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	for _, c := range []struct {
		endpoint string
		why      certs.Fault
	}{
		{secure.URL, certs.FaultUntrustedCA},
		{secure.Listener.Addr().String(), certs.FaultConnectionClosed}, // plain text, because the endpoint has no scheme and no file is set
	} {
		cfg, ports := localConfig(t, "n1")
		cfg.Engine, cfg.Etcd = EngineEtcd, EtcdConfig{Endpoints: []string{c.endpoint}, Prefix: DefaultEtcdPrefix}
		p := startNode(t, cfg, ports)
		p.log.await(t, string(c.why))
		p.stop(t)
	}
}
