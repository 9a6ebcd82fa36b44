package peer

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// catchUpTimeout is how long a claimant that has just started may take to learn the current member list.
const catchUpTimeout = 3 * time.Second

// ErrAddressClaimed means that this node has bootstrapped a cluster at the address of another cluster's member.
var ErrAddressClaimed = errors.New("another cluster expects a member at this node's address")

// A Claim is a connection attempt by a node that expects a member of its own cluster at this node's address. With
// TLS, that node has presented a valid node certificate.
type Claim struct {
	Cluster string // the caller's cluster id, or that of its embedded etcd
	Address string // the caller's peer address
	Member  string // the id of the member that the caller expects, or its address if the caller is etcd
}

// Claims returns a channel that buffers one claim. Further claims are dropped, because their senders keep
// retrying. The receiver must ignore claims by this node's own etcd cluster, whose id the Mux does not know.
func (m *Mux) Claims() <-chan Claim { return m.claims }

func (m *Mux) recordClaim(c Claim) {
	if c.Cluster == "" || CheckAddress(c.Address) != nil {
		return
	}
	select {
	case m.claims <- c:
	default:
	}
}

// recordEtcdClaim records a claim by the sender of an etcd request, and returns a reader that replays the request from
// its start. etcd's requests reveal a claim sooner than coordd's own polls: etcd redials a missing member ten times per
// second, whereas the polls are up to ten seconds apart.
func (m *Mux) recordEtcdClaim(r io.Reader) io.Reader {
	const maxHeaderBytes = 4 << 10
	var consumed bytes.Buffer
	if req, err := http.ReadRequest(bufio.NewReader(io.TeeReader(io.LimitReader(r, maxHeaderBytes), &consumed))); err == nil {
		_, address, _ := strings.Cut(req.Header.Get("X-PeerURLs"), "@") // scheme://id@address
		m.recordClaim(Claim{Cluster: req.Header.Get("X-Etcd-Cluster-ID"), Address: address, Member: req.Host})
	}
	return io.MultiReader(&consumed, r)
}

// HasLeader reports whether the claim comes from a working cluster, as opposed to a stale or unreachable node.
func (m *Mux) HasLeader(ctx context.Context, c Claim) bool {
	ctx, cancel := m.withTimeout(ctx, conflictTimeout)
	defer cancel()
	info, err := m.fetchInfo(ctx, handshakeRequest{Purpose: purposeInfo}, c.Address) // any cluster responds to a request without a cluster id
	return err == nil && info.LeaderID != "" && info.NotReady == ""
}

// IsOutdated reports whether the claimant no longer lists the member that it tried to reach. A node that restarts dials
// the members that it last knew, which can include a removed one, so IsOutdated waits for the claimant to catch up.
func (m *Mux) IsOutdated(ctx context.Context, c Claim) bool {
	ctx, cancel := m.withTimeout(ctx, catchUpTimeout)
	defer cancel()
	isExpected := func(member raftstore.Member) bool {
		return member.ID == c.Member || strings.HasPrefix(member.Address, c.Member) // a replaced member's address has a suffix
	}
	for {
		info, err := m.fetchInfo(ctx, handshakeRequest{Purpose: purposeInfo}, c.Address)
		if err == nil && len(info.Members) > 0 && info.ClusterID != m.cfg.Identity.ClusterID() {
			if !slices.ContainsFunc(info.Members, isExpected) {
				return true
			}
			if info.LeaderID != "" && info.NotReady == "" {
				return false
			}
		}
		if !sleep.For(ctx, membershipInterval) {
			return false
		}
	}
}

// ClaimedBy returns the address that was passed to SetClaimedBy, or "".
func (id *Identity) ClaimedBy() string {
	return id.current().ClaimedBy
}

// SetClaimedBy records that this node has yielded to a claim from the given address.
func (id *Identity) SetClaimedBy(address string) error {
	return id.update(func(r *record) bool {
		r.ClaimedBy = address
		return true
	})
}
