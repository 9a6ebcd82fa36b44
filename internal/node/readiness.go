package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/raftstore"
)

// A health tracks whether the node is ready, and if not, why. The node's components update it, and the admin
// port and the readiness log read it.
type health struct {
	// certificate is the client port's certificate, or nil without TLS. The peer certificate is not checked, because a
	// node keeps working over its existing peer connections after that certificate expires.
	certificate *certs.Source

	mu       sync.Mutex
	cluster  error        // why the node has no cluster yet
	engine   error        // why the engine is not running
	server   func() error // returns why the server is not ready; nil until there is a server
	stopping bool
}

// The reasons that a health value reports until the node's components update it.
var (
	errStarting   = errors.New("starting")
	errNotStarted = errors.New("not started")
)

func newHealth() *health {
	return &health{cluster: errStarting, engine: errNotStarted}
}

// started reports whether the node has finished its own part of the startup. This is the case if the engine is
// running, if the engine is waiting for something outside this node, or if the node is waiting to join a cluster.
func (h *health) started() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.cluster != nil && !errors.Is(h.cluster, errStarting) || !errors.Is(h.engine, errNotStarted)
}

func (h *health) setCluster(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cluster = err
}

func (h *health) setEngine(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.engine = err
}

func (h *health) setServer(ready func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.server = ready
}

func (h *health) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopping = true
}

// A check is one condition for readiness. Its err field is nil if the condition is met.
type check struct {
	name string
	err  error
}

// checks returns all conditions for readiness. Except for the certificate check, each depends on those before it.
func (h *health) checks() []check {
	h.mu.Lock()
	server, checks := h.server, []check{{"cluster", h.cluster}, {"engine", h.engine}}
	if h.stopping {
		checks = append(checks, check{"running", errors.New("shutting down")})
	}
	h.mu.Unlock()
	if server == nil {
		return append(checks, check{"server", errors.New("not started")})
	}
	checks = append(checks, check{"server", server()})
	if h.certificate != nil {
		checks = append(checks, check{"certificate", checkExpired(telemetry.ClientPort, h.certificate.Validity())})
	}
	return checks
}

// ready returns nil if the node is ready, and otherwise the error of the first check that fails.
func (h *health) ready() error {
	for _, c := range h.checks() {
		if c.err != nil {
			return fmt.Errorf("%s: %w", c.name, c.err)
		}
	}
	return nil
}

// serving returns nil if the node has a server and is not shutting down. The server need not be ready. In all other
// cases, it returns the reason why the node is not serving.
func (h *health) serving() error {
	h.mu.Lock()
	serving := h.server != nil && !h.stopping
	h.mu.Unlock()
	if serving {
		return nil
	}
	return h.ready()
}

const (
	readyInterval   = 10 * time.Second // interval between checks while the node is ready
	unreadyInterval = 250 * time.Millisecond

	repeatAfter = 30 * time.Second // how often an unchanged state is logged again
	settleTime  = time.Second      // states that last less than this, such as an election, are not logged
)

const stateReady = "ready"

// watchReadiness logs the node's readiness, closes n.ready when the node first becomes ready, and persists membership
// changes. It checks after every leader change. It also polls, because there are no notifications for other changes.
func (n *Node) watchReadiness(ctx context.Context, log *raftstore.Log) error {
	first := sync.OnceFunc(func() { close(n.ready) })
	firstIndex := sync.OnceValue(func() uint64 { return n.replica.State().Index })
	status := statusLog{when: time.Now()}
	for {
		_, leaderChanged := log.Leadership()
		if err := n.storeMembership(log.Engine()); err != nil {
			return err
		}
		state, interval := stateReady, readyInterval
		if err := n.health.ready(); err != nil {
			state, interval = err.Error(), unreadyInterval
		} else {
			first()
			n.tokenFloor.warm.Store(firstIndex() < n.replica.State().Index)
		}
		if status.shouldLog(state, time.Now()) {
			n.logReadiness(ctx, status.level, state, log.Engine())
		}
		if !sleep.Until(ctx, leaderChanged, interval) {
			return nil
		}
	}
}

