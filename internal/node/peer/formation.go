package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/raftstore"
)

const (
	minRoundBackoff = 100 * time.Millisecond // initial backoff between polling rounds; doubles up to maxRoundBackoff
	maxRoundBackoff = 2 * time.Second
	roundTimeout    = 3 * time.Second

	progressLogInterval = 5 * time.Second
)

// A FormConfig specifies how a node without a cluster finds or forms one.
type FormConfig struct {
	Identity *Identity
	Mux      *Mux
	Address  string   // this node's peer address, as listed in Join
	Join     []string // peer addresses of all nodes, from ParseJoin; empty: form a single-node cluster
	Expect   int      // number of nodes in the initial cluster; 0: only join an existing cluster
	Logger   *slog.Logger

	// Progress is called on Form's goroutine with a description of what Form is waiting for. It may be nil.
	Progress func(reason string)
}

// Validate checks the configuration. Its error tells the operator which flags to change.
func (c FormConfig) Validate() error {
	switch {
	case len(c.Join) == 0 && c.Expect > 1:
		return fmt.Errorf("--bootstrap-expect %d without --join: list the peer addresses of all %d nodes "+
			"in --join, and use the same list on each node", c.Expect, c.Expect)
	case len(c.Join) == 0 || c.Expect == 0:
		return nil
	case len(c.Join) != c.Expect:
		return fmt.Errorf("--join lists %d addresses (%s), but --bootstrap-expect is %d: list each node that "+
			"forms the cluster once, including this one", len(c.Join), strings.Join(c.Join, ","), c.Expect)
	case !slices.Contains(c.Join, c.Address):
		return fmt.Errorf("--join (%s) does not contain this node's own peer address %s: "+
			"add it, or set --advertise-peer to this node's address in --join", strings.Join(c.Join, ","), c.Address)
	}
	return nil
}

// Form waits until this node belongs to a cluster. It returns immediately if the data directory already records
// one. Otherwise, the node joins an existing cluster or forms one with the other nodes. If this node decided
// the initial configuration, Form returns the members with which to bootstrap raft. The package documentation
// explains why a node can never be in two initial configurations.
func Form(ctx context.Context, cfg FormConfig) ([]raftstore.Member, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Progress == nil {
		cfg.Progress = func(string) {}
	}
	id := cfg.Identity
	switch phase := id.Phase(); {
	case phase != PhaseFresh && phase != PhaseForming:
		return id.InitialMembers(), nil
	case phase == PhaseForming && (len(cfg.Join) == 0 || cfg.Expect == 0):
		return nil, fmt.Errorf("form cluster: the node in directory %s has begun to form a cluster "+
			"with other nodes: restart it with the same --join and --bootstrap-expect", id.Dir())
	}
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("form cluster: %w", err)
	}
	if len(cfg.Join) == 0 {
		err := id.decide([]raftstore.Member{{ID: id.NodeID(), Address: cfg.Address, Voter: true}})
		return id.InitialMembers(), err
	}
	f := &formation{FormConfig: cfg}
	err := f.run(ctx)
	return id.InitialMembers(), err
}

// A formation holds the state of one call to Form. It is used only by Form's goroutine.
type formation struct {
	FormConfig
	lastLogged time.Time // when progress was last logged
}

// A reply is the result of polling one address in the join list.
type reply struct {
	address string
	info    NodeInfo
	err     error
}

// run polls all nodes in the join list until this node has adopted a cluster id or decided the initial
// configuration. The Mux may also adopt a cluster id at any time, when it receives a request from another node.
func (f *formation) run(ctx context.Context) error {
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval, pause.Multiplier = minRoundBackoff, maxRoundBackoff, 2
	for {
		replies := f.ask(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("form cluster: %w", ctx.Err())
		}
		again, err := f.step(replies)
		if err != nil || f.done() {
			return err
		}
		if again {
			continue
		}
		if err := f.pause(ctx, pause.NextBackOff()); err != nil {
			return err
		}
		if f.done() {
			return nil
		}
	}
}

// done reports whether the node belongs to a cluster and has no formation work left.
func (f *formation) done() bool {
	phase := f.Identity.Phase()
	return phase != PhaseFresh && phase != PhaseForming
}

// pause waits for the next round, or until the Mux has adopted a cluster.
func (f *formation) pause(ctx context.Context, d time.Duration) error {
	var joined <-chan struct{}
	if f.Identity.Phase() == PhaseFresh {
		joined = f.Identity.Joined()
	}
	if !sleep.Until(ctx, joined, d) {
		return fmt.Errorf("form cluster: %w", ctx.Err())
	}
	return nil
}

