package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	commonSet    = "shards/common"
	commonShards = 6

	maxTeam       = 5   // workers of a set that one process has to itself
	maxOwners     = 100 // of a set; further workers stand by
	maxWindDown   = 100 * time.Millisecond
	changesPerSet = 12

	// The shares must be even once the cluster has answered settleRounds calls in a row, each within promptRound
	// of the last, while no worker has lost its session. A fault or a stalled machine begins the count anew.
	// The rounds take longer than any lease of a dead worker.
	settleRounds = 300
	settlePause  = 50 * time.Millisecond
	promptRound  = 500 * time.Millisecond

	// settleGrace is how long to wait for the shards to become balanced after the workload finishes.
	// The extra time is needed because faults keep interrupting rebalancing during the workload.
	// Without it, the checker could rarely tell whether rebalancing is stuck or merely delayed.
	settleGrace = 20 * time.Second
)

// shardsWorkload has one set of shards that the workers of all processes join and leave at any time. Besides, each
// process has sets to itself, in which it makes one change at a time. Only there can it tell what caused a move.
//
//	own      a call of the function; Key is the shard, Value the worker; Token; LastValid
//	settle   waits for even shares. N is the number of shards, and Arm that of workers. Entries are the functions that
//	         ran at the end, with shard, worker and term. Value has joined since the last settle, or Old has left.
//	         Found if no worker of the set has ever lost its session. It fails if its time ends first
//	quit     Run has returned by itself; Value is the worker
func shardsWorkload() Workload {
	return Workload{
		Name: "shards", Threads: 1,
		About: "Workers join and leave sets of shards. No shard may have two owners, the shares must become even, and only the " +
			"shards of the worker that joins or leaves may move.",
		Run: func(ctx context.Context, w *Worker) {
			var both sync.WaitGroup
			visitor := w.fork()
			both.Go(func() { visitor.repeat(ctx, visitor.visitCommonSet) })
			w.repeat(ctx, w.changeOwnSet)
			both.Wait()
		},
		Final: func(ctx context.Context, w *Worker) error {
			if err := w.startAtOnce(ctx, commonSet, commonShards, 2); err != nil || !w.Crowd {
				return err
			}
			return w.startAtOnce(ctx, "shards/crowd", maxOwners+10, maxOwners+3)
		},
		Check: checkShards,
	}
}

func (w *Worker) visitCommonSet(ctx context.Context) {
	t := &team{w: w, set: commonSet, shards: commonShards}
	defer t.stop()
	if m, err := t.newMember(ctx, w.randomLease()); err == nil {
		t.join(ctx, m)
		sleep(ctx, w.randomTime(2*w.TTL))
	}
}

// changeOwnSet lets workers join and leave a new set. After the loss of a session it only waits for even shares,
// because a worker may act on that loss at any later time.
func (w *Worker) changeOwnSet(ctx context.Context) {
	t := &team{w: w, set: fmt.Sprintf("shards/%x", w.Rand.Uint64()), shards: 2 + w.Rand.IntN(12)}
	defer t.stop()
	settling, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { sleep(settling, settleGrace); cancel() })()
	lease := w.randomLease
	if w.Rand.IntN(2) == 0 { // so that the set outlasts changes of the leader
		lease = func() time.Duration { return slices.Max(w.leases()) }
	}
	for range changesPerSet {
		var change history.Op
		if n := len(t.members); n == maxTeam || n > 1 && w.Rand.IntN(3) == 0 {
			change.Old = t.leave(w.Rand.IntN(n))
		} else if m, err := t.newMember(ctx, lease()); err == nil {
			change.Value = m.name
			t.join(settling, m)
		} else {
			return
		}
		if !t.settle(settling, change).Found {
			return
		}
		if sleep(ctx, w.randomTime(w.TTL/2)); !t.settle(settling, history.Op{}).Found || ctx.Err() != nil {
			return
		}
	}
}

// startAtOnce starts workers, and waits for even shares.
func (w *Worker) startAtOnce(ctx context.Context, set string, shards, workers int) error {
	t := &team{w: w, set: set, shards: shards}
	defer t.stop()
	members, errs := make([]*member, workers), make([]error, workers)
	var opening sync.WaitGroup
	for i := range members {
		opening.Go(func() { members[i], errs[i] = t.newMember(ctx, time.Minute) })
	}
	opening.Wait()
	for _, m := range members {
		if m != nil {
			t.join(ctx, m)
		}
	}
	if err := cmp.Or(errs...); err != nil {
		return fmt.Errorf("start the workers of %s: %w", set, err)
	}
	if o := t.settle(ctx, history.Op{}); o.Outcome != history.OK {
		return fmt.Errorf("wait for even shares of %s: %s", set, o.Error)
	}
	return nil
}

