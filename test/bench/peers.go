package main

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap" //nolint:depguard // etcd's client takes no other logger

	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
	"coordd.dev/test/postgres"
)

// peerTimeout limits the start of a server of another system.
const peerTimeout = time.Minute

// startConcurrency starts an etcd and opens sessions of clientv3/concurrency.
func startConcurrency(ctx context.Context, b *bench, dir string) (*system, error) {
	e, err := startEtcd(ctx, b, dir)
	if err != nil {
		return nil, err
	}
	s := &system{}
	s.onClose(e.Stop)
	if err := s.openConcurrency(ctx, e.Endpoints()); err != nil {
		return nil, errors.Join(fmt.Errorf("open sessions: %w", err), s.close())
	}
	return s, nil
}

func (s *system) openConcurrency(ctx context.Context, endpoints []string) error {
	var connections []*clientv3.Client
	for range numConnections {
		c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Context: ctx, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		s.onClose(c.Close)
		connections = append(connections, c)
	}
	open := make([]*concurrency.Session, maxSessions)
	err := forEach(sessionOpeners, maxSessions, func(i int) (err error) {
		open[i], err = concurrency.NewSession(connections[i%numConnections])
		return err
	})
	if err != nil {
		return err
	}
	s.onClose(func() error {
		return forEach(sessionOpeners, maxSessions, func(i int) error { return open[i].Close() })
	})
	s.mutex = func(i int, lock string) mutex { return etcdMutex{concurrency.NewMutex(open[i], "bench/"+lock)} }
	return nil
}

type etcdMutex struct{ mutex *concurrency.Mutex }

func (m etcdMutex) Lock(ctx context.Context) (uint64, error) {
	if err := m.mutex.Lock(ctx); err != nil {
		return 0, err
	}
	// This revision rises from holder to holder: it was read after the previous holder had deleted
	// its key.
	return uint64(m.mutex.Header().GetRevision()), nil
}

func (m etcdMutex) Unlock(ctx context.Context) error { return m.mutex.Unlock(ctx) }

