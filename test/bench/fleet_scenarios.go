package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"
)

// surgeFactor is how many times larger a fleet is after a surge.
const surgeFactor = 3

// A fleetScenario is an event that a fleet must survive. It lasts for at least one TTL after its last fault, because a
// client that stops renewing notices the loss only then.
type fleetScenario func(*fleetRun, context.Context) error

func fleetScenarios() map[string]fleetScenario {
	return map[string]fleetScenario{
		"idle":     (*fleetRun).idle,
		"kill":     (*fleetRun).killLeader,
		"pause":    (*fleetRun).pauseLeader,
		"rolling":  (*fleetRun).restartOnce,
		"rollouts": (*fleetRun).restartRepeatedly,
		"surge":    (*fleetRun).surge,
		"restart":  (*fleetRun).restartAll,
	}
}

func (r *fleetRun) idle(ctx context.Context) error { return r.observe(ctx, r.fleet.ttl*3/2) }

func (r *fleetRun) killLeader(ctx context.Context) error {
	return errors.Join(r.cluster.nodes[r.leader].Kill(), r.idle(ctx))
}

func (r *fleetRun) pauseLeader(ctx context.Context) error {
	leader := r.cluster.nodes[r.leader]
	return errors.Join(leader.Signal(syscall.SIGSTOP), r.observe(ctx, r.fleet.ttl*6/5), leader.Signal(syscall.SIGCONT), r.observe(ctx, r.fleet.ttl))
}

func (r *fleetRun) restartOnce(ctx context.Context) error {
	return r.restartInTurn(ctx, 1, r.fleet.restartGap)
}

func (r *fleetRun) restartRepeatedly(ctx context.Context) error { return r.restartInTurn(ctx, 3, 0) }

// restartInTurn gracefully restarts the followers, and then the leader. Further rounds keep that order. After each
// node is ready, it waits for gap.
func (r *fleetRun) restartInTurn(ctx context.Context, rounds int, gap time.Duration) error {
	for i := 1; i <= rounds*nodes; i++ {
		n, began := r.cluster.nodes[(r.leader+i)%nodes], time.Now()
		if err := n.shutDown(ctx); err != nil {
			return err
		}
		stopped := time.Now()
		if err := r.cluster.revive(ctx); err != nil {
			return err
		}
		r.say("%s shut down in %.1f s, and was ready %.1f s later", n.Name, stopped.Sub(began).Seconds(), time.Since(stopped).Seconds())
		if err := r.observe(ctx, gap); err != nil {
			return err
		}
	}
	return r.observe(ctx, r.fleet.ttl-gap)
}

// surge connects the rest of the fleet at once, from new processes.
func (r *fleetRun) surge(ctx context.Context) error {
	newcomers := r.size - r.workers.clients()
	if err := r.addClients(ctx, newcomers, newcomers); err != nil {
		return err
	}
	return r.observe(ctx, r.fleet.ttl)
}

// restartAll keeps all nodes down until every client has lost its lock. Only later losses count.
func (r *fleetRun) restartAll(ctx context.Context) error {
	r.countedLosses += r.workers.clients()
	if err := r.awaitHolders(ctx, 0, r.cluster.kill); err != nil {
		return err
	}
	if err := r.awaitHolders(ctx, r.workers.clients(), r.cluster.startStopped); err != nil {
		return err
	}
	return r.observe(ctx, r.fleet.ttl)
}

// observe lets the fleet run for a while.
func (r *fleetRun) observe(ctx context.Context, d time.Duration) error {
	for end := time.Now().Add(d); time.Now().Before(end); {
		if err := r.poll(ctx, min(time.Until(end), time.Second)); err != nil {
			return err
		}
	}
	return nil
}

// awaitHolders calls trigger, waits until exactly n clients hold their locks, and records how long that took.
func (r *fleetRun) awaitHolders(ctx context.Context, n int, trigger func() error) error {
	r.allHeldAfter = 0
	began := time.Now()
	if err := trigger(); err != nil {
		return err
	}
	for r.workers.total().Holding != n {
		if time.Since(began) > r.fleet.patience {
			return fmt.Errorf("%w: %d clients hold a lock after %v, expected %d", errFleetFailed, r.workers.total().Holding, r.fleet.patience, n)
		}
		if err := r.poll(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	r.allHeldAfter = time.Since(began)
	return nil
}
