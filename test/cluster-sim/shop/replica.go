package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"coordd.dev/client"
)

// grace is how long a replica that shuts down waits for its running work.
const grace = 30 * time.Second

// A Replica is one process of the shop.
type Replica struct {
	shop *Shop
	name string

	// These are set by Run.
	client *client.Client
	prices *client.Flight[int]

	// These are guarded by shop.mu.
	roles    map[role]client.Token // whose functions are running
	observed map[role]client.Token
	settings []int // the last value that each watch reported
	unready  error // the result of the last readiness probe
	hangs    map[Function]chan struct{}
}

// A Function identifies a callback that can be made to hang.
type Function string

// The callbacks of a replica.
const (
	JobFunction    Function = "job"
	FlightFunction Function = "flight"
	ShardFunction  Function = "shard"
	LeaderFunction Function = "leader"
)

// NewReplica adds a replica, which is expected to do its share of the work until it is removed.
func (s *Shop) NewReplica(name string) *Replica {
	r := &Replica{
		shop: s, name: name, roles: map[role]client.Token{}, observed: map[role]client.Token{},
		settings: make([]int, s.Watches), hangs: map[Function]chan struct{}{},
	}
	s.locked(func() { s.replicas = append(s.replicas, r) })
	return r
}

// Remove records that the replica was killed or told to shut down.
func (r *Replica) Remove() {
	s := r.shop
	s.locked(func() { s.replicas = slices.DeleteFunc(s.replicas, func(other *Replica) bool { return other == r }) })
}

// Shards returns the number of shards that the replica is working on.
func (r *Replica) Shards() (n int) {
	r.shop.locked(func() { n = r.shards() })
	return n
}

func (r *Replica) shards() int {
	if r.roles[leaderRole] != 0 {
		return len(r.roles) - 1
	}
	return len(r.roles)
}

// Hang makes one call of f block, ignoring its context, until release is called.
func (r *Replica) Hang(f Function) (release func()) {
	released := make(chan struct{})
	r.shop.locked(func() { r.hangs[f] = released })
	return func() { close(released) }
}

func (r *Replica) maybeHang(f Function) {
	var released chan struct{}
	if r.shop.locked(func() { released, r.hangs[f] = r.hangs[f], nil }); released != nil {
		<-released
	}
}

// Run runs the replica's loops until ctx is done, and then shuts the client down gracefully. If a loop exits earlier, Run
// calls exited. The client must not be shared.
func (r *Replica) Run(ctx context.Context, c *client.Client, takesUploads bool, exited func(loop string, err error)) {
	r.client, r.prices = c, client.NewFlight[int](c, Prefix+"price", client.WithKeep(IdleTimeout))
	var loops sync.WaitGroup
	defer loops.Wait()
	start := func(name string, loop func() error) {
		loops.Go(func() {
			if err := loop(); ctx.Err() == nil {
				exited(name, err)
			}
		})
	}
	start("Election.Run", func() error { return c.Election(leader).Run(ctx, r.name, r.lead) })
	start("Shards.Run", func() error { return c.Shards(Regions, Shards).Run(ctx, r.name, r.ownShard) })
	start("Chan.Work", func() error { return orders(c).Work(ctx, 2, r.processOrder) })
	if takesUploads {
		start("Chan.Work", func() error { return uploads(c).Work(ctx, concurrentUploads, r.processUpload) })
	}
	start("Election.Observe", func() error { return r.observeLeader(ctx) })
	start("Shards.Observe", func() error { return r.observeShards(ctx) })
	start("Ping", func() error { return r.probe(ctx) })
	for i := range r.settings {
		start("Map.Watch", func() error { return r.watchSettings(ctx, i) })
	}
	<-ctx.Done()
	r.shutDown(context.WithoutCancel(ctx))
}

// shutDown starts a last task, for which Shutdown must wait.
func (r *Replica) shutDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	r.count(r.client.WaitGroup(Prefix+"flush/"+r.name).GoContext(ctx, func(ctx context.Context) { r.count(sleep(ctx, time.Second)) }))
	r.count(r.client.Shutdown(ctx))
}

// count adds err to the failures, unless it is nil.
func (r *Replica) count(err error) {
	if err != nil {
		r.shop.locked(func() { r.shop.counts.Failures++ })
		r.shop.Notef(r.name, "work fails: %v", err)
	}
}

// assume records that the replica has a role until the returned function is called.
func (r *Replica) assume(role role, term client.Token) (leave func()) {
	s := r.shop
	var reused, running bool
	s.locked(func() {
		if s.terms == nil {
			s.terms = map[client.Token]bool{}
		}
		reused, running = s.terms[term], r.roles[role] != 0
		s.terms[term], r.roles[role] = true, term
		s.counts.Starts++
	})
	if reused || running {
		s.Failf("roles", "%s starts %v with term %d; the term was used before: %t; the function is still running: %t.", r.name, role, term, reused, running)
	}
	return func() { s.locked(func() { delete(r.roles, role) }) }
}

