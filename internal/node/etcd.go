//go:build !noetcd

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/node/etcdclient"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
)

const (
	etcdTimeout       = 3 * time.Second // limits one attempt to reach etcd at startup
	etcdRetryInterval = time.Second

	// externalEtcdTimeout limits each step of joining an external etcd. It allows time for a login, which is slow
	// when etcd has many passwords to check after a restart.
	externalEtcdTimeout = 10 * time.Second

	// endpointGrace is how long to wait for the other endpoints after the first one has responded. An endpoint
	// that is down cannot be checked, and delays startup by at most this long.
	endpointGrace = time.Second
)

var (
	errInvalidSetting = errors.New("invalid setting")
	errNoLogInEtcd    = errors.New("etcd has no log of this cluster")
	errDifferentEtcds = errors.New("--etcd-endpoints point to different etcd clusters")
)

// openEtcd opens the etcd engine. It also returns the engine's storage, which is either a client for an
// external etcd or this node's embedded member. Both may be nil if ctx is cancelled.
func (n *Node) openEtcd(ctx context.Context) (raftstore.Engine, io.Closer, error) {
	if n.cfg.Etcd.embedded() {
		return n.openEmbeddedEtcd(ctx)
	}
	return n.openExternalEtcd(ctx)
}

func (n *Node) openExternalEtcd(ctx context.Context) (raftstore.Engine, io.Closer, error) {
	if err := n.checkEngineDirs(n.identity.RaftDir(), n.identity.EtcdDir()); err != nil {
		return nil, nil, err
	}
	if len(n.join) > 0 {
		n.logger.Info("--join has no effect with --etcd-endpoints, because the nodes find each other in etcd")
	}
	// Disable the detection of old copies of the data directory. The log is stored in the external etcd, so an old copy
	// is not missing any entries.
	lastIndex := uint64(math.MaxUint64)
	n.lastIndex.Store(&lastIndex)
	client, err := n.connectEtcd(ctx)
	if err != nil || client == nil {
		return nil, nil, err
	}
	n.etcdClusterID = etcdclient.FormatID(client.ClusterID())
	engine, err := n.openEtcdLog(etcdlog.Config{Client: client.Client, Compact: n.cfg.Etcd.Compact, MinIndex: n.identity.LogIndex()})
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	return engine, client, nil
}

// connectEtcd retries until it has connected to etcd and this node belongs to the cluster that is stored there.
// It gives up after a permanent error, and returns nil if ctx is cancelled.
func (n *Node) connectEtcd(ctx context.Context) (*etcdclient.Client, error) {
	endpoints := strings.Join(n.cfg.Etcd.Endpoints, ", ")
	for warned := false; ctx.Err() == nil; warned = true {
		client, err := n.tryEtcd(ctx)
		if err == nil {
			n.health.setCluster(nil)
			return client, nil
		}
		if isPermanent(err) {
			return nil, fmt.Errorf("join the cluster in etcd at %s: %w%s", endpoints, err, n.cfg.Etcd.hint(err))
		}
		n.health.setCluster(fmt.Errorf("waiting for etcd at %s: %w", endpoints, err))
		if !warned {
			n.logger.Warn("etcd is not responding; retrying", "endpoints", endpoints, "err", err)
		}
		sleep.For(ctx, etcdRetryInterval)
	}
	return nil, nil
}

