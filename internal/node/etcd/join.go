package etcd

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"coordd.dev/raftstore"
)

// To join a cluster, etcd fetches the member list from the first peer that responds. It finds its own address in that
// list and adopts the corresponding member id, ignoring the node ids in the URLs. This is unsafe when a wiped node
// rejoins. If the peer does not know yet that the node's old member was replaced, the node would adopt its old member
// id, although it has lost that member's log and vote.
//
// A joining member therefore tells its peers which nodes it expects, and a peer with a different list rejects
// the request. The list is sent as the password in each peer's URL, because that is the only part of the request that
// we control. Package net/http sends the password as basic authentication. etcd replaces these URLs with the real ones
// as it catches up.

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
