package client

import (
	"context"
	"errors"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// ErrShardMoved is the cancellation cause of a shard's context when the shard is being reassigned. The
// current worker still owns the shard until its function returns.
var ErrShardMoved = errors.New("shard moves to another worker")

// Shards distributes n shards, numbered 0 to n-1, among the worker processes that call [Shards.Run].
// Use it when there is too much work for a single leader.
//
// Each shard has at most one owner. Ownership comes with a fencing token and provides the same
// guarantees as an [Election]. Once the set of workers is stable, every shard has an owner and the
// shards are spread as evenly as possible. When a worker joins or leaves, shards move only to or from
// that worker. A replica in a crash loop costs the others no more than its own share.
//
// The number of active workers is limited to the number of shards, and never exceeds 100. Additional
// workers act as standbys.
//
// Shards is built on other primitives. Each worker registers by acquiring one permit of a semaphore
// named NAME. The owner of shard i is chosen by an election named NAME/i.
type Shards struct {
	session *session
	name    string
	n       int
	cfg     handleConfig
	invalid error // validation error, or nil
}

// Shards returns a handle to the named set of n shards, where n is between 1 and 1,024. It accepts
// [WithLockDelay] and [WithGrace].
//
// All handles must use the same n, so that they map each key to the same owner. The first worker
// stores n in the cluster. If a handle has a different n, its calls fail with [ErrMismatch].
//
// To change n, stop all workers. Then use [Client.Delete] to remove the semaphore that has the same
// name as the set.
func (c *Client) Shards(name string, n int, opts ...HandleOption) *Shards {
	s := &Shards{session: c.session, name: name, n: n, cfg: c.onlyOptions("shards", opts, "WithLockDelay", "WithGrace")}
	switch s.invalid = errors.Join(checkName(name), s.cfg.invalid); {
	case n < 1 || n > core.MaxShards:
		s.invalid = fmt.Errorf("%w: shard count %d is not between 1 and %d", ErrInvalid, n, core.MaxShards)
	case s.invalid == nil && len(core.ShardName(name, n-1)) > core.MaxName:
		s.invalid = fmt.Errorf("%w: the name exceeds %d bytes once the suffix /%d is added", ErrInvalid, core.MaxName, n-1)
	}
	return s
}

// Run registers the caller as a worker. Whenever the worker acquires a shard, Run calls f in a new
// goroutine. The term passed to f is a fencing token. The value argument is published to observers and
// is typically the worker's address. It can be up to 256 bytes long.
//
// f must keep running until its context is cancelled. The cancellation cause is [ErrShardMoved] if the
// shard is being reassigned, or a [*LostError] if the shard was lost. Run waits for f to return,
// discards the result and releases the shard. If the session is lost, Run registers the worker again.
// It never reacquires a shard whose previous call to f is still running, so a hung function affects
// only its own shard. Once the worker has started, Run also retries after errors that an operator can
// resolve, such as rejected credentials or an exhausted quota.
//
// When ctx is done, Run deregisters the worker. After the grace period ([WithGrace], 0 by default), it
// cancels the context of every shard. Each shard is released as soon as its call to f returns. Run
// then returns the context's error.
//
// If f returns before its context is cancelled, Run shuts down the whole worker and returns f's
// result. The shard then moves to another worker, so one failing shard could take down every worker in
// turn. To avoid this, retry failed operations inside f, and block on ctx.Done() when there is no
// work. A panic in f crashes the program, as in any goroutine.
func (s *Shards) Run(ctx context.Context, value string, f func(ctx context.Context, shard int, term Token) error) error {
	if s.invalid != nil {
		return s.wrap(s.invalid)
	}
	if len(value) > core.MaxWorkerValue {
		return s.wrap(fmt.Errorf("%w: the value is %d bytes long (maximum %d)", ErrInvalid, len(value), core.MaxWorkerValue))
	}
	campaigns := make([]*acquireRequest, s.n)
	for shard := range campaigns {
		campaigns[shard] = s.election(shard).request(value)
	}
	if err := campaigns[0].invalid; err != nil {
		return s.wrap(err)
	}
	w := &shardWorker{
		set: s, f: f, value: value, campaigns: campaigns,
		loop: s.session.newLoop("join " + s.name), campaignLoop: s.session.newLoop("acquire shards of " + s.name),
		owned: make(map[int]*ownedShard), won: make(chan campaignResult, 1), returned: make(chan *ownedShard, s.n),
	}
	return w.run(ctx)
}

// Of returns the shard that key belongs to, computed locally as the key's CRC-32 (IEEE) modulo n. The
// mapping is the same in every release and client language. Of panics if s was created with an invalid
// name, shard count or option.
func (s *Shards) Of(key string) int {
	if s.invalid != nil {
		panic(fmt.Errorf("client: %w", s.wrap(s.invalid)))
	}
	return core.ShardOf(key, s.n)
}

// Owner returns a shard's current owner, like [Election.Leader]. Every call contacts the cluster, so
// prefer [Shards.Observe] for routing requests.
func (s *Shards) Owner(ctx context.Context, shard int) (Leader, error) {
	if s.invalid != nil {
		return Leader{}, s.wrap(s.invalid)
	}
	if shard < 0 || shard >= s.n {
		return Leader{}, s.wrap(fmt.Errorf("%w: shard %d is not between 0 and %d", ErrInvalid, shard, s.n-1))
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

// Workers returns the active workers, oldest first. Each worker's Note field contains the value it
// passed to Run. A crashed worker remains listed until its lease expires. The read is linearizable.
func (s *Shards) Workers(ctx context.Context) ([]Holder, error) {
	workers, err := s.workers(ctx)
	if err != nil {
		return nil, s.wrap(err)
	}
	return holdersFrom(workers), nil
}

// workers returns the active workers. Because each worker holds a semaphore permit, this method finds
// them by listing the semaphore's holders. The cluster lists only the first 100 holders, so any
// additional workers act as standbys.
//
// This method also checks that the shard count matches the semaphore's limit. The cluster normally
// performs that check, but skips it for a resized semaphore.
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

// awaitWorkers is like workers, but retries according to the error policy.
func (s *Shards) awaitWorkers(ctx context.Context, l *loop) (roster, error) {
	for b := new(backOff); ; {
		workers, err := s.workers(ctx)
		if err == nil {
			return workers, nil
		}
		if err := l.retry(ctx, b, err); err != nil {
			return nil, err
		}
	}
}

func (s *Shards) election(shard int) *Election {
	return &Election{
		session: s.session, name: core.ShardName(s.name, shard), cfg: handleConfig{note: core.ShardNote(s.n), delay: s.cfg.delay},
	}
}

func (s *Shards) wrap(err error) error { return opError("shards "+s.name, err) }

func (s *Shards) checkCount(stored int64) error {
	if stored != int64(s.n) {
		return &shardCountError{stored: stored, asked: s.n}
	}
	return nil
}

// A shardCountError is a *MismatchError whose message does not recommend Resize. Changing the shard count of a
// running set would give some keys two owners.
type shardCountError struct {
	stored int64
	asked  int
}

func (e *shardCountError) Error() string {
	return fmt.Sprintf("%v: requested %d shards, but the set has %d; use the existing count, or stop all workers and delete the semaphore with this name",
		ErrMismatch, e.asked, e.stored)
}

func (e *shardCountError) Unwrap() error { return &MismatchError{Kind: KindSemaphore, Limit: e.stored} }
