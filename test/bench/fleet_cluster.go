package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap" //nolint:depguard // etcd's client takes no other logger

	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/bench/fleet"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

const (
	fleetHost   = "127.0.0.1"
	observerTTL = time.Hour // of the benchmark's own session, which must outlast any overload
)

// A fleetCluster is a cluster of coordd or etcd that requires client certificates.
type fleetCluster struct {
	dir       string
	logFile   func(node string) string
	tls       *tls.Config
	nodeFlags []string // for TLS; both programs use the same names
	clientEnv []string
	nodes     []*fleetNode

	// These use the benchmark's own client.
	leader  func(context.Context) (index int, term uint64, err error)
	mutex   func(name string) mutex
	waiting func(ctx context.Context, name string) (int, error)
}

type fleetNode struct {
	*daemons.Process
	endpoint   string // for the fleet
	profiler   profiler
	awaitReady func(context.Context) error
	runs       []*exec.Cmd // one per start
}

// startCluster starts r.cluster, which runs until s is closed.
func (r *fleetRun) startCluster(ctx context.Context, s *system) error {
	dir, err := r.newDir("fleet")
	if err != nil {
		return err
	}
	s.onClose(func() error { return os.RemoveAll(dir) })
	c := &fleetCluster{dir: dir, logFile: func(node string) string { return r.file(cmp.Or(r.fleet.logs, dir), node) + ".log" }}
	if err := c.issueCertificates(); err != nil {
		return err
	}
	if r.library == etcdFleet {
		err = c.startEtcd(ctx, s, r.etcd)
	} else {
		err = c.startCoordd(ctx, s, r.bench, r.library == redisFleet)
	}
	var endpoints []string
	for _, n := range c.nodes {
		endpoints = append(endpoints, n.endpoint)
	}
	r.cluster, c.clientEnv = c, append(c.clientEnv, "COORD_ENDPOINTS="+strings.Join(endpoints, ","))
	return err
}

// issueCertificates sets up mutual TLS for the nodes and the clients.
func (c *fleetCluster) issueCertificates() (err error) {
	pem := func(name string) string { return pemFile(c.dir, name) }
	c.nodeFlags = []string{"--cert-file", pem("node"), "--key-file", pem("node-key"), "--trusted-ca-file", pem("ca"), "--client-cert-auth"}
	c.clientEnv = []string{"COORD_CACERT=" + pem("ca"), "COORD_CERT=" + pem("client"), "COORD_KEY=" + pem("client-key")}
	c.tls, err = writeCertificates(c.dir)
	return err
}

// writeCertificates creates one certificate for the nodes and one for all clients, which thus share a principal.
// It returns the clients' configuration.
func writeCertificates(dir string) (*tls.Config, error) {
	pem := func(name string) string { return pemFile(dir, name) }
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	ca, err := certs.NewAuthority("bench", from, until)
	if err != nil {
		return nil, err
	}
	for name, hosts := range map[string][]string{"node": {fleetHost}, "client": nil} {
		pair, err := ca.Issue(certs.Subject{Name: name, Hosts: hosts, NotBefore: from, NotAfter: until})
		if err = errors.Join(err, pair.Write(pem(name), pem(name+"-key"))); err != nil {
			return nil, err
		}
	}
	if err := ca.Write(pem("ca"), pem("ca-key")); err != nil {
		return nil, err
	}
	return fleet.LoadTLS(pem("ca"), pem("client"), pem("client-key"))
}

func pemFile(dir, name string) string { return filepath.Join(dir, name+".pem") }

func (c *fleetCluster) startCoordd(ctx context.Context, s *system, b *bench, redis bool) error {
	members := filepath.Join(c.dir, "members")
	if err := mkdir(members); err != nil {
		return err
	}
	engineFlags, stopEngine, err := b.startEngine(ctx, members)
	if err != nil {
		return err
	}
	s.onClose(stopEngine)
	d, err := daemons.New(b.coordd, c.dir, nodes, slices.Concat([]string{"--pprof"}, engineFlags, c.nodeFlags)...)
	if err != nil {
		return err
	}
	s.onClose(func() error { return errors.Join(c.kill(), d.Stop()) })
	d.UseTLS(c.tls)
	if redis {
		if err := d.ListenRedis(); err != nil {
			return err
		}
	}
	for _, n := range d.Nodes() {
		c.addNode(&n.Process, cmp.Or(n.Redis, n.Client), n.Admin, n.AwaitReady)
	}
	if err := d.Start(ctx); err != nil {
		return err
	}
	observer, err := client.Dial(ctx, d.Target(), client.WithTLS(c.tls), client.WithTTL(observerTTL), client.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		return err
	}
	s.onClose(func() error { _ = observer.Close(); return nil }) // the cluster may still be overloaded
	c.mutex = func(name string) mutex { return loop.Awaited(observer.Mutex(name)) }
	c.waiting = func(ctx context.Context, name string) (int, error) {
		lock, err := observer.Describe(ctx, client.KindLock, name)
		if err != nil {
			return 0, err
		}
		return lock.Waiting, nil
	}
	c.leader = func(ctx context.Context) (int, uint64, error) {
		leader, err := d.Leader(ctx)
		if err != nil {
			return 0, 0, err
		}
		status, err := leader.AwaitStatus(ctx)
		return slices.Index(d.Nodes(), leader), status.GetTerm(), err
	}
	return nil
}

