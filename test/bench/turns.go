package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

// turnTime is about how long a subject is measured at a time. The speed of a shared machine changes within seconds.
const turnTime = 100 * time.Millisecond

// A subject is a client with its servers. It stays up while others have their turns.
type subject struct {
	name, build string // the build is "" for other systems
	run         func(context.Context, loop.Request) (loop.Sample, error)
	client      int      // process id
	server      int      // process id of the leader or the only server
	cluster     *cluster // nil for other systems
}

// A cluster has the running nodes of a build.
type cluster struct {
	build
	leader    *daemons.Node
	followers []*daemons.Node
}

// startBuilds starts a cluster of n nodes for each build. They run until s is closed.
func (b *bench) startBuilds(ctx context.Context, s *system, n int) (clusters []*cluster, err error) {
	for _, build := range b.builds {
		dir, err := b.newDir("build")
		if err != nil {
			return nil, err
		}
		d, err := daemons.StartWithRedis(ctx, build.coordd, dir, n)
		if err != nil {
			return nil, err
		}
		s.onClose(func() error {
			for _, n := range d.Nodes() {
				_ = n.Kill() // faster than a graceful shutdown; fails if the node is already down
			}
			return errors.Join(d.Stop(), os.RemoveAll(dir))
		})
		c := &cluster{build: build}
		if c.leader, err = d.Leader(ctx); err != nil {
			return nil, err
		}
		c.followers = slices.DeleteFunc(slices.Clone(d.Nodes()), func(n *daemons.Node) bool { return n == c.leader })
		clusters = append(clusters, c)
	}
	return clusters, nil
}

// inRounds calls measure in each round with new clusters, because two clusters of one build also differ a little.
func (b *bench) inRounds(ctx context.Context, measure func(*system, []*cluster) error) error {
	for round := range b.rounds {
		b.progress("round %d of %d", round+1, b.rounds)
		s := &system{}
		clusters, err := b.startBuilds(ctx, s, nodes)
		if err == nil {
			err = measure(s, clusters)
		}
		if err := errors.Join(err, s.close()); err != nil {
			return err
		}
	}
	return nil
}

// subject returns a subject that still lacks its client.
func (c *cluster) subject(name string) *subject {
	return &subject{name: name, build: c.name, server: c.leader.PID(), cluster: c}
}

// withDriver makes a program of the directory driver the client. It runs from its first request until s is closed.
func (u *subject) withDriver(s *system, cmd *exec.Cmd) *subject {
	var driver *child
	u.run = func(_ context.Context, r loop.Request) (sample loop.Sample, err error) {
		if driver == nil {
			if driver, err = startProcess(cmd); err != nil {
				return sample, err
			}
			u.client = cmd.Process.Pid
			s.onClose(func() error { driver.kill(); return nil })
		}
		if err := json.NewEncoder(driver.stdin).Encode(r); err != nil {
			return sample, fmt.Errorf("write to the driver: %w", err)
		}
		err = driver.read(&sample)
		return sample, err
	}
	return u
}

// goClient returns a subject with the Go client of the build. kind is the first argument of the driver.
func (c *cluster) goClient(ctx context.Context, s *system, name, kind string) *subject {
	return c.subject(name).withDriver(s, exec.CommandContext(ctx, c.driver, kind, c.leader.Client))
}

// selects reports whether the flag -only selects a row.
func (b *bench) selects(system string, w loop.Workload) bool {
	return b.only.MatchString(system + ", " + w.String())
}

// takeTurns measures one round of a workload in short turns, and adds them to the comparison.
func (b *bench) takeTurns(ctx context.Context, to *comparison, subjects []*subject, w loop.Workload) error {
	subjects = slices.DeleteFunc(slices.Clone(subjects), func(u *subject) bool { return !b.selects(u.name, w) })
	turns := max(1, b.measure/turnTime)
	if w.Callers == maxSessions {
		turns = max(1, turns/4) // a short turn would hardly hold one pair of each caller
	}
	for _, u := range subjects {
		warm := loop.Request{Workload: w, Warm: b.warm}
		warm.OneLock = false // a long queue needs a second to fill and to drain
		_, err := u.run(ctx, warm)
		if err := errors.Join(err, to.row(u, w).countLog(ctx, u, -1)); err != nil {
			return fmt.Errorf("%s, %v: %w", u.name, w, err)
		}
	}
	for range turns {
		for _, u := range subjects {
			if err := to.row(u, w).addTurn(ctx, u, b.warm/turns, b.measure/turns); err != nil {
				return fmt.Errorf("%s, %v: %w", u.name, w, err)
			}
		}
		slices.Reverse(subjects) // so that a trend favours nobody
	}
	for _, u := range subjects {
		r := to.row(u, w)
		if err := r.countLog(ctx, u, 1); err != nil {
			return err
		}
		r.summarize()
	}
	return nil
}

// addTurn measures one turn. The rows of a workload get the same pauses in the same turn.
func (r *row) addTurn(ctx context.Context, u *subject, warm, measure time.Duration) error {
	before, err1 := u.processorTime()
	sample, err2 := u.run(ctx, loop.Request{Workload: r.Workload, Warm: warm, Measure: measure, Seed: uint64(len(r.Turns))})
	after, err3 := u.processorTime()
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	pairs := time.Duration(sample.Pairs)
	r.latencies = append(r.latencies, sample.Latencies...)
	r.Turns = append(r.Turns, turn{speedOf(sample), cost{
		Client:    (after.Client - before.Client) / pairs,
		Server:    (after.Server - before.Server) / pairs,
		Followers: (after.Followers - before.Followers) / pairs,
	}})
	return nil
}

// countLog adds the counters of the leader's log to the row, or subtracts them if the sign is -1. Reading them costs
// too much to do it in each turn, so they include the turns of all subjects that share the cluster.
func (r *row) countLog(ctx context.Context, u *subject, sign int64) error {
	if u.cluster == nil {
		return nil
	}
	size, err := logSizeOf(ctx, u.cluster.leader)
	r.log.entries += sign * size.entries
	r.log.commands += sign * size.commands
	return err
}

// processorTime returns the times since the processes have started.
func (u *subject) processorTime() (c cost, err error) {
	add := func(to *time.Duration, pid int) {
		t, failed := cpuOf(pid)
		*to, err = *to+t, errors.Join(err, failed)
	}
	add(&c.Client, u.client)
	add(&c.Server, u.server)
	if u.cluster != nil {
		for _, n := range u.cluster.followers {
			add(&c.Followers, n.PID())
		}
	}
	return c, err
}