// startServers starts processes and waits until each accepts connections at its address.
func (s *system) startServers(ctx context.Context, servers map[string]*daemons.Process, check func(ctx context.Context, address string) error) error {
	for _, p := range servers {
		if err := p.Start(); err != nil {
			return err
		}
		s.onClose(p.Kill)
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	for address, p := range servers {
		for err := check(ctx, address); err != nil; err = check(ctx, address) {
			select {
			case <-p.Done():
				log, _ := os.ReadFile(p.LogFile) // only for the message
				return fmt.Errorf("%s has ended:\n%s", p.Name, log)
			case <-ctx.Done():
				return fmt.Errorf("start %s: %w", p.Name, err)
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return nil
}

// startPostgres starts a server and opens a connection for each session, because a session-level lock
// belongs to a connection.
func startPostgres(ctx context.Context, _ *bench, _ string) (*system, error) {
	block, err := ports.Reserve(1)
	if err != nil {
		return nil, err
	}
	defer block.Close()
	address := block.Addresses()[0] // the production setting would not delay a Unix socket
	host, port, _ := strings.Cut(address, ":")
	server, err := postgres.Start(ctx, fmt.Sprintf("max_connections=%d", maxSessions+10), "listen_addresses="+host, "port="+port)
	if errors.Is(err, postgres.ErrNotInstalled) {
		return nil, &notInstalledError{err.Error()}
	}
	if err != nil {
		return nil, err
	}
	s := &system{}
	s.onClose(server.Stop)
	open := make([]*pgx.Conn, maxSessions)
	s.onClose(func() error {
		return forEach(sessionOpeners, maxSessions, func(i int) error {
			if open[i] == nil {
				return nil
			}
			return open[i].Close(context.WithoutCancel(ctx))
		})
	})
	err = forEach(sessionOpeners, maxSessions, func(i int) (err error) {
		open[i], err = pgx.Connect(ctx, "postgres://postgres@"+address+"/postgres?sslmode=disable")
		return err
	})
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	s.mutex = func(i int, lock string) mutex {
		id := fnv.New64a()
		_, _ = id.Write([]byte(lock)) // never fails
		return postgresMutex{open[i], int64(id.Sum64())}
	}
	return s, nil
}

type postgresMutex struct {
	conn *pgx.Conn
	id   int64
}

func (m postgresMutex) Lock(ctx context.Context) (uint64, error) {
	_, err := m.conn.Exec(ctx, "SELECT pg_advisory_lock($1)", m.id)
	return 0, err
}

func (m postgresMutex) Unlock(ctx context.Context) error {
	_, err := m.conn.Exec(ctx, "SELECT pg_advisory_unlock($1)", m.id)
	return err
}

// zooKeeperArchive has ZooKeeper's classes and names the archives that it needs, as Debian installs it.
const zooKeeperArchive = "/usr/share/java/zookeeper.jar"

// startZooKeeper starts three servers.
func startZooKeeper(ctx context.Context, _ *bench, dir string) (*system, error) {
	java, err := exec.LookPath("java")
	if err == nil {
		_, err = os.Stat(zooKeeperArchive)
	}
	if err != nil {
		return nil, &notInstalledError{"ZooKeeper is not installed: apt-get install zookeeper"}
	}
	block, err := ports.Reserve(3 * nodes)
	if err != nil {
		return nil, err
	}
	s := &system{}
	s.onClose(block.Close)
	addresses := block.Addresses()
	servers, err := zooKeeperServers(java, dir, addresses)
	if err == nil {
		err = s.startServers(ctx, servers, func(ctx context.Context, address string) error {
			c, err := connectZooKeeper(ctx, []string{address})
			if err == nil {
				c.Close()
			}
			return err
		})
	}
	if err == nil {
		err = s.openZooKeeper(ctx, addresses[:nodes])
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// zooKeeperServers configures the servers. The addresses are first those for clients, and then two for
// each server.
func zooKeeperServers(java, dir string, addresses []string) (map[string]*daemons.Process, error) {
	var members strings.Builder
	for i := range nodes {
		_, election, _ := strings.Cut(addresses[2*nodes+i], ":")
		fmt.Fprintf(&members, "server.%d=%s:%s\n", i+1, addresses[nodes+i], election)
	}
	servers := map[string]*daemons.Process{}
	for i, address := range addresses[:nodes] {
		data := filepath.Join(dir, fmt.Sprintf("zookeeper%d", i+1))
		host, port, _ := strings.Cut(address, ":")
		config := fmt.Sprintf("tickTime=500\ninitLimit=20\nsyncLimit=10\nmaxClientCnxns=0\nadmin.enableServer=false\ndataDir=%s\nclientPortAddress=%s\nclientPort=%s\n%s",
			data, host, port, members.String())
		err := errors.Join(mkdir(data),
			os.WriteFile(filepath.Join(data, "myid"), fmt.Appendln(nil, i+1), 0o600),
			os.WriteFile(data+".cfg", []byte(config), 0o600))
		if err != nil {
			return nil, fmt.Errorf("configure ZooKeeper: %w", err)
		}
		servers[address] = &daemons.Process{
			Name: "ZooKeeper", Binary: java, LogFile: data + ".log",
			Args: []string{
				// On two processors, the optimizing compiler still takes nearly half of the servers' time after 25 s of load.
				// The quick one is done after a few seconds, and ZooKeeper is a third faster with it in a run of this length.
				"-XX:TieredStopAtLevel=1",
				"-Xmx512m", "-Dzookeeper.root.logger=WARN,CONSOLE", "-Dzookeeper.log.dir=" + dir,
				"-cp", zooKeeperArchive, "org.apache.zookeeper.server.quorum.QuorumPeerMain", data + ".cfg",
			},
		}
	}
	return servers, nil
}

// connectZooKeeper returns a connection with a session.
func connectZooKeeper(ctx context.Context, servers []string) (*zk.Conn, error) {
	c, events, err := zk.Connect(servers, sessionTTL, zk.WithLogInfo(false), zk.WithLogger(discardLogger{}))
	if err != nil {
		return nil, err
	}
	limit := time.NewTimer(5 * time.Second)
	defer limit.Stop()
	for {
		select {
		case e := <-events:
			if e.State == zk.StateHasSession {
				return c, nil
			}
		case <-limit.C:
			c.Close()
			return nil, errors.New("no session within 5 s")
		case <-ctx.Done():
			c.Close()
			return nil, context.Cause(ctx)
		}
	}
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

func (s *system) openZooKeeper(ctx context.Context, servers []string) error {
	open := make([]*zk.Conn, maxSessions)
	s.onClose(func() error {
		return forEach(sessionOpeners, maxSessions, func(i int) error {
			if open[i] != nil {
				open[i].Close()
			}
			return nil
		})
	})
	s.mutex = func(i int, lock string) mutex {
		return zooKeeperMutex{zk.NewLock(open[i], "/bench-"+strings.ReplaceAll(lock, "/", "-"), zk.WorldACL(zk.PermAll))}
	}
	return forEach(sessionOpeners, maxSessions, func(i int) (err error) {
		open[i], err = connectZooKeeper(ctx, servers)
		return err
	})
}

type zooKeeperMutex struct{ lock *zk.Lock }

func (m zooKeeperMutex) Lock(context.Context) (uint64, error) { return 0, m.lock.Lock() }

func (m zooKeeperMutex) Unlock(context.Context) error { return m.lock.Unlock() }
