package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap" //nolint:depguard // etcd's client takes no other logger
	"google.golang.org/grpc"

	"coordd.dev/test/bench/fleet"
)

// An etcdMember is a member of a fleet that uses clientv3/concurrency with its default settings.
type etcdMember struct {
	config  fleet.Config
	client  *clientv3.Client
	session atomic.Pointer[concurrency.Session]
}

func newEtcdMember(config fleet.Config) fleet.Client { return &etcdMember{config: config} }

func (m *etcdMember) Hold(ctx context.Context, name string, held func()) (err error) {
	if m.client == nil {
		m.client, err = clientv3.New(clientv3.Config{
			Endpoints: m.config.Endpoints, TLS: m.config.TLS, Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(m.config.Dial)},
		})
		if err != nil {
			return err
		}
	}
	session, err := concurrency.NewSession(m.client, concurrency.WithTTL(int(m.config.TTL.Seconds())))
	if err != nil {
		return err
	}
	defer session.Orphan()
	m.session.Store(session)
	if err := concurrency.NewMutex(session, name).Lock(ctx); err != nil {
		return err
	}
	held()
	<-session.Done()
	return concurrency.ErrSessionExpired
}

func (m *etcdMember) Wait(ctx context.Context, name string) (uint64, error) {
	lock := etcdMutex{concurrency.NewMutex(m.session.Load(), name)}
	token, err := lock.Lock(ctx)
	if err != nil {
		return 0, err
	}
	return token, lock.Unlock(ctx)
}

func (*etcdMember) Deadline() time.Time { return time.Time{} }

// A redisMember is a member of a fleet that uses redsync and go-redis on coordd's Redis port. As docs/redis.md advises,
// it extends its lock early, retries on errors, and has timeouts that allow for a failover.
type redisMember struct {
	config   fleet.Config
	locks    *redsync.Redsync
	node     atomic.Int64 // the number of the last endpoint that it dialed
	deadline atomic.Pointer[time.Time]
}

func newRedisMember(config fleet.Config) fleet.Client {
	m := &redisMember{config: config}
	m.node.Store(rand.Int64N(nodes))
	m.deadline.Store(new(time.Time))
	m.locks = redsync.New(goredis.NewPool(redis.NewClient(&redis.Options{Addr: config.Endpoints[0], Dialer: m.dial, ContextTimeoutEnabled: true})))
	return m
}

// dial behaves like a client of a round-robin DNS name: it uses the next node that accepts a connection.
func (m *redisMember) dial(ctx context.Context, _, _ string) (conn net.Conn, err error) {
	for range nodes {
		if conn, err = m.config.Dial(ctx, m.config.Endpoints[m.node.Add(1)%nodes]); err == nil {
			conf := m.config.TLS.Clone()
			conf.ServerName = fleetHost
			return tls.Client(conn, conf), nil
		}
	}
	return nil, err
}

func (m *redisMember) Hold(ctx context.Context, name string, held func()) error {
	lock := m.locks.NewMutex(name, redsync.WithExpiry(m.config.TTL), redsync.WithTimeoutFactor(0.3))
	if err := lock.TryLockContext(ctx); err != nil {
		return err
	}
	m.deadline.Store(new(lock.Until()))
	held()
	for sleepUnlessDone(ctx, time.Until(lock.Until())-m.config.TTL*2/3) {
		if err := extendInTime(ctx, lock); err != nil {
			return err
		}
		m.deadline.Store(new(lock.Until()))
	}
	return ctx.Err()
}

// extendInTime retries until the lock is extended or expires.
func extendInTime(ctx context.Context, lock *redsync.Mutex) error {
	ctx, cancel := context.WithDeadline(ctx, lock.Until())
	defer cancel()
	for {
		extended, err := lock.ExtendContext(ctx)
		if extended {
			return nil
		}
		if !sleepUnlessDone(ctx, withJitter(200*time.Millisecond)) {
			return fmt.Errorf("extend lock: %w", errors.Join(ctx.Err(), err))
		}
	}
}

func (*redisMember) Wait(context.Context, string) (uint64, error) { return 0, errors.ErrUnsupported }

func (m *redisMember) Deadline() time.Time { return *m.deadline.Load() }
