package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

const (
	stepWorkers = 8
	evenFor     = 300 * time.Millisecond // a needless move would begin within this time
)

// A shardStep is one change of the workers or of the cluster.
type shardStep struct {
	Shards  int           `json:"shards"`
	Step    string        `json:"step"`
	Moves   int           `json:"moves"`
	Least   int           `json:"least"`     // moves that even shares need
	Median  time.Duration `json:"median_ns"` // time without an owner, of the shards that moved
	Longest time.Duration `json:"longest_ns"`
}

// measureShards measures how many shards move at each change, and how long they have no owner.
func (b *bench) measureShards(ctx context.Context) error {
	for _, n := range []int{16, 256, 1024} {
		b.progress("%d shards, from 1 worker to %d and back", n, stepWorkers)
		if err := b.withWorkers(ctx, stepWorkers, func(d *daemons.Cluster, clients []*client.Client) error {
			return b.stepThroughWorkers(ctx, d, clients, n)
		}); err != nil {
			return err
		}
	}
	t := table{texts: 2}
	t.add("shards", "step", "moves", "least", "no owner, median ms", "longest ms")
	for _, s := range b.report.Shards {
		t.add(fmt.Sprint(s.Shards), s.Step, fmt.Sprint(s.Moves), fmt.Sprint(s.Least), formatMilliseconds(s.Median), formatMilliseconds(s.Longest))
	}
	t.print(b.text)
	return nil
}

// withWorkers calls f with a new cluster, and with n clients that have a connection each.
func (b *bench) withWorkers(ctx context.Context, n int, f func(*daemons.Cluster, []*client.Client) error) (err error) {
	d, _, stop, err := b.startNodes(ctx, "workers")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	clients, err := holderConfig{target: d.Target(), connections: n, sessions: n, ttl: sessionTTL}.openSessions(ctx, nil)
	if err != nil {
		return err
	}
	return errors.Join(f(d, clients), closeAll(clients))
}

func (b *bench) stepThroughWorkers(ctx context.Context, d *daemons.Cluster, clients []*client.Client, n int) error {
	s := newShardSet("mail", n)
	defer s.stop()
	for i, c := range clients {
		s.join(ctx, c)
		if err := b.recordStep(ctx, s, fmt.Sprint("worker ", i+1, " joins"), n/(i+1)%n, time.Time{}); err != nil {
			return err
		}
	}
	if err := b.loseWorker(ctx, d, s, clients[0]); err != nil {
		return err
	}
	leader, err := d.Leader(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(leader.Kill(), leader.Start(), leader.AwaitReady(ctx)); err != nil {
		return err
	}
	time.Sleep(sessionTTL)
	if err := b.recordStep(ctx, s, "the leader is killed", 0, time.Time{}); err != nil {
		return err
	}
	for i, c := range clients[:len(clients)-1] { // the oldest first, which changes all ranks
		if err := b.recordStep(ctx, s, fmt.Sprint("1 of ", len(clients)-i, " leaves"), s.leave(c), time.Time{}); err != nil {
			return err
		}
	}
	return nil
}

// loseWorker adds a worker, and closes its connections as a kill would. A lock of the worker shows when its lease ends.
func (b *bench) loseWorker(ctx context.Context, d *daemons.Cluster, s *shardSet, other *client.Client) error {
	alive, kill := context.WithCancel(ctx)
	defer kill()
	conns := make(chan net.Conn, 100)
	c, err := client.Dial(ctx, d.Target(), client.WithTTL(3*time.Second), client.WithLogger(slog.New(slog.DiscardHandler)),
		client.WithDialer(func(_ context.Context, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(alive, "tcp", addr) // fails after the kill
			if err == nil {
				conns <- conn
			}
			return conn, err
		}))
	if err != nil {
		return err
	}
	defer c.Close()
	s.join(ctx, c)
	_, _, err = s.awaitEven(ctx, evenFor)
	if _, lockErr := c.Mutex("alive").LockContext(ctx); err != nil || lockErr != nil {
		return errors.Join(err, lockErr)
	}
	for kill(); len(conns) > 0; {
		_ = (<-conns).Close() // the client may have closed it
	}
	had := s.leave(c)
	return other.Mutex("alive").Do(ctx, func(ctx context.Context, _ client.Token) error {
		return b.recordStep(ctx, s, "a ninth dies, from the end of its lease", had, time.Now())
	})
}

// recordStep waits for even shares. It counts the time without an owner from notBefore at the earliest.
func (b *bench) recordStep(ctx context.Context, s *shardSet, name string, least int, notBefore time.Time) error {
	_, moves, err := s.awaitEven(ctx, evenFor)
	step := shardStep{Shards: len(s.shards), Step: name, Moves: len(moves), Least: least}
	var gaps []time.Duration
	for _, m := range moves {
		gaps = append(gaps, min(m.to.Sub(m.from), m.to.Sub(notBefore)))
	}
	if slices.Sort(gaps); len(gaps) > 0 {
		step.Median, step.Longest = gaps[len(gaps)/2], gaps[len(gaps)-1]
	}
	b.report.Shards = append(b.report.Shards, step)
	return err
}
