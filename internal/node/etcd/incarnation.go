package etcd

import (
	"crypto/rand"
	"net/http"
	"sync"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/raft/v3"

	"coordd.dev/raftstore"
)

// After sending a snapshot to a member, etcd's leader stops replicating to that member until it gets a response. The
// request has no timeout. If the member loses power before it responds, the request fails only 30 s later, when a TCP
// keepalive detects the dead connection.
//
// The leader therefore abandons the snapshot as soon as it sees that the member has restarted. It does not abandon the
// snapshot after a timeout or when a stream is reopened, because it would then resend large snapshots over slow links.
//
// To make its restarts visible, a member puts a random incarnation ID in the password of its advertised URL, which is
// included in every Raft request that it sends. The URLs in the cluster's configuration are not affected.

// advertisedURL returns the URL that identifies this incarnation of the member. c.Join must be true for a restart.
func (c Config) advertisedURL(self raftstore.Member) string {
	if c.Join { // to bootstrap a cluster, etcd requires the URL from the configuration
		self.ID += ":" + rand.Text()
	}
	return c.peerURL(self)
}

// abandonLostSnapshots wraps etcd's peer handler. When the first request from a restarted member arrives, it
// reports a failed snapshot to Raft before passing the request to next. Raft ignores the report unless it is
// waiting for that member to receive a snapshot.
func abandonLostSnapshots(next http.Handler, isMember func(types.ID) bool, report func(uint64, raft.SnapshotStatus)) http.Handler {
	var urls sync.Map // maps each types.ID to its latest advertised URL
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, err := types.IDFromString(r.Header.Get("X-Server-From")); err == nil && isMember(from) {
			url := r.Header.Get("X-PeerURLs")
			if previous, known := urls.Swap(from, url); known && previous != url {
				report(uint64(from), raft.SnapshotFailure)
			}
		}
		next.ServeHTTP(w, r)
	})
}