// ask requests a NodeInfo from all addresses in the join list concurrently. Each request carries this node's
// cluster id, if it has one.
func (f *formation) ask(ctx context.Context) []reply {
	ctx, cancel := f.Mux.withTimeout(ctx, roundTimeout)
	defer cancel()
	var wg sync.WaitGroup
	replies := make([]reply, len(f.Join))
	for i, address := range f.Join {
		replies[i].address = address
		if address == f.Address {
			replies[i].info = NodeInfo{NodeID: f.Identity.NodeID(), ProcessID: f.Mux.cfg.SelfInfo().ProcessID, PeerAddress: f.Address, Join: f.Join}
			replies[i].info.ClusterID, replies[i].info.Phase = f.Identity.clusterAndPhase()
			continue
		}
		wg.Go(func() { replies[i].info, replies[i].err = f.Mux.NodeInfo(ctx, address, "") })
	}
	wg.Wait()
	return replies
}

// step advances the formation based on one round of replies. It returns again = true if this node has created a
// cluster id, because the other nodes need another round to adopt it.
func (f *formation) step(replies []reply) (again bool, err error) {
	if f.Identity.Phase() == PhaseFresh {
		candidates := slices.DeleteFunc(slices.Clone(replies), f.singleCluster)
		if several := formedClusters(candidates); len(several) > 1 {
			f.report(fmt.Sprintf("waiting: --join lists nodes of %d clusters (%s). Keep the data of one cluster. On each node of the other clusters, "+
				"stop coordd, empty its data directory and start it with --join set to the peer addresses of the cluster that you kept. %s",
				len(several), strings.Join(several, ", "), endpoint.DiscardWarning))
			return false, nil
		}
		if found, err := f.adopt(candidates); found || err != nil {
			return false, err
		}
	}
	if problems := f.problems(replies); len(problems) > 0 {
		f.report("waiting for peers: " + strings.Join(problems, "; "))
		return false, nil
	}
	switch {
	case f.Identity.Phase() == PhaseForming:
		return false, f.decide(replies)
	case f.Expect == 0 && slices.Equal(f.Join, []string{f.Address}):
		f.report("this node has no data, and --join lists no other node: restart it with --join and the peer addresses of its cluster, " +
			"or without --join to start a new cluster")
		return false, nil
	case f.Expect == 0:
		f.report("no cluster at " + strings.Join(f.Join, ", ") + " yet; without --bootstrap-expect this node only joins an existing cluster")
		return false, nil
	case f.Join[0] != f.Address:
		f.report("all nodes are reachable; waiting for " + f.Join[0] + ", the first address in --join, to form the cluster")
		return false, nil
	}
	err = f.Identity.createClusterID()
	if errors.Is(err, errAdopted) {
		return false, nil // the Mux adopted another node's cluster id after the phase check above
	}
	return true, err
}

// formed reports whether the responding node belongs to a cluster that has a configuration.
func (r reply) formed() bool {
	return r.err == nil && (r.info.Phase == PhaseDecided || r.info.Phase == PhaseMember)
}

// singleCluster reports whether r comes from a single-node cluster whose --join does not list this node. A node that
// expects to form a cluster must not adopt such a cluster's id. The other node may be reset later, when it is restarted
// with --join, and the adopted cluster would then no longer exist.
func (f *formation) singleCluster(r reply) bool {
	single := len(r.info.Members) <= 1 && len(r.info.InitialMembers) <= 1
	return f.Expect > 0 && r.formed() && single && !slices.Contains(r.info.Join, f.Address)
}

// formedClusters lists the clusters that have a configuration, each with the address of one node.
func formedClusters(replies []reply) []string {
	var ids, list []string
	for _, r := range replies {
		if r.formed() && !slices.Contains(ids, r.info.ClusterID) {
			ids = append(ids, r.info.ClusterID)
			list = append(list, r.info.ClusterID+" at "+r.address)
		}
	}
	return list
}

