//go:build !noetcd

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// An etcd whose first compaction is not due yet does not keep nodes out of an existing cluster.
func TestUncompactedEtcd(t *testing.T) {
	testenv.System(t)
	server := etcdtest.Start(t)
	etcd := server.Client(etcdtest.NewLink())
	start := func(dataDir string) string {
		cfg, ports := localConfig(t, "n1")
		cfg.Engine, cfg.Etcd = EngineEtcd, EtcdConfig{Endpoints: []string{server.Endpoint()}, Prefix: DefaultEtcdPrefix}
		cfg.DataDir = cmp.Or(dataDir, cfg.DataDir)
		p := startNode(t, cfg, ports)
		p.log.Await(t, "has not compacted its history yet")
		p.awaitReady(t)
		p.stop(t)
		return cfg.DataDir
	}
	var writers errgroup.Group
	writers.SetLimit(100)
	for range 10_000 {
		writers.Go(func() error { _, err := etcd.Put(t.Context(), "other", ""); return err })
	}
	_, err := etcdlog.Found(t.Context(), etcd, DefaultEtcdPrefix, peer.NewClusterID())
	if err := errors.Join(err, writers.Wait()); err != nil {
		t.Fatal(err)
	}
	dataDir := start("") // a new node joins
	start(dataDir)       // a member restarts
}

type deniedStatus struct{ clientv3.Maintenance }

func (deniedStatus) Status(context.Context, string) (*clientv3.StatusResponse, error) {
	return nil, rpctypes.ErrPermissionDenied
}

// The log and the usage report, which coordctl status and the console show, warn if etcd hides its size.
func TestEtcdHidesItsSize(t *testing.T) {
	testenv.System(t)
	cfg, ports := localConfig(t, "n1")
	cfg.Engine, cfg.Etcd = EngineEtcd, EtcdConfig{Endpoints: []string{etcdtest.Start(t).Endpoint()}, Prefix: DefaultEtcdPrefix}
	ports.OpenEtcdLog = func(cfg etcdlog.Config) (*etcdlog.Engine, error) {
		c := clientv3.NewCtxClient(t.Context())
		c.KV, c.Watcher, c.Lease, c.Cluster, c.Maintenance = cfg.Client.KV, cfg.Client.Watcher, cfg.Client.Lease, cfg.Client.Cluster, deniedStatus{}
		cfg.Client = c
		return etcdlog.Open(cfg)
	}
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	p.log.Await(t, "give coordd's etcd user the root role")
	usage := coordv1.NewUsageServiceClient(p.dial(t))
	testenv.Eventually(t, func() error {
		r, err := usage.GetUsage(t.Context(), &coordv1.GetUsageRequest{Stale: true})
		if w := r.GetWarnings(); len(w) != 1 || !strings.Contains(w[0], "etcd does not report its size") {
			return errors.Join(fmt.Errorf("the warnings are %q", w), err)
		}
		return nil
	})
	p.stop(t)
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
	c.Endpoints = []string{a.Endpoint(), a.Endpoint() + ".missing"}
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
		p.log.Await(t, string(c.why))
		p.stop(t)
	}
}
