package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"coordd.dev/client"
)

// A shardSet runs the workers of one set of shards, and records when their functions begin and return.
type shardSet struct {
	name    string
	running sync.WaitGroup

	mu      sync.Mutex
	shards  []shardState
	workers map[*client.Client]context.CancelFunc
	moves   []shardMove // since the last call of awaitEven
	err     error       // the first failure
}

type shardState struct {
	owner *client.Client
	term  client.Token
	freed time.Time // zero before the first owner
}

// A shardMove lasts from the return of one function to the call of the next one.
type shardMove struct{ from, to time.Time }

func newShardSet(name string, n int) *shardSet {
	return &shardSet{name: name, shards: make([]shardState, n), workers: map[*client.Client]context.CancelFunc{}}
}

func (s *shardSet) join(ctx context.Context, c *client.Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, s.workers[c] = context.WithCancel(ctx)
	s.running.Go(func() {
		err := c.Shards(s.name, len(s.shards)).Run(ctx, "10.0.0.100:8080", func(ctx context.Context, shard int, term client.Token) error {
			s.begin(c, shard, term)
			<-ctx.Done()
			s.mu.Lock()
			defer s.mu.Unlock()
			s.shards[shard].owner, s.shards[shard].freed = nil, time.Now()
			return nil
		})
		s.mu.Lock()
		defer s.mu.Unlock()
		if ctx.Err() == nil && s.err == nil {
			s.err = err
		}
	})
}

func (s *shardSet) begin(c *client.Client, shard int, term client.Token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := &s.shards[shard]
	if state.owner != nil || term <= state.term {
		s.err = fmt.Errorf("shard %d has two owners, or its term fell from %d to %d", shard, state.term, term)
	}
	state.owner, state.term = c, term
	if !state.freed.IsZero() {
		s.moves = append(s.moves, shardMove{state.freed, time.Now()})
	}
}

// leave stops a worker, and returns how many shards it had.
func (s *shardSet) leave(c *client.Client) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.workers[c]()
	delete(s.workers, c)
	return s.shares()[c]
}

func (s *shardSet) stop() {
	for c := range s.workers {
		s.leave(c)
	}
	s.running.Wait()
}

// shares requires mu.
func (s *shardSet) shares() map[*client.Client]int {
	shares := map[*client.Client]int{}
	for _, state := range s.shards {
		shares[state.owner]++
	}
	return shares
}

func (s *shardSet) isEven() (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	shares, least, sum := s.shares(), len(s.shards)/len(s.workers), 0
	for c := range s.workers {
		if sum += shares[c]; shares[c] != least && shares[c] != least+1 {
			return false, s.err
		}
	}
	return sum == len(s.shards), s.err
}

// awaitEven waits until the shares have been even for a while. It returns since when, and the moves since its last call.
func (s *shardSet) awaitEven(ctx context.Context, while time.Duration) (since time.Time, moves []shardMove, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for since = time.Now(); ; time.Sleep(5 * time.Millisecond) {
		even, err := s.isEven()
		if err = errors.Join(err, ctx.Err()); err != nil {
			return since, nil, fmt.Errorf("wait for even shares: %w", err)
		}
		if !even {
			since = time.Now()
		} else if time.Since(since) >= while {
			break
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	moves, s.moves = s.moves, nil
	return since, moves, nil
}