// adopt adopts the cluster id of the first node in the list that has one. If that cluster already has a
// configuration without this node, the node must wait for the members to add it.
func (f *formation) adopt(replies []reply) (found bool, err error) {
	for _, r := range replies {
		if r.err != nil || r.info.ClusterID == "" {
			continue
		}
		if err := f.Identity.Adopt(r.info.ClusterID); err != nil {
			return false, err
		}
		if i := slices.IndexFunc(replies, f.excludes); i >= 0 {
			f.Logger.Warn("the cluster already exists, so this node is waiting to be added; run: "+
				joinCommand(replies[i].info.Members, f.Address), "cluster", r.info.ClusterID, "found_at", replies[i].address)
		} else {
			f.Logger.Info("adopted the cluster id", "cluster", r.info.ClusterID, "from", r.address)
		}
		return true, nil
	}
	return false, nil
}

// excludes reports whether r shows that this node's cluster has formed without this node. It is not enough that the
// cluster has a configuration, because the cluster might have formed with this node while the replies were arriving.
// The member lists must therefore be checked too.
func (f *formation) excludes(r reply) bool {
	isSelf := func(m raftstore.Member) bool { return m.ID == f.Identity.NodeID() }
	return r.formed() && r.info.ClusterID == f.Identity.ClusterID() &&
		!slices.ContainsFunc(slices.Concat(r.info.Members, r.info.InitialMembers), isSelf)
}

// decide sets the initial configuration of this node's cluster. At this point, all of its nodes have adopted
// the cluster id. No other code creates a configuration (invariant 5).
func (f *formation) decide(replies []reply) error {
	members := make([]raftstore.Member, 0, len(replies))
	for _, r := range replies {
		members = append(members, raftstore.Member{ID: r.info.NodeID, Address: r.address, Voter: true})
	}
	if err := f.Identity.decide(members); err != nil {
		return err
	}
	f.Logger.Info("cluster formed", "cluster", f.Identity.ClusterID(), "nodes", f.Join)
	return nil
}

// problems returns the reasons why the nodes cannot form a cluster yet, each prefixed with a node's address.
func (f *formation) problems(replies []reply) []string {
	var problems []string
	byID := make(map[string]reply, len(replies))
	for _, r := range replies {
		if p := f.problem(r, byID[r.info.NodeID]); p != "" {
			problems = append(problems, r.address+": "+p)
		}
		byID[r.info.NodeID] = r
	}
	return problems
}

// problem returns the reason why r prevents the cluster from forming, or "" if there is none. The twin parameter is an
// earlier reply with the same node id, if there is one.
func (f *formation) problem(r, twin reply) string {
	cluster, phase := f.Identity.clusterAndPhase()
	switch {
	case r.err != nil:
		return describeError(r.err)
	case phase == PhaseFresh && f.singleCluster(r):
		return "has formed its own cluster; restart it with the same --join, or add this node to that cluster by running: coordctl member add " + shell.Operand(f.Address)
	case twin.address != "" && twin.info.ProcessID != r.info.ProcessID:
		return "is running on a copy of the data directory of " + twin.address + "; stop coordd there, empty its data directory and start it again"
	case twin.address != "":
		return "is the same node as " + twin.address + "; list each node once in --join"
	case r.info.PeerAddress != r.address:
		return "has the peer address " + r.info.PeerAddress + "; use the same address in its --advertise-peer and in every --join"
	case f.Expect > 0 && !slices.Equal(r.info.Join, f.Join):
		return "has a different --join (" + strings.Join(r.info.Join, ",") + "); it must be the same on every node"
	case phase == PhaseForming && r.info.ClusterID != cluster:
		return "has not adopted the cluster id yet"
	case phase == PhaseForming && r.address != f.Address && r.info.Phase != PhaseAdopted:
		return "is already in phase " + string(r.info.Phase) + ", so the data directory of this node is an old copy; " +
			"empty the directory and add this node as a new member"
	}
	return ""
}

// describeError formats err for a progress message, omitting details that the message already includes.
func describeError(err error) string {
	text := err.Error()
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		text = "rejected the connection: " + refused.Text
	} else if op, ok := errors.AsType[*net.OpError](err); ok {
		text = "not reachable: " + op.Err.Error()
	}
	if errors.Is(err, ErrWrongCluster) {
		text += "; check --join, and if it is correct, empty the data directory of the node that is in the wrong cluster. " + endpoint.DiscardWarning
	}
	return text
}

// report passes the reason for waiting to Progress, and logs it at most once per progressLogInterval.
func (f *formation) report(reason string) {
	f.Progress(reason)
	if now := time.Now(); now.Sub(f.lastLogged) >= progressLogInterval {
		f.Logger.Info(reason)
		f.lastLogged = now
	}
}
