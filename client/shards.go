package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// maxRejoinDelay is how long a revoked worker stays away at most.
const maxRejoinDelay = 5 * time.Second

// ErrShardMoved is the cause with which the context of a shard ends when another worker is to get the shard.
// The worker owns it until its function returns.
var ErrShardMoved = errors.New("shard moves to another worker")

// Shards divides the numbers 0 to n-1 among the processes that call [Shards.Run], the workers. Use it if one
// leader cannot do all the work.
//
// Each shard has at most one owner, with a term and all guarantees of an [Election]. Once the workers stay the
// same, every shard has an owner, and their shares differ by one at most. If a worker joins or leaves, only the
// shards that it gets or had move. At most 100 workers own shards, and at most n; further ones stand by.
//
// In the cluster, a worker holds a permit of the semaphore NAME, and shard i is the election NAME/i.
type Shards struct {
	session *session
	name    string
	n       int
	cfg     handleConfig
	invalid error // why the handle cannot be used; nil if it can
}

// Shards returns a set of n shards, 1 to 1,024. The first worker stores n in the cluster, and handles with another n
// get [ErrMismatch], because their keys would have other owners. To change n, stop all workers and [Client.Delete]
// the semaphore with this name. The options are [WithLockDelay] and [WithGrace].
func (c *Client) Shards(name string, n int, opts ...HandleOption) *Shards {
	s := &Shards{session: c.session, name: name, n: n, cfg: c.onlyOptions("shards", opts, "WithLockDelay", "WithGrace")}
	switch s.invalid = checkName(name); {
	case n < 1 || n > core.MaxShards:
		s.invalid = fmt.Errorf("%w: the number of shards is %d, and not within 1 to %d", ErrInvalid, n, core.MaxShards)
	case s.invalid == nil && len(core.ShardName(name, n-1)) > core.MaxName:
		s.invalid = fmt.Errorf("%w: the name has more than %d bytes with /%d at its end", ErrInvalid, core.MaxName, n-1)
	}
	return s
}

// Run makes this process a worker, and calls f in a goroutine for each shard that it owns. Observers see value, such as
// the address of the worker; it has at most 256 bytes. The term is a fencing token.
//
// f must work until its ctx ends. That happens when the shard must move, with the cause [ErrShardMoved], or when it is
// lost, with a [*LostError]. Run then waits until f returns, ignores its result, and gives up the shard. A worker that
// has lost its session waits for all its functions and joins again.
//
// When ctx ends, Run first stops being a worker. It ends the contexts of the functions after the grace period
// ([WithGrace], none by default), gives up each shard as its function returns, and then returns the error of ctx.
//
// If f returns while its ctx is alive, Run stops in the same way and returns that result. So retry inside f, and wait for ctx
// if there is nothing to do: otherwise one shard ends one worker after the other. A panic of f ends the program, as in any goroutine.
func (s *Shards) Run(ctx context.Context, value string, f func(ctx context.Context, shard int, term Token) error) error {
	if s.invalid != nil {
		return s.wrap(s.invalid)
	}
	if len(value) > core.MaxWorkerValue {
		return s.wrap(fmt.Errorf("%w: the value has %d bytes, more than %d", ErrInvalid, len(value), core.MaxWorkerValue))
	}
	campaigns := make([]*acquireRequest, s.n)
	for shard := range campaigns {
		campaigns[shard] = s.election(shard).request(value)
	}
	if err := campaigns[0].invalid; err != nil {
		return s.wrap(err)
	}
	if _, err := s.workers(ctx); err != nil { // a worker that may not read them must not make the others give up shards
		return s.wrap(err)
	}
	workers := Semaphore{name: s.name, limit: int64(s.n), cfg: handleConfig{note: value, group: core.ShardsGroup}}
	for b := new(backOff); ; {
		permit, err := s.session.acquire(ctx, workers.request(1), false)
		if m, differs := errors.AsType[*MismatchError](err); differs {
			err = s.checkCount(m.Limit)
		}
		if err != nil {
			return s.wrap(err)
		}
		w := &shardWorker{set: s, f: f, campaigns: campaigns, permit: permit}
		lost, err := w.run(ctx)
		if lost == nil {
			return err
		}
		if lost.Held >= maxRetryDelay {
			b.reset()
		}
		if lost.Reason == ReasonRevoked {
			s.awaitRenewal(ctx)
		}
		s.session.conn.pause(ctx, b, lost)
	}
}