func (c *fleetCluster) startEtcd(ctx context.Context, s *system, binary string) error {
	// etcd recommends a separate HTTP port. Without one, it serves gRPC through net/http, which is slower.
	admin, err := ports.Reserve(nodes)
	if err != nil {
		return err
	}
	s.onClose(admin.Close)
	e, err := daemons.NewEtcd(binary, c.dir, nodes, slices.Concat(etcdDefaults(), c.nodeFlags, []string{"--enable-pprof", "--log-level", "error"})...)
	if err != nil {
		return err
	}
	s.onClose(e.Stop)
	e.UseTLS(c.tls)
	for i, m := range e.Members() {
		m.Args = append(m.Args, "--listen-client-http-urls", "https://"+admin.Addresses()[i])
		c.addNode(&m.Process, m.Client, admin.Addresses()[i], m.AwaitReady)
	}
	if err := e.Start(ctx); err != nil {
		return err
	}
	observer, err := clientv3.New(clientv3.Config{Endpoints: e.Endpoints(), TLS: c.tls, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	s.onClose(observer.Close)
	session, err := concurrency.NewSession(observer, concurrency.WithTTL(int(observerTTL.Seconds())), concurrency.WithContext(ctx))
	c.mutex = func(name string) mutex { return etcdMutex{concurrency.NewMutex(session, name)} }
	c.waiting = func(ctx context.Context, name string) (int, error) {
		keys, err := observer.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			return 0, err
		}
		return int(keys.Count) - 1, nil // one is the holder's
	}
	c.leader = func(ctx context.Context) (int, uint64, error) {
		leader, err := e.Leader(ctx)
		if err != nil {
			return 0, 0, err
		}
		status, err := observer.Status(ctx, leader.Client)
		if err != nil {
			return 0, 0, err
		}
		return slices.Index(e.Members(), leader), status.RaftTerm, nil
	}
	return err
}

func (c *fleetCluster) addNode(p *daemons.Process, endpoint, admin string, awaitReady func(context.Context) error) {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: c.tls.Clone(), DisableKeepAlives: true}}
	n := &fleetNode{Process: p, endpoint: endpoint, profiler: profiler{web, "https://" + admin}, awaitReady: awaitReady}
	p.LogFile = c.logFile(p.Name)
	p.Launch = func(cmd *exec.Cmd) error {
		err := cmd.Start()
		if err == nil {
			n.runs = append(n.runs, cmd)
		}
		return err
	}
	c.nodes = append(c.nodes, n)
}

// kill kills the nodes that the benchmark has not stopped. It returns an error if one of them has exited by itself.
func (c *fleetCluster) kill() (err error) {
	for _, n := range c.nodes {
		if n.Done() != nil {
			err = errors.Join(err, n.Kill())
		}
	}
	return err
}

// startStopped starts the nodes that the benchmark has stopped.
func (c *fleetCluster) startStopped() (err error) {
	for _, n := range c.nodes {
		if n.Done() == nil {
			err = errors.Join(err, n.Start())
		}
	}
	return err
}

// revive starts the stopped nodes, and waits until all nodes are ready.
func (c *fleetCluster) revive(ctx context.Context) error {
	if err := c.startStopped(); err != nil {
		return err
	}
	if err := inParallel(nodes, func(i int) error { return c.nodes[i].awaitReady(ctx) }); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%w: %w", errFleetFailed, err))
	}
	return nil
}

// shutDown is like Terminate, but accepts that etcd ends its graceful shutdown by raising the signal again.
func (n *fleetNode) shutDown(ctx context.Context) error {
	if err := n.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	code, err := n.AwaitExit(ctx)
	if code > 0 {
		return fmt.Errorf("%w: %s exited with status %d", errFleetFailed, n.Name, code)
	}
	return err
}