func (r *Replica) lead(ctx context.Context, term client.Token) error {
	defer r.assume(leaderRole, term)()
	defer r.maybeHang(LeaderFunction)
	persist(ctx, func() error { return setRetryPolicy(ctx, r.client) })
	for batch := r.client.WaitGroup(Prefix + "batch"); sleep(ctx, r.shop.Pace) == nil; {
		// Errors need no handling, because only the orders that were accepted must finish.
		for range 2 {
			_ = batch.GoContext(ctx, func(ctx context.Context) { _ = r.shop.SendOrder(ctx, r.client) })
		}
		_ = batch.WaitContext(ctx)
	}
	return nil
}

func (r *Replica) ownShard(ctx context.Context, shard int, term client.Token) error {
	defer r.assume(role(shard), term)()
	defer r.maybeHang(ShardFunction)
	persist(ctx, func() error { return r.temporaryMap("checkpoints").StoreContext(ctx, shard, int(term)) })
	<-ctx.Done()
	return nil
}

func (r *Replica) temporaryMap(name string) *client.Map[int, int] {
	return client.NewMap[int, int](r.client, Prefix+name, client.WithIdleTimeout(IdleTimeout))
}

var errBadOrder = errors.New("the order needs a correction")

// processOrder rejects some orders once, so that they finish only if the operator redrives them.
func (r *Replica) processOrder(ctx context.Context, d *client.Delivery[job]) error {
	s, id := r.shop, d.Value.ID
	var bad bool
	if s.locked(func() { bad, s.jobs[id].rejected = id%8 == 7 && !s.jobs[id].rejected, true }); bad {
		return d.Reject(ctx, errBadOrder)
	}
	r.maybeHang(JobFunction)
	slots := r.client.Semaphore(fmt.Sprint(Prefix, "customer/", id%5), 2, client.WithIdleTimeout(IdleTimeout))
	if id%4 == 0 {
		slots = r.client.Semaphore(Printers, 2)
	}
	return r.finish(id, slots.Do(ctx, 1, func(ctx context.Context) error {
		product := id / 3 % 4
		price, err := r.prices.Do(ctx, fmt.Sprint(product), func(ctx context.Context, _ client.Token) (int, error) {
			r.maybeHang(FlightFunction)
			return 100 + product, sleep(ctx, 100*time.Millisecond)
		})
		if err != nil {
			return err
		}
		if price != 100+product {
			s.Failf("flight results", "%s gets the price %d for product %d.", r.name, price, product)
		}
		return r.temporaryMap("receipts").StoreContext(ctx, id%10, price)
	}))
}

// processUpload takes long enough for the worker to receive as many uploads as it can.
func (r *Replica) processUpload(ctx context.Context, d *client.Delivery[job]) error {
	err := sleep(ctx, time.Second)
	if err == nil {
		err = r.temporaryMap("receipts").StoreContext(ctx, 0, len(d.Value.Data))
	}
	return r.finish(d.Value.ID, err)
}

func (r *Replica) finish(id int, err error) error {
	if r.count(err); err == nil {
		r.shop.locked(func() { r.shop.jobs[id].finished = true })
	}
	return err
}

// probe runs the readiness probe until ctx is done.
func (r *Replica) probe(ctx context.Context) (err error) {
	for ; err == nil; err = sleep(ctx, 3*time.Second) {
		unready := r.client.Ping(ctx)
		r.shop.locked(func() { r.unready = unready })
	}
	return err
}

func (r *Replica) observe(role role, owner client.Leader) {
	if owner.Vacant {
		owner.Term = 0
	}
	r.shop.locked(func() { r.observed[role] = owner.Term })
}

func (r *Replica) observeLeader(ctx context.Context) error {
	for owner, err := range r.client.Election(leader).Observe(ctx) {
		if err != nil {
			return err
		}
		r.observe(leaderRole, owner)
	}
	return nil
}

func (r *Replica) observeShards(ctx context.Context) error {
	for owners, err := range r.client.Shards(Regions, Shards).Observe(ctx) {
		if err != nil {
			return err
		}
		for shard, owner := range owners {
			r.observe(role(shard), owner)
		}
	}
	return nil
}

// watchSettings starts over after ErrSkipped. The new call is not established, so it fails if a permission is missing.
func (r *Replica) watchSettings(ctx context.Context, i int) error {
	for restarted := false; ; restarted = true {
		var failure error
		for e, err := range client.NewMap[string, int](r.client, Settings).Watch(ctx, 0) {
			if failure = err; e.Type == client.EventStored {
				r.shop.locked(func() { r.settings[i] = e.Value })
			}
			restarted = restarted && err != nil
		}
		if again := errors.Is(failure, client.ErrSkipped) || restarted && errors.Is(failure, client.ErrForbidden); !again || sleep(ctx, time.Second) != nil {
			return failure
		}
	}
}

// persist retries f until it succeeds or ctx is done.
func persist(ctx context.Context, f func() error) {
	for f() != nil && sleep(ctx, time.Second) == nil {
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