// A team is the workers that one process has in a set of shards.
type team struct {
	w       *Worker
	set     string
	shards  int
	members []*member // that have joined and not left
	running sync.WaitGroup

	mu    sync.Mutex
	owned []history.Pair // the functions that run, as in the operation settle
}

// A member is a worker of a set of shards.
type member struct {
	name    string
	client  *client.Client
	witness *client.Hold // is valid while the member has its first session
	stop    context.CancelFunc
}

func (t *team) newMember(ctx context.Context, ttl time.Duration) (*member, error) {
	c, err := t.w.Client.NewSession(ctx, client.WithTTL(ttl))
	if err != nil {
		return nil, fmt.Errorf("open session: %w", err)
	}
	witness, err := lockWitness(ctx, c)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &member{name: string(c.Session().ID), client: c, witness: witness}, nil
}

// join starts the work of m, and closes its client after that.
func (t *team) join(ctx context.Context, m *member) {
	ctx, m.stop = context.WithCancel(ctx)
	t.members = append(t.members, m)
	windDown := t.w.randomTime(maxWindDown)
	t.running.Go(func() {
		defer m.client.Close()
		err := m.client.Shards(t.set, t.shards).Run(ctx, m.name, func(ctx context.Context, shard int, term client.Token) error {
			t.own(ctx, m, history.Pair{Key: strconv.Itoa(shard), Value: m.name, N: signed(term)}, windDown)
			return nil
		})
		if ctx.Err() == nil {
			_, _ = t.w.record(history.Op{Object: t.set, Verb: "quit", Value: m.name}, func(*history.Op) error { return err })
		}
	})
}

// own works on a shard until ctx ends. It then needs windDown to stop, during which the shard must stay with m.
func (t *team) own(ctx context.Context, m *member, shard history.Pair, windDown time.Duration) {
	o := t.w.History.Call(history.Op{Object: t.set, Verb: "own", Key: shard.Key, Value: m.name, Token: uint64(shard.N)})
	t.mu.Lock()
	t.owned = append(t.owned, shard)
	t.mu.Unlock()
	for ; ctx.Err() == nil; sleep(ctx, maxWindDown) {
		o.LastValid = max(o.LastValid, timeIfValid(m.witness))
	}
	time.Sleep(windDown)
	o.LastValid = max(o.LastValid, timeIfValid(m.witness))
	t.mu.Lock()
	t.owned = slices.DeleteFunc(t.owned, func(p history.Pair) bool { return p == shard })
	t.mu.Unlock()
	t.w.History.Return(o, history.OK, nil)
}

// leave tells a member to stop, and returns its name.
func (t *team) leave(i int) string {
	m := t.members[i]
	t.members = slices.Delete(t.members, i, i+1)
	m.stop()
	return m.name
}

func (t *team) stop() {
	for _, m := range t.members {
		m.stop()
	}
	t.running.Wait()
}

// settle waits until the cluster knows the members and their shares are even, or until they should have been.
func (t *team) settle(ctx context.Context, change history.Op) *history.Op {
	change.Object, change.Verb, change.N, change.Arm = t.set, "settle", int64(t.shards), len(t.members)
	settled, _ := t.w.record(change, func(o *history.Op) error {
		sessions, last := t.sessions(), history.Now()
		for rounds := 0; rounds < settleRounds; rounds++ {
			d, err := t.w.Client.Describe(ctx, client.KindSemaphore, t.set)
			t.mu.Lock()
			o.Entries = slices.Clone(t.owned)
			t.mu.Unlock()
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err == nil && int(d.Held)+d.Waiting == len(t.members) && unevenness(o) == "" {
				o.Found = !slices.ContainsFunc(t.members, func(m *member) bool { return m.witness.Err() != nil })
				return nil
			}
			present, now := t.sessions(), history.Now()
			if err != nil && !errors.Is(err, client.ErrNotFound) || now-last > int64(promptRound) || !slices.Equal(present, sessions) {
				rounds = 0
			}
			sessions, last = present, now
			sleep(ctx, settlePause)
		}
		return nil
	})
	return settled
}

func (t *team) sessions() (ids []client.SessionID) {
	for _, m := range t.members {
		ids = append(ids, m.client.Session().ID)
	}
	return ids
}
