package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/cluster-sim/shop"
)

const (
	// settleLimit is how long the service may take to recover after its last disturbance. It covers a lease, the delays
	// before a shard worker rejoins, and the longest worker backoff.
	settleLimit = time.Minute

	// maxStarts is how often functions may be started for shards and the leadership during one recovery.
	maxStarts = 4 * shop.Shards
)

// eventually reports a violation unless the condition returns nil within settleLimit.
func (w *world) eventually(check string, condition func() error) {
	var err error
	if limit := w.allow(settleLimit); !w.await(limit, func() bool { err = condition(); return err == nil }) {
		w.failf(check, "After %s without a disturbance: %v", short(limit), err)
	}
}

// insist retries an operation until it succeeds, which it must within settleLimit.
func (w *world) insist(check string, operation func(context.Context, grpc.ClientConnInterface) error) {
	w.eventually(check, func() error {
		result := make(chan error, 1)
		if w.hasFailed() || !w.call(func(ctx context.Context, conn grpc.ClientConnInterface) { result <- operation(ctx, conn) }) {
			return errors.New("no node is running")
		}
		w.await(time.Hour, func() bool { return len(result) > 0 })
		err := <-result
		if err != nil {
			w.pass(time.Second, 0)
		}
		return err
	})
}

func (w *world) insistWithClient(check string, operation func(context.Context, *client.Client) error) {
	w.insist(check, func(ctx context.Context, _ grpc.ClientConnInterface) error { return w.withClient(ctx, operation) })
}

func (w *world) awaitOperator() {
	w.eventually("operations finish", func() error {
		if p := w.stoppingReplica(); p != nil {
			return fmt.Errorf("%s has not shut down", p.host)
		}
		if w.operator.pending.Load() > 0 || w.operator.restore.Load() != nil {
			return errors.New("the operator is still busy")
		}
		return nil
	})
}

// checkService checks that the service recovers, and that no role then changes hands for the given time. All faults must
// have ended.
func (w *world) checkService(stableFor time.Duration) {
	s := &w.service
	w.awaitOperator()
	w.notef("", "the service must recover")
	before := s.Counts().Starts
	w.insistWithClient("progress", s.Publish)
	starts, since := before, time.Now()
	w.eventually("the service recovers", func() error {
		err := s.CheckRoles()
		if now := s.Counts().Starts; err != nil || now != starts {
			starts, since = now, time.Now()
		}
		if time.Since(since) <= stableFor {
			return cmp.Or(err, errors.New("roles keep changing hands"))
		}
		return nil
	})
	if starts-before > maxStarts {
		w.failf("churn is bounded", "Functions were started %d times during one recovery.", starts-before)
	}
	for _, p := range s.replicas {
		p.established.Store(true)
	}
	w.checkJobs()
}

// checkJobs checks that all jobs that were sent so far finish, if the operator redrives the dead letters.
func (w *world) checkJobs() {
	n := w.service.Counts().Jobs
	w.insist("jobs finish", func(ctx context.Context, _ grpc.ClientConnInterface) error {
		if err := w.service.CheckJobs(n); err != nil {
			return errors.Join(err, w.withClient(ctx, shop.Redrive))
		}
		return nil
	})
}

// stopService shuts the service down. Only its permanent objects may remain, and none of its sessions.
func (w *world) stopService() {
	for _, p := range w.service.replicas {
		p.terminate()
	}
	w.service.replicas = nil
	w.awaitOperator()
	w.pass(shop.IdleTimeout, 0)
	w.insist("nothing is left behind", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		sessions, err := coordv1.NewSessionServiceClient(conn).ListSessions(ctx, &coordv1.ListSessionsRequest{})
		for _, s := range sessions.GetSessions() {
			if slices.ContainsFunc(w.service.all, func(p *replicaProcess) bool { return p.host == s.GetWho().GetName() }) {
				return fmt.Errorf("a session remains: %v", s)
			}
		}
		objects, failed := coordv1.NewInspectServiceClient(conn).ListObjects(ctx, &coordv1.ListObjectsRequest{Prefix: shop.Prefix, PageSize: 1000})
		for _, o := range objects.GetObjects() {
			permanent := slices.Contains([]string{shop.Orders, shop.DeadLetters, shop.Settings, shop.Printers, shop.Regions}, o.GetName())
			if o.GetHolders()+o.GetWaiting() > 0 || !permanent && o.GetState() != coordv1.ObjectState_OBJECT_STATE_GROUP_CUT {
				return fmt.Errorf("an object remains: %v", o)
			}
		}
		return cmp.Or(err, failed)
	})
}
