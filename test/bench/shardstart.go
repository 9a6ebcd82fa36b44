package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

const (
	startWorkers = 100
	startShards  = 1_024
)

// A shardPhase is a time in which many workers start, or do nothing.
type shardPhase struct {
	Phase    string        `json:"phase"`
	Took     time.Duration `json:"took_ns"` // of a start: until the shares were even
	Moves    int           `json:"moves"`
	LogBytes int64         `json:"log_bytes"`
	Lock     speed         `json:"lock"` // of another client
}

// measureShardStart measures what many workers that start together cost the cluster, and what they cost at rest.
func (b *bench) measureShardStart(ctx context.Context) error {
	b.progress("%d workers on %d shards", startWorkers, startShards)
	err := b.withWorkers(ctx, startWorkers+1, func(d *daemons.Cluster, clients []*client.Client) error {
		leader, err := d.Leader(ctx)
		if err != nil {
			return err
		}
		return b.startInPhases(ctx, leader, clients[1:], clients[0].Mutex("other"))
	})
	t := table{texts: 1}
	t.add("100 workers, 1,024 shards", "ms", "moves", "KiB in the log", "other Locks", "their p99 ms")
	for _, p := range b.report.ShardStart {
		t.add(p.Phase, formatMilliseconds(p.Took), fmt.Sprint(p.Moves), formatCount(float64(p.LogBytes)/1024),
			fmt.Sprint(p.Lock.N), formatMilliseconds(p.Lock.P99))
	}
	t.print(b.text)
	return err
}

func (b *bench) startInPhases(ctx context.Context, leader *daemons.Node, workers []*client.Client, other *client.Mutex) error {
	rest := func(p *shardPhase) error {
		p.Took = sessionTTL
		time.Sleep(p.Took)
		return nil
	}
	err := errors.Join(b.recordPhase(ctx, leader, "idle sessions", nil, rest), b.recordPhase(ctx, leader, "idle sessions, and the lock", other, rest))
	for i, start := range []struct {
		name  string
		ahead int // workers that run before the start
		pause time.Duration
	}{{"start at once", 0, 0}, {"start within 1 s", 0, 10 * time.Millisecond}, {"99 join one at once", 1, 0}} {
		s := newShardSet(fmt.Sprint("mail", i), startShards)
		for _, c := range workers[:start.ahead] {
			s.join(ctx, c)
		}
		time.Sleep(2 * time.Second) // also for the workers of the last start to leave
		err = errors.Join(err, b.recordPhase(ctx, leader, start.name, other, func(p *shardPhase) error {
			began := time.Now()
			for k, c := range workers[start.ahead:] {
				time.Sleep(time.Until(began.Add(time.Duration(k) * start.pause)))
				s.join(ctx, c)
			}
			even, moves, err := s.awaitEven(ctx, 0)
			p.Took, p.Moves = even.Sub(began), len(moves)
			return err
		}))
		if i == 0 {
			time.Sleep(time.Second)
			err = errors.Join(err, b.recordPhase(ctx, leader, "at rest", nil, rest))
		}
		s.stop()
	}
	return err
}

// recordPhase measures the log while run runs, and a lock unless it is nil.
func (b *bench) recordPhase(ctx context.Context, leader *daemons.Node, name string, lock *client.Mutex, run func(*shardPhase) error) error {
	before, err := logFilesOf(leader)
	if err != nil {
		return err
	}
	p, done := shardPhase{Phase: name}, make(chan error, 1)
	go func() { done <- run(&p) }()
	var latencies []time.Duration
	for lock != nil && err == nil && len(done) == 0 {
		began := time.Now()
		err = lock.Do(ctx, func(context.Context, client.Token) error {
			latencies = append(latencies, time.Since(began))
			return nil
		})
		time.Sleep(5 * time.Millisecond)
	}
	if err := errors.Join(err, <-done); err != nil {
		return err
	}
	after, err := logFilesOf(leader)
	p.LogBytes, p.Lock = after.bytesSince(before), summarize(latencies, p.Took)
	b.report.ShardStart = append(b.report.ShardStart, p)
	return err
}