// awaitRenewal gives the client time to learn whether its whole session is revoked. Until then the worker would get and lose
// one permit after the other, and shards would move each time.
func (s *Shards) awaitRenewal(ctx context.Context) {
	select {
	case <-time.After(min(s.session.cfg.ttl/2, maxRejoinDelay)):
	case <-s.session.refusal(ctx):
	case <-ctx.Done():
	}
}

// Of returns the shard of a key: its CRC-32 (IEEE) modulo n. The result is the same in all releases and all
// languages. Of needs no network. It panics if the name or the n of s is invalid.
func (s *Shards) Of(key string) int {
	if s.invalid != nil {
		panic(fmt.Errorf("client: %w", s.wrap(s.invalid)))
	}
	return core.ShardOf(key, s.n)
}

// Owner returns the present owner of a shard, like [Election.Leader]. Each call asks the cluster, so use
// [Shards.Observe] to route many requests.
func (s *Shards) Owner(ctx context.Context, shard int) (Leader, error) {
	if s.invalid != nil {
		return Leader{}, s.wrap(s.invalid)
	}
	if shard < 0 || shard >= s.n {
		return Leader{}, s.wrap(fmt.Errorf("%w: shard %d is not within 0 to %d", ErrInvalid, shard, s.n-1))
	}
	owner, err := s.election(shard).Leader(ctx)
	if err == nil && owner.Who.Note != core.ShardNote(s.n) {
		_, err = s.workers(ctx) // checks n
	}
	if err != nil {
		return Leader{}, s.wrap(err)
	}
	return owner, nil
}

// Workers returns the workers that have a share, the oldest first. The Note of each is its value. A worker that
// has died is listed until its lease ends. The read is linearizable.
func (s *Shards) Workers(ctx context.Context) ([]Holder, error) {
	workers, err := s.workers(ctx)
	if err != nil {
		return nil, s.wrap(err)
	}
	return holdersFrom(workers), nil
}

// workers also checks n, because a semaphore accepts any limit after a Resize. It returns only the holders that
// the description lists: the others cannot know their rank.
func (s *Shards) workers(ctx context.Context) (workers []*coordv1.Party, err error) {
	if s.invalid != nil {
		return nil, s.invalid
	}
	d, err := s.session.describe(ctx, "list the workers", KindSemaphore, s.name)
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, p := range d.GetHolders() {
		if p.GetGroup() == core.ShardsGroup {
			workers = append(workers, p)
		}
	}
	return workers, s.checkCount(d.GetLimit())
}

func (s *Shards) election(shard int) *Election {
	return &Election{
		session: s.session, name: core.ShardName(s.name, shard), cfg: handleConfig{note: core.ShardNote(s.n), delay: s.cfg.delay},
	}
}

func (s *Shards) wrap(err error) error { return fmt.Errorf("shards %s: %w", s.name, err) }

func (s *Shards) checkCount(stored int64) error {
	if stored != int64(s.n) {
		return &shardCountError{stored: stored, asked: s.n}
	}
	return nil
}

// A shardCountError is a *MismatchError that does not recommend Resize, which would give keys two owners.
type shardCountError struct {
	stored int64
	asked  int
}

func (e *shardCountError) Error() string {
	return fmt.Sprintf("%v: it has %d shards and not %d; use that number, or stop all workers and delete the semaphore of this name",
		ErrMismatch, e.stored, e.asked)
}

func (e *shardCountError) Unwrap() error { return &MismatchError{Kind: KindSemaphore, Limit: e.stored} }
