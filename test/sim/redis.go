package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

// constantValue is the value of all keys of some Redis clients, as in "SET job 1 NX EX 60".
const constantValue = "1"

// A redisClient is a program with a lock library for Redis. It polls for locks, uses them, and frees them. It has no
// session, and relies on a key only as long as its own clock allows.
type redisClient struct {
	w      *world
	id     int
	clock  clock
	rand   *rand.Rand
	owner  string
	values int // numbers its unique values
}

// An acquisition is the use of one value, from the first try to the release.
type acquisition struct {
	client    *redisClient
	take      keyop.Op
	triesLeft int
	deadline  time.Duration // on the client's clock; 0 unless it believes to have the keys

	// lostAt is when the client sent the first Take that got no answer, or 0. That Take may still arrive and set its
	// TTL, so the client does not extend the keys.
	lostAt time.Duration
}

func startRedisClient(w *world, id int) {
	c := &redisClient{
		w: w, id: id, clock: newClock(w.faultRand, w.Faults.has(faultRate)), rand: rand.New(rand.NewPCG(w.Seed, 9_000+uint64(id))),
		owner: "ann",
	}
	if chance(c.rand, 4) {
		c.owner = "bob"
	}
	w.after(upTo(c.rand, 20*time.Millisecond), c.startNext)
}

func (c *redisClient) now() time.Duration { return c.clock.read(c.w.now) }

// ttl returns a random TTL, or rarely none.
func (c *redisClient) ttl() time.Duration {
	if chance(c.rand, 16) {
		return 0
	}
	return 50*time.Millisecond + upTo(c.rand, 500*time.Millisecond)
}

// usable returns for how long a client relies on a TTL. The margin is for clocks that are 5% wrong.
func usable(ttl time.Duration) time.Duration {
	if ttl == 0 {
		return time.Hour
	}
	return ttl * 9 / 10
}

// startNext begins to acquire a lock, or sometimes several.
func (c *redisClient) startNext() {
	a := &acquisition{client: c, triesLeft: 1 + c.rand.IntN(20), take: keyop.Op{
		Verb: keyop.Take, Match: keyop.MatchNothing, Value: constantValue, TTL: c.ttl(), Owner: c.owner, Client: c.owner,
	}}
	for _, i := range c.rand.Perm(len(c.w.objects)) {
		if on := c.w.objects[i].on; on.Kind == core.Lock && (len(a.take.Names) == 0 || chance(c.rand, 6)) {
			a.take.Names = append(a.take.Names, on.Name)
		}
	}
	if c.w.healed || len(a.take.Names) == 0 {
		return
	}
	if !chance(c.rand, 3) {
		c.values++
		if a.take.Value = fmt.Sprintf("r%d-%d", c.id, c.values); chance(c.rand, 2) { // rule R6, with unique values
			a.take.Match, a.take.Compare = keyop.MatchValue, a.take.Value
		}
	}
	a.take.Queue = len(a.take.Names) == 1 && chance(c.rand, 2)
	a.try()
}

// op returns an op for the keys of the acquisition.
func (a *acquisition) op(verb keyop.Verb, ttl time.Duration) keyop.Op {
	return keyop.Op{
		Verb: verb, Names: a.take.Names, Match: keyop.MatchValue, Compare: a.take.Value, TTL: ttl, All: verb != keyop.Free, Owner: a.take.Owner,
	}
}

func (a *acquisition) try() {
	c, sentAt := a.client, a.client.now()
	c.send(a.take, func(r keyop.Result) {
		if r.Status == 0 && a.lostAt == 0 {
			a.lostAt = sentAt
		}
		switch {
		case r.NumApplied() > 0:
			a.acquired(r, sentAt)
		case r.Status == 0 && a.take.Value != constantValue && chance(c.rand, 2):
			a.askIfTaken()
		default:
			a.tryAgain()
		}
	})
}

