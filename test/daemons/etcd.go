package daemons

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"coordd.dev/internal/testenv/ports"
)

// An Etcd is a cluster of etcd processes that can store coordd's log. It elects leaders twice as fast as by
// default, and compacts all history that is older than a second or two. It is not safe for concurrent use.
type Etcd struct {
	members []*EtcdMember
	ports   *ports.Block // nil after Stop, or if created by NewEtcdFromConfigs
}

// An EtcdMember is an etcd process, which may or may not be running. Stop it with Kill, which does not damage
// its data. Terminate would report a failure, because etcd handles SIGTERM by exiting with that signal.
type EtcdMember struct {
	Process
	Client string // host:port for clients
	Data   string // data directory

	listenClient string // the client address to use from this machine
	tls          *tls.Config
}

// NewEtcd creates a cluster of up to seven members without starting them. Their data and logs are stored in dir. The
// given etcd flags are added to those that form the cluster. If they include --cert-file, call UseTLS before Start.
func NewEtcd(binary, dir string, n int, flags ...string) (*Etcd, error) {
	block, err := ports.Reserve(2 * n)
	if err != nil {
		return nil, fmt.Errorf("make a cluster of etcd: %w", err)
	}
	addresses := block.Addresses()
	var configs []NodeConfig
	for i := range n {
		configs = append(configs, NodeConfig{Name: fmt.Sprintf("etcd%d", i+1), Peer: addresses[i], Client: addresses[n+i]})
	}
	e := NewEtcdFromConfigs(binary, dir, configs, flags...)
	e.ports = block
	return e, nil
}

// NewEtcdFromConfigs is like NewEtcd, but creates one member per config. It ignores Admin and Flags, which
// apply only to coordd.
func NewEtcdFromConfigs(binary, dir string, configs []NodeConfig, flags ...string) *Etcd {
	scheme := "http://"
	if slices.Contains(flags, "--cert-file") {
		scheme = "https://"
	}
	var peers []string
	for _, c := range configs {
		peers = append(peers, c.Name+"=http://"+cmp.Or(c.AdvertisePeer, c.Peer))
	}
	e := &Etcd{}
	for _, c := range configs {
		m := &EtcdMember{
			Process:      Process{Name: c.Name, Binary: binary, LogFile: filepath.Join(dir, c.Name+".log"), Launch: c.Launch},
			Client:       cmp.Or(c.AdvertiseClient, c.Client),
			Data:         cmp.Or(c.Data, filepath.Join(dir, c.Name)),
			listenClient: c.Client,
		}
		m.Args = append([]string{
			"--name", c.Name, "--data-dir", m.Data, "--initial-cluster", strings.Join(peers, ","),
			"--listen-client-urls", scheme + c.Client, "--advertise-client-urls", scheme + m.Client,
			"--listen-peer-urls", "http://" + c.Peer, "--initial-advertise-peer-urls", "http://" + cmp.Or(c.AdvertisePeer, c.Peer),
			"--heartbeat-interval", "50", "--election-timeout", "500", // milliseconds
			"--auto-compaction-mode", "periodic", "--auto-compaction-retention", "1s",
		}, flags...)
		e.members = append(e.members, m)
	}
	return e
}

// UseTLS sets the TLS configuration that this package uses to connect to the members.
func (e *Etcd) UseTLS(conf *tls.Config) {
	for _, m := range e.members {
		m.tls = conf
	}
}

// Start starts all members and waits until they are ready. If one of them fails, Start stops all of them.
func (e *Etcd) Start(ctx context.Context) error {
	if err := startAll(ctx, e.members); err != nil {
		return errors.Join(err, e.Stop())
	}
	return nil
}

// Members returns the members in creation order.
func (e *Etcd) Members() []*EtcdMember { return e.members }

// Endpoints returns the client address of each member.
func (e *Etcd) Endpoints() []string {
	var addresses []string
	for _, m := range e.members {
		addresses = append(addresses, m.Client)
	}
	return addresses
}

// Leader waits until there is a leader, and returns it.
func (e *Etcd) Leader(ctx context.Context) (leader *EtcdMember, err error) {
	err = poll(ctx, func(ctx context.Context) error {
		for _, m := range e.members {
			if st, err := m.status(ctx); err == nil && st.GetLeader() == st.GetHeader().GetMemberId() {
				leader = m
				return nil
			}
		}
		return errors.New("no member of etcd leads")
	})
	return leader, err
}

// Stop kills all running members. It returns an error if a member has exited unexpectedly. It is idempotent.
func (e *Etcd) Stop() error {
	var errs []error
	for _, m := range e.members {
		if m.lastRun() != nil {
			errs = append(errs, m.Kill())
		}
	}
	if e.ports != nil {
		errs = append(errs, e.ports.Close())
		e.ports = nil
	}
	return errors.Join(errs...)
}

// AwaitReady waits until the member has a leader.
func (m *EtcdMember) AwaitReady(ctx context.Context) error {
	err := poll(ctx, func(ctx context.Context) error {
		st, err := m.status(ctx)
		if err == nil && st.GetLeader() == 0 {
			err = errors.New("the member knows no leader")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("await %s: %w; its log is %s", m.Name, err, m.LogFile)
	}
	return nil
}

// Compact removes all of etcd's history. It writes a key first, so that there is something to compact.
func (m *EtcdMember) Compact(ctx context.Context) error {
	return ask(ctx, m.Name, m.listenClient, m.tls, func(ctx context.Context, conn *grpc.ClientConn) error {
		kv := etcdserverpb.NewKVClient(conn)
		put, err := kv.Put(ctx, &etcdserverpb.PutRequest{Key: []byte("compacted")})
		if err != nil {
			return err
		}
		_, err = kv.Compact(ctx, &etcdserverpb.CompactionRequest{Revision: put.GetHeader().GetRevision()})
		return err
	})
}

// status returns the member's status. It does not use etcd's own client, which would block if the member is down.
func (m *EtcdMember) status(ctx context.Context) (st *etcdserverpb.StatusResponse, err error) {
	err = ask(ctx, m.Name, m.listenClient, m.tls, func(ctx context.Context, conn *grpc.ClientConn) error {
		st, err = etcdserverpb.NewMaintenanceClient(conn).Status(ctx, &etcdserverpb.StatusRequest{})
		return err
	})
	return st, err
}