// storeMembership records in the data directory that this node is a member, along with the member list. It does
// nothing while there is no leader, because other nodes may still need to ask this one for the initial configuration.
func (n *Node) storeMembership(engine raftstore.Engine) error {
	if state, _ := engine.State(); state.LeaderID == "" || !isMember(engine, n.identity) {
		return nil
	}
	// The members are stored first. Otherwise a crash between the two writes would leave a member that knows no others.
	if err := n.identity.SetMembers(engine.Members()); isDiskFull(err) && n.identity.Phase() == peer.PhaseMember {
		n.engineLogger.Warn("cannot store the list of members; retrying", "err", err) // the engine has the current list
	} else if err != nil {
		return err
	}
	// With raft, confirm the membership only once this node is a voter, which implies that the entry that added it is
	// committed. Until then, a new leader can discard that entry, and this node must be able to join again. etcd needs
	// no such check, because it reports only committed members.
	if n.cfg.Engine == EngineRaft && !isVoter(engine, n.identity) {
		return nil
	}
	return n.identity.ConfirmMember()
}

// checkMembership returns an error until the quorum can rely on this node. The node must be a voter, and must have
// stored its membership, because until then it exits if its disk is full.
func (n *Node) checkMembership(engine raftstore.Engine) error {
	if !isVoter(engine, n.identity) || n.identity.Phase() != peer.PhaseMember {
		return errors.New("still joining the cluster")
	}
	return nil
}

func isMember(engine raftstore.Engine, identity *peer.Identity) bool {
	return slices.ContainsFunc(engine.Members(), func(m raftstore.Member) bool { return m.ID == identity.NodeID() })
}

func isVoter(engine raftstore.Engine, identity *peer.Identity) bool {
	return slices.ContainsFunc(engine.Members(), func(m raftstore.Member) bool { return m.ID == identity.NodeID() && m.Voter })
}

// wasRemoved reports whether the leader has said that this node is not a member. It always returns false with an
// external etcd, because a removed node then rejoins when it starts.
func (n *Node) wasRemoved() bool {
	if n.cfg.usesExternalEtcd() || !n.mux.Removed() {
		return false
	}
	state, _ := (*n.engine.Load()).State()
	return state.LeaderID == "" // a removed non-voter can be added again, and then has a leader
}

// A statusLog decides when to log the state of the node.
type statusLog struct {
	last  string // the most recently logged state
	when  time.Time
	level slog.Level // level for that state: INFO when it is new, WARN after it has lasted for repeatAfter
}

// shouldLog reports whether to log the state now, and if so, records it as logged. States that differ only in
// their digits, such as the steps of a countdown, are considered equal.
func (l *statusLog) shouldLog(state string, now time.Time) bool {
	since := now.Sub(l.when)
	same := withoutDigits(state) == withoutDigits(l.last)
	switch {
	case same && (state == stateReady || since < repeatAfter):
		return false
	case !same && state != stateReady && since < settleTime:
		return false
	}
	l.last, l.when, l.level = state, now, slog.LevelInfo
	if same {
		l.level = slog.LevelWarn
	}
	return true
}

func withoutDigits(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, s)
}

// logReadiness logs the state, and what an operator can do about it.
func (n *Node) logReadiness(ctx context.Context, level slog.Level, state string, engine raftstore.Engine) {
	switch {
	case state == stateReady:
		n.logger.Info("ready", "node", n.identity.NodeID(), "cluster", n.identity.ClusterID())
	case len(engine.Members()) == 0 && n.identity.Phase() == peer.PhaseMember && !n.wasRemoved():
		n.logger.Log(ctx, level, "not ready", "why", "the members of the cluster are not known yet")
	case !isMember(engine, n.identity) && !n.cfg.usesExternalEtcd(), n.wasRemoved():
		n.logger.Log(ctx, level, "not ready: "+n.membershipHint(func() string { return n.mux.JoinCommand(ctx) }), "cluster", n.identity.ClusterID())
	default:
		n.logger.Log(ctx, level, "not ready", "why", state)
	}
}

const removedHint = "this node was removed from its cluster: stop it. To use this machine again, empty the data directory, start the node with --join, and add it as a new member"

// membershipHint describes what a non-member node is waiting for. The joinCommand callback returns the
// command that an operator must run to add the node, or "" if none is needed.
func (n *Node) membershipHint(joinCommand func() string) string {
	switch {
	case n.identity.Phase() == peer.PhaseMember:
		return removedHint
	case n.identity.Replaces() != "":
		return "this node has set its damaged data aside and is replacing node " + n.identity.Replaces() + ": waiting for the leader to add it. If " +
			"that takes too long, run: coordctl member add " + shell.Operand(n.peerAddress)
	}
	if command := joinCommand(); command != "" {
		return "this node is not a member yet, so it waits to be added; run: " + command
	}
	return "this node has been added, and is waiting to hear from the leader"
}
