package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/usage"
	"coordd.dev/raftstore"
)

// run is the server's main loop, which reacts to leadership changes. It closes streams from earlier
// terms, bootstraps the cluster and updates the health status. On the leader, it also proposes ticks,
// which are empty entries that advance the cluster clock. It returns an error if the node must stop.
func (s *Server) run(ctx context.Context) error {
	c := leaderTasks{cancelLookup: func() {}, cancelLeading: func() {}}
	defer c.end()
	ticked := false // a tick was just proposed, so no timer is needed until it has been applied
	timer := time.NewTimer(0)
	defer timer.Stop()
	opening := time.NewTimer(0) // fires when a restored cluster starts accepting sessions
	defer opening.Stop()
	awaitsRestore := s.cfg.AwaitRestore
	for {
		leadership, changed := s.cfg.Log.Leadership()
		state, engine := s.cfg.Log.Engine().State()
		closure, _ := s.cfg.Closed()
		if state.CaughtUp {
			s.cfg.Replica.RecordTo(s.telemetry)
		}
		if applied := s.cfg.Replica.State(); awaitsRestore && state.CaughtUp && applied.Used && !applied.Restored {
			awaitsRestore = false
			s.cfg.Logger.Warn("--await-restore has no effect, because clients have already used this cluster. " +
				"To restore a backup, start all nodes with empty data directories and --await-restore")
		}
		if err := errors.Join(s.checkCluster(), s.checkState()); err != nil {
			return err
		}
		if leadership != c.leadership {
			s.follow(ctx, &c, leadership)
		}
		if leadership.Leading {
			s.bootstrapCluster()
		}
		s.health.publish(s.Ready() == nil)
		if wait := s.cfg.Replica.State().OpensIn(); wait > 0 {
			opening.Reset(wait)
		}
		if !ticked {
			s.setTimer(leadership, timer)
		}
		ticked = false
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-engine:
		case <-closure:
		case <-s.cfg.Replica.Wake():
		case <-opening.C:
		case <-timer.C:
			ticked = leadership.Leading && s.tick()
		}
	}
}

// leaderTasks tracks the goroutines that the run loop has started since the last leader change.
type leaderTasks struct {
	leadership    raftstore.Leadership
	cancelLookup  context.CancelFunc // stops the lookup of the leader's address, or the wait for a leader
	cancelLeading context.CancelFunc // stops the goroutines that run only on the leader
}

func (c *leaderTasks) end() {
	c.cancelLookup()
	c.cancelLeading()
}

// follow updates the node after a leadership change.
func (s *Server) follow(ctx context.Context, c *leaderTasks, to raftstore.Leadership) {
	s.cfg.Logger.Info("leadership", "term", to.Term, "leader", to.LeaderID, "leading", to.Leading)
	moved := to.LeaderID != c.leadership.LeaderID
	if to.LeaderID != "" && (moved || to.Term != c.leadership.Term) {
		s.running.Go(func() { s.news.announce(ctx) })
	}
	c.leadership = to
	s.telemetry.SetLeading(to.Leading)
	term := uint64(0)
	if to.Leading {
		term = to.Term
	}
	s.hub.CutOtherTerms(term, sync.OnceValue(func() error {
		return apierror.Deposed("stream", s.leadership.LeaderAddress(), s.leadership.Addresses())
	}))
	s.hub.ReleaseCallers(term, s.callMoved)
	c.cancelLeading() // stop the previous term's goroutines
	if to.Leading {
		s.cfg.Capacity.BeginTerm()
		var leading context.Context
		leading, c.cancelLeading = context.WithCancel(ctx)
		s.running.Go(func() { s.keyChecker.EndSilentPlaces(leading) })
		monitor := usage.Monitor{Log: s.cfg.Log, Replica: s.cfg.Replica, Capacity: s.cfg.Capacity, Rights: s.cfg.Rights, Logger: s.cfg.Logger}
		s.running.Go(func() { monitor.Run(leading) })
		if s.cfg.Ask != nil {
			s.running.Go(func() { s.members.Run(leading) })
		}
	}
	if !moved {
		return
	}
	c.cancelLookup()
	var lookup context.Context
	lookup, c.cancelLookup = context.WithCancel(ctx)
	if to.LeaderID == "" {
		s.running.Go(func() { s.cutWaitsWithoutLeader(lookup) })
		return
	}
	s.telemetry.RecordLeaderChange()
	s.forward.cutOthers(to.LeaderID)
	s.running.Go(func() { s.leadership.LookUp(lookup, to.LeaderID) })
}

// cutWaitsWithoutLeader cancels the forwarded calls that are waiting for grants, if there is still no
// leader after leaderWait. This node may be partitioned from the others, in which case those calls would
// never receive their grants. The run loop cancels ctx when a leader is known again.
func (s *Server) cutWaitsWithoutLeader(ctx context.Context) {
	if sleep.For(ctx, leaderWait) {
		s.forward.cutWaits(apierror.SafeToRetry("forwarded call", "this node has lost contact with the leader"))
	}
}