// tryEtcd checks that all endpoints belong to the same etcd, and connects to it. It then joins the cluster
// under the configured prefix, or bootstraps that cluster, and returns the client.
func (n *Node) tryEtcd(ctx context.Context) (*etcdclient.Client, error) {
	if err := n.cfg.Etcd.checkFiles(); err != nil {
		return nil, err
	}
	cfg := n.cfg.Etcd.clientConfig(n.ports.DialPeer)
	cfg.Logger = n.logger
	var err error
	if cfg.Cluster, err = n.cfg.Etcd.commonCluster(ctx, cfg.Dial); err != nil {
		return nil, err
	}
	connectCtx, cancel := context.WithTimeout(ctx, externalEtcdTimeout)
	defer cancel()
	client, err := etcdclient.Connect(connectCtx, cfg)
	if err != nil {
		return nil, err
	}
	if err := n.joinEtcdCluster(ctx, client); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

func (n *Node) joinEtcdCluster(ctx context.Context, client *etcdclient.Client) error {
	prefix := n.cfg.Etcd.Prefix
	requestCtx, cancel := context.WithTimeout(ctx, externalEtcdTimeout)
	defer cancel()
	cluster, err := etcdlog.Cluster(requestCtx, client.Client, prefix)
	if err != nil {
		return err
	}
	if err := n.checkEtcdCompaction(requestCtx, client.Client, cluster != ""); err != nil {
		return err
	}
	if n.identity.ClusterID() == "" {
		cluster, err := etcdlog.Found(requestCtx, client.Client, prefix, peer.NewClusterID())
		if err != nil {
			return err
		}
		// Check again, because commonCluster can now distinguish two etcd clusters that have the same id: only
		// one of them has the new log.
		if _, err := n.cfg.Etcd.commonCluster(ctx, n.ports.DialPeer); err != nil {
			return err
		}
		return n.identity.Adopt(cluster)
	}
	if cluster == "" {
		return fmt.Errorf("%w: directory %s belongs to cluster %s, and there are no keys under %s. Check "+
			"--etcd-endpoints and --etcd-prefix. If etcd has lost its data, do not restore etcd: stop all nodes, then %s",
			errNoLogInEtcd, n.cfg.DataDir, n.identity.ClusterID(), prefix, peer.AdviceRestore)
	}
	return n.identity.Adopt(cluster)
}

// checkEtcdCompaction returns an error unless etcd's history will be compacted. In two cases, it only logs a warning:
//
//   - This node is already a member. A member must always be able to restart.
//   - etcd has never compacted, and this node is joining an existing cluster. The first compaction may not be due yet.
func (n *Node) checkEtcdCompaction(ctx context.Context, client *clientv3.Client, logExists bool) error {
	check := etcdlog.CheckCompaction
	if n.cfg.Etcd.Compact {
		check = etcdlog.CheckMayCompact
	}
	member := n.identity.ClusterID() != ""
	switch err := check(ctx, client, n.cfg.Etcd.Prefix); {
	case errors.Is(err, etcdlog.ErrNeverCompacted) && (member || logExists):
		n.logger.Warn("etcd has not compacted its history yet; check that its members run with " +
			"--auto-compaction-mode=periodic --auto-compaction-retention=5m")
	case errors.Is(err, etcdlog.ErrMayNotCompact) && member:
		n.logger.Warn("--etcd-compact has no effect", "err", err)
	default:
		return err
	}
	return nil
}

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

func (c *EtcdConfig) clientConfig(dial dialFunc) etcdclient.Config {
	return etcdclient.Config{
		Endpoints: c.Endpoints, Dial: dial,
		ProbeKey: c.Prefix + "cluster", // where etcdlog stores the cluster ID
		Username: c.Username, PasswordFile: c.PasswordFile,
		CertFile: c.CertFile, KeyFile: c.KeyFile, TrustedCAFile: c.TrustedCAFile,
	}
}

// checkFiles checks that the etcd client's password and TLS files are readable.
func (c *EtcdConfig) checkFiles() error {
	cfg := c.clientConfig(nil)
	if err := cfg.CheckFiles(); err != nil {
		return fmt.Errorf("%w: %w", errInvalidSetting, err)
	}
	return nil
}

// isPermanent reports whether an error will persist until an operator intervenes.
func isPermanent(err error) bool {
	for _, e := range []error{
		peer.ErrWrongCluster, etcdlog.ErrNeverCompacted, etcdlog.ErrMayNotCompact, errNoLogInEtcd, errDifferentEtcds, errInvalidSetting,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return etcdclient.IsPermanent(err)
}

// hint returns advice to append to an etcd error, or "" if there is none.
func (c *EtcdConfig) hint(err error) string {
	switch {
	case errors.Is(err, rpctypes.ErrAuthFailed), errors.Is(err, rpctypes.ErrUserEmpty):
		return ": check --etcd-username and --etcd-password-file"
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return "; to grant the user read and write access to the prefix, run: etcdctl role grant-permission ROLE readwrite --prefix " + c.Prefix
	}
	return ""
}

// An endpointState identifies the etcd cluster behind an endpoint. Two etcd clusters that were started with the
// default flags have the same id, so the state also identifies the coordd log in that cluster.
type endpointState struct {
	cluster uint64
	log     etcdlog.Founding
}

func (s endpointState) String() string {
	if s.log.Cluster == "" {
		return fmt.Sprintf("etcd cluster %s without a coordd log", etcdclient.FormatID(s.cluster))
	}
	return fmt.Sprintf("etcd cluster %s with the log of coordd cluster %s", etcdclient.FormatID(s.cluster), s.log.Cluster)
}

// commonCluster returns the id of the etcd cluster that all endpoints belong to. It returns an error if no
// endpoint responds, or if they belong to different clusters. It retries once before reporting a mismatch,
// because another node may have created the log between two responses.
func (c *EtcdConfig) commonCluster(ctx context.Context, dial dialFunc) (cluster uint64, err error) {
	for range 2 {
		if cluster, err = c.askEndpoints(ctx, dial); !errors.Is(err, errDifferentEtcds) {
			break
		}
	}
	return cluster, err
}

func (c *EtcdConfig) askEndpoints(ctx context.Context, dial dialFunc) (cluster uint64, err error) {
	states, errs := make([]endpointState, len(c.Endpoints)), make([]error, len(c.Endpoints))
	ctx, cancel := context.WithTimeout(ctx, externalEtcdTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for i := range c.Endpoints {
		asking.Go(func() {
			if states[i], errs[i] = c.askEndpoint(ctx, dial, c.Endpoints[i]); errs[i] == nil || isPermanent(errs[i]) {
				time.AfterFunc(endpointGrace, cancel)
			}
		})
	}
	asking.Wait()
	var first *endpointState
	var answers []string
	same := true
	for i, endpoint := range c.Endpoints {
		switch {
		case isPermanent(errs[i]):
			return 0, fmt.Errorf("%s: %w", endpoint, errs[i])
		case errs[i] != nil:
			continue
		case first == nil:
			first = &states[i]
		}
		same = same && states[i] == *first
		answers = append(answers, fmt.Sprintf("%s is %s", endpoint, states[i]))
	}
	switch {
	case first == nil:
		return 0, errs[0]
	case !same:
		return 0, fmt.Errorf("%w: %s. List the members of only one etcd cluster", errDifferentEtcds, strings.Join(answers, "; "))
	}
	return first.cluster, nil
}

func (c *EtcdConfig) askEndpoint(ctx context.Context, dial dialFunc, endpoint string) (s endpointState, err error) {
	cfg := c.clientConfig(dial)
	cfg.Endpoints = []string{endpoint}
	client, err := etcdclient.Connect(ctx, cfg)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	s.log, err = etcdlog.FindFounding(ctx, client.Client, c.Prefix)
	s.cluster = client.ClusterID()
	return s, err
}
