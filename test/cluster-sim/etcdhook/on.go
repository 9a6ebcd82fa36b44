//go:build etcdhook

package etcdhook

import (
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/etcdserver"
)

// Install sets the hooks; see off.go.
func Install(h Hooks) bool {
	transport.DialHook, fileutil.SyncHook = h.Dial, h.Sync
	etcdserver.ConfigureHook, etcdserver.ReconfiguredHook = h.Configure, h.Reconfigured
	return true
}