// callMoved returns the error for a call that this node can no longer serve. The call remains
// active in the cluster, and the next leader can report its outcome.
func (s *Server) callMoved() error {
	select {
	case <-s.stopping:
		return apierror.Stopping()
	default:
		return apierror.SafeToRetry("call", "the leader changed")
	}
}

// bootstrapCluster proposes the Bootstrap command, unless the cluster is already bootstrapped. A
// failed proposal means that this node has lost leadership, so retrying is left to the next leader.
func (s *Server) bootstrapCluster() {
	if s.cfg.Replica.ClusterID() != "" || !s.bootstrapping.CompareAndSwap(false, true) {
		return
	}
	if s.cfg.Ask == nil { // fixed members run the same release; otherwise, package membership chooses the version
		s.cfg.Log.Submit(machine.AppendCommand(nil, &machine.Upgrade{Version: machine.Version}), 0, raftstore.Urgent, func(uint64, any, error) {})
	}
	floor := core.Token(time.Now().UnixMilli()) << replica.TokensPerMilli
	data := machine.AppendCommand(nil, &machine.Bootstrap{Cluster: s.cfg.ClusterID, Floor: floor})
	s.cfg.Log.Submit(data, 0, raftstore.Urgent, func(_ uint64, result any, err error) {
		s.bootstrapping.Store(false)
		if err != nil {
			s.cfg.Logger.Warn("failed to bootstrap cluster", "err", err)
		} else if result != core.Done {
			s.cfg.Logger.Error("failed to bootstrap cluster", "result", result)
		}
	})
}

// checkCluster returns an error if the log belongs to a different cluster than the configured one.
func (s *Server) checkCluster() error {
	if id := s.cfg.Replica.ClusterID(); id != "" && id != s.cfg.ClusterID {
		return fmt.Errorf("start server: this node belongs to cluster %s, but its log belongs to cluster %s; "+
			"use a data directory from the node's own cluster", s.cfg.ClusterID, id)
	}
	return nil
}

// ErrDiverged means that this node's state differs from the majority's, so its data cannot be trusted.
var ErrDiverged = errors.New("the state of this node differs from that of the majority")

// checkState returns an error if the last state comparison shows that this node differs from the
// majority (rule H3).
func (s *Server) checkState() error {
	v := s.cfg.Replica.TakeVerdict()
	if v == nil {
		return nil
	}
	majority, ok := v.Majority()
	if !ok {
		s.cfg.Logger.Error("the states of the members differ, and no majority agrees; stop the cluster and restore a backup",
			"index", v.Index, "hashes", v.Hashes)
		return nil
	}
	for _, n := range v.Hashes {
		// A node that has restarted to rebuild its state also replays the results of old comparisons.
		// Ignore any result that refers to the node's state before the restart.
		current := slices.Contains(s.cfg.Replica.Progress().StateHashes, replica.StateHash{Index: v.Index, Hash: n.Hash})
		if n.Node == s.cfg.NodeID && n.Hash != majority && current {
			return fmt.Errorf("compare state at entry %d: %w: its hash is %016x, but the majority's is %016x", v.Index, ErrDiverged, n.Hash, majority)
		}
	}
	return nil
}

// setTimer schedules the timer for the log's next tick. The timer may fire early.
func (s *Server) setTimer(l raftstore.Leadership, timer *time.Timer) {
	timer.Stop()
	if !l.Leading {
		return
	}
	if at, ok := s.cfg.Replica.NextTick(); ok {
		timer.Reset(time.Until(at))
	}
}

// tick proposes an empty entry if one is due, so that the cluster clock advances. It returns false
// if none is due yet. The run loop is woken when the entry is applied.
func (s *Server) tick() bool {
	at, ok := s.cfg.Replica.NextTick()
	if !ok || time.Now().Before(at) {
		return false
	}
	s.cfg.Replica.WakeAtNextEntry() // before the tick, so that its entry is not missed
	s.cfg.Log.Tick()
	return true
}

// healthStatus is the gRPC health service, together with the names of the services that it reports on.
type healthStatus struct {
	*health.Server
	services []string
}

// servicesOf returns the registered services of the API, and "" for the server as a whole.
func servicesOf(s *grpc.Server) []string {
	services := []string{""}
	for name := range s.GetServiceInfo() {
		if strings.HasPrefix("/"+name, protocolPrefix) {
			services = append(services, name)
		}
	}
	return services
}

// publish reports all services as serving if the node is ready. The cluster service is always
// reported as serving, because Status works in any state.
func (f healthStatus) publish(ready bool) {
	for _, name := range f.services {
		status := healthv1.HealthCheckResponse_NOT_SERVING
		if ready || name == coordv1.ClusterService_ServiceDesc.ServiceName {
			status = healthv1.HealthCheckResponse_SERVING
		}
		f.SetServingStatus(name, status)
	}
}
