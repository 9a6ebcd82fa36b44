package etcd

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"coordd.dev/raftstore"
)

// To join a cluster, etcd fetches the member list from the first peer that responds, and adopts the id of the
// member that has its own address. It ignores the node ids in the URLs. If that peer has missed the replacement
// of a wiped node, the node would take its old member id, although it has lost that member's log and vote.
//
// A joining member therefore tells its peers which nodes it expects, and a peer with a different list rejects
// the request. The only part of the request that we control is the URL's password, which net/http sends as
// basic authentication. etcd replaces these URLs with the real ones as it catches up. Releases up to 0.3.0
// neither send nor check the list.

// initialURL returns the URL at which this member first contacts m.
func (c Config) initialURL(m raftstore.Member) string {
	if c.Join && m.ID != c.NodeID {
		m.ID += ":" + nodeList(c.Members)
	}
	return c.peerURL(m)
}

// checkJoins wraps etcd's peer handler. It rejects a request for the member list if the joining node expects a
// different list.
func (m *Member) checkJoins(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, expected, _ := r.BasicAuth(); r.URL.Path == "/members" && expected != "" && expected != nodeList(m.Members()) {
			http.Error(w, "this member has a different member list", http.StatusConflict)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// checkAddresses returns an error while a replaced member and its successor are both listed. Their addresses
// differ only in a URL fragment, which etcd ignores, so a joining member would mix up their ids.
func checkAddresses(members []raftstore.Member) error {
	seen := make(map[string]bool)
	for _, m := range members {
		address, _, _ := strings.Cut(m.Address, "#")
		if seen[address] {
			return fmt.Errorf("the member at %s is still being replaced", address)
		}
		seen[address] = true
	}
	return nil
}

func nodeList(members []raftstore.Member) string {
	ids := make([]string, len(members))
	for i, m := range members {
		ids[i] = m.ID
	}
	slices.Sort(ids)
	return strings.Join(ids, ".")
}
