package etcdhook

import (
	"context"
	"net"

	"go.etcd.io/etcd/server/v3/config"
	"go.etcd.io/etcd/server/v3/etcdserver"
)

// Hooks are called on a goroutine of the member that they concern. All of them are required.
type Hooks struct {
	// Configure may change the settings of a member that is about to start.
	Configure func(*config.ServerConfig)

	// Dial connects to another member.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// Sync replaces each sync of the write-ahead log.
	Sync func()

	// Reconfigured is called after a member has applied a membership change or a snapshot at the given Raft index.
	Reconfigured func(s *etcdserver.EtcdServer, index uint64)
}