// askIfTaken reads the keys after a Take without an answer.
func (a *acquisition) askIfTaken() {
	a.client.send(a.op(keyop.Read, 0), func(r keyop.Result) {
		if r.NumApplied() > 0 {
			a.acquired(r, a.lostAt)
		} else {
			a.tryAgain()
		}
	})
}

func (a *acquisition) tryAgain() {
	c := a.client
	pause := upTo(c.rand, 60*time.Millisecond)
	if chance(c.rand, 40) {
		pause += keyop.PlaceTTL // it may lose its place
	}
	switch a.triesLeft--; {
	case a.triesLeft > 0 && !c.w.healed:
		c.w.after(pause, a.try)
	case a.take.Value != constantValue && chance(c.rand, 2): // as redsync does after a refusal
		a.free()
	default:
		c.w.after(pause, c.startNext)
	}
}

// acquired begins the use of the keys. Their TTL counts from when the client sent its Take (rule R4).
func (a *acquisition) acquired(r keyop.Result, sentAt time.Duration) {
	w := a.client.w
	a.deadline = sentAt + usable(a.take.TTL)
	w.coverage.hitIf(!r.Keys[0].Created, reachedOwnKeyFound)
	for i, name := range a.take.Names {
		h := &keyHold{a, r.Keys[i].Token}
		w.object(lockNamed(name)).recordGrant(w, h, h.share(lockNamed(name)), h.token)
	}
	a.work()
}

// work uses the keys for a while. Then the client extends them, frees them, or lets them run out.
func (a *acquisition) work() {
	c := a.client
	c.w.after(upTo(c.rand, 100*time.Millisecond), func() {
		switch {
		case c.now() < a.deadline && a.lostAt == 0 && a.take.Value != constantValue && !c.w.healed && chance(c.rand, 2):
			a.extend()
		case a.take.TTL != 0 && chance(c.rand, 4):
			c.startNext()
		default:
			a.free()
		}
	})
}

// extend moves the end of the keys, maybe to an earlier time. Without an answer the client gives them up.
func (a *acquisition) extend() {
	c := a.client
	op := a.op(keyop.ExtendTo, c.ttl())
	deadline := c.now() + usable(op.TTL)
	if op.TTL != 0 && chance(c.rand, 3) {
		op.Verb, deadline = keyop.ExtendBy, a.deadline+usable(op.TTL)
	}
	a.deadline = min(a.deadline, deadline)
	c.send(op, func(r keyop.Result) {
		if r.NumApplied() == 0 {
			a.free()
			return
		}
		a.deadline = deadline
		a.work()
	})
}

func (a *acquisition) free() {
	a.deadline = 0
	a.client.send(a.op(keyop.Free, 0), func(keyop.Result) { a.client.w.after(upTo(a.client.rand, 100*time.Millisecond), a.client.startNext) })
}

// A keyHold represents one key that a Redis client has acquired, possibly together with other keys. It
// is identified by its fencing token, which stays the same even if the cluster is restored from a
// backup.
type keyHold struct {
	*acquisition
	token core.Token
}

func (h *keyHold) isBelieved() bool {
	return h.client.now() < h.deadline && h.client.w.history.protected[h.token]
}

func (h *keyHold) excludesOthers() bool { return h.isBelieved() }

func (h *keyHold) share(on core.Object) core.Arm { return core.Arm{On: on, N: 1} }

// logID returns an id that no hold has if the key has ended.
func (h *keyHold) logID() core.ID {
	for _, c := range h.client.w.model.Calls {
		if c.Token == h.token && c.Session.Key != nil {
			return c.ID()
		}
	}
	return core.ID{Session: math.MaxUint64}
}

func (h *keyHold) permits() (int64, bool) { return 1, true }

func (h *keyHold) believedSlots() []slot { return nil }

func (h *keyHold) String() string {
	return fmt.Sprintf("Redis client %d with token %d (%s)", h.client.id, h.token, keyOpText(&h.take))
}

func lockNamed(name string) core.Object {
	return core.Object{Kind: core.Lock, Name: name}
}
