//go:build !noetcd

package node

import (
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/etcdlog"
)

// etcd reveals its election timeout in its shortest lease, which is 1.5 timeouts rounded up to seconds.
func TestElectionTimeoutOfEmbeddedEtcd(t *testing.T) {
	testenv.System(t)
	t.Parallel()
	for timeout, want := range map[time.Duration]int64{minElectionTimeout: 1, time.Second: 2} {
		cfg, ports := localConfig(t, "n1")
		cfg.Engine, cfg.Etcd.Prefix, cfg.ElectionTimeout = EngineEtcd, DefaultEtcdPrefix, timeout
		ports.OpenEtcdLog = func(c etcdlog.Config) (*etcdlog.Engine, error) {
			if lease, err := c.Client.Grant(t.Context(), 1); err != nil || lease.TTL != want {
				t.Errorf("with a timeout of %v, the shortest lease is %v, %v; want %d s", timeout, lease, err, want)
			}
			return etcdlog.Open(c)
		}
		p := startNode(t, cfg, ports)
		p.awaitReady(t)
		p.stop(t)
	}
}
