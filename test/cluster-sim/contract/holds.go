package contract

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/trace"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
)

// This file contains the scenarios for the Go client's locks, semaphores and elections. Try methods without a context
// return false during an outage, so the scenarios can insist only on their failure.

// errCallback is the error of a function that a scenario passes to the client.
var errCallback = errors.New("the callback failed")

// traced returns a context with a sampled span.
func traced(ctx context.Context) context.Context {
	return trace.ContextWithSpanContext(ctx, trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled,
	}))
}

func mutexes(ctx context.Context, s *stage) {
	a, b, name := s.client(ctx), s.client(ctx), s.name("x")
	mine, theirs := a.Mutex(name, client.WithNote("mine")), b.Mutex(name)
	h := must(mine.LockContext(traced(ctx)))
	equal(pair(h.Kind(), h.Name()), pair(client.KindLock, name))
	equal(pair(h.Token().Value()), pair(int64(h.Token()), nil))
	equal(pair(client.TokenFrom(client.ContextWithHold(ctx, h))), pair(h.Token(), true))
	equal(theirs.TryLock(), false)
	for _, holder := range errorAs[*client.BusyError](errOf(theirs.TryLockContext(traced(ctx)))).Holders {
		equal(pair(holder.Note, holder.TraceID), pair("mine", trace.TraceID{1}.String()))
	}
	next := start(ctx, s, func() (*client.Hold, error) { return theirs.LockContext(traced(ctx)) })
	failsWith(errCallback, h.Do(ctx, func(context.Context, client.Token) error { return errCallback }))
	failsWith(client.ErrReleased, h.Err())
	equal(must(next()).Token() > h.Token(), true)
	check(must(next()).Unlock(ctx))

	// Do unlocks after a panic, and a grace period outlasts the caller's context.
	panics(func() { check(mine.Do(ctx, func(context.Context, client.Token) error { panic("in Do") })) })
	stopping, stop := context.WithCancel(ctx)
	defer stop()
	check(a.Mutex(name, client.WithGrace(time.Minute)).Do(stopping, func(ctx context.Context, _ client.Token) error {
		stop()
		return ctx.Err()
	}))
	for range 3 { // with delegation, the later passes are local
		eventually(ctx, mine.TryLock)
		equal(mine.TryLock(), false)
		mine.Unlock()
	}
	check(must(theirs.LockContext(ctx)).Unlock(ctx))
}

func wantedLocks(ctx context.Context, s *stage) {
	a, b, name := s.client(ctx), s.client(ctx), s.name("x")
	lock := func() (*client.Hold, error) {
		return a.Mutex(name, client.WithWanted(), client.WithLockDelay(time.Second)).LockContext(ctx)
	}
	isWanted := func(h *client.Hold) bool {
		sleep(ctx, 500*time.Millisecond) // gives a fault time to break the stream

		// The response follows any notification on the session's stream.
		for _, holder := range must(a.Describe(ctx, client.KindLock, name)).Holders {
			equal(holder.Delegated, false)
		}
		select {
		case <-h.Wanted():
			return true
		default:
			return false
		}
	}
	first := must(lock())
	equal(isWanted(first), false)
	second, third := start(ctx, s, lock), start(ctx, s, lock)
	equal(isWanted(first), true)
	check(first.Unlock(ctx))
	equal(isWanted(must(second())), true)
	check(must(second()).Unlock(ctx))
	last := must(third())
	equal(isWanted(last), false)
	failsWith(client.ErrBusy, errOf(b.Mutex(name).TryLockContext(ctx)))
	equal(isWanted(last), true)
	check(last.Unlock(ctx))
}

func readLocks(ctx context.Context, s *stage) {
	mine, theirs := s.client(ctx).RWMutex(s.name("x")), s.client(ctx).RWMutex(s.name("x"))
	mine.Lock()
	equal(theirs.TryRLock(), false)
	failsWith(client.ErrBusy, errOf(theirs.TryRLockContext(ctx)))
	mine.Unlock()
	mine.RLocker().Lock()
	eventually(ctx, mine.TryRLock)
	check(theirs.RDo(ctx, func(ctx context.Context) error {
		failsWith(client.ErrDeadlock, errOf(theirs.LockContext(ctx)))
		return nil
	}))
	mine.RUnlock()
	equal(theirs.TryLock(), false)
	mine.RLocker().Unlock()
	panics(mine.RUnlock, mine.Unlock)
	check(theirs.Do(ctx, func(context.Context, client.Token) error {
		otherwise := client.Default()
		equal(must(client.Select(ctx, mine.OnLock(), mine.OnRLock(), otherwise)) == otherwise, true)
		return nil
	}))
}

func deadlocks(ctx context.Context, s *stage) {
	a, b := s.client(ctx), s.client(ctx)
	x, y := must(a.Mutex(s.name("x")).LockContext(ctx)), must(b.LockAll(ctx, s.name("y"), s.name("z")))
	holdingX := client.ContextWithHold(ctx, x)
	next := start(ctx, s, func() (*client.Hold, error) { return a.Mutex(s.name("y")).LockContext(holdingX) })
	err := errOf(b.Mutex(s.name("x")).LockContext(client.ContextWithHold(ctx, y)))
	for _, wait := range errorAs[*client.DeadlockError](err).Cycle {
		equal(wait.Wants.Name == s.name("x"), wait.Who.Session == b.Session().ID)
	}
	check(y.Unlock(ctx))
	check(must(next()).Unlock(ctx))

	// A lineage crosses process boundaries, and can be removed.
	onBehalf := must(client.ContextWithLineage(ctx, client.LineageFrom(holdingX)...))
	failsWith(client.ErrDeadlock, errOf(b.Mutex(s.name("x")).LockContext(onBehalf)))
	next = start(ctx, s, func() (*client.Hold, error) {
		return b.Mutex(s.name("x")).LockContext(client.ContextWithoutLineage(onBehalf))
	})
	check(x.Unlock(ctx))
	check(must(next()).Unlock(ctx))
}

func semaphores(ctx context.Context, s *stage) {
	c, name := s.client(ctx), s.name("x")
	sem, outdated := c.Semaphore(name, 5), c.Semaphore(name, 9)
	failsWith(client.ErrNotFound, c.Semaphore(name, 0).Acquire(ctx, 1))
	check(sem.Acquire(ctx, 3))
	eventually(ctx, func() bool { return sem.TryAcquire(2) })
	equal(pair(outdated.TryAcquire(1), outdated.TryAcquire(6)), pair(false, false))
	equal(errorAs[*client.MismatchError](outdated.Acquire(ctx, 1)).Limit, 5)
	failsWith(client.ErrBusy, errOf(sem.TryAcquireHold(ctx, 1)), c.Delete(ctx, client.KindSemaphore, name))
	failsWith(client.ErrInvalid, sem.Acquire(ctx, 6), c.Semaphore(name, 0).Acquire(ctx, 6))
	sem.Release(4)
	check(sem.Do(ctx, 4, func(context.Context) error { return nil }))
	sem.Release(1)
	panics(func() { sem.Release(1) })

	h := must(sem.AcquireHold(ctx, 5))
	check(h.ReleaseSlots(ctx, 1, 3))
	failsWith(client.ErrInvalid, h.ReleaseSlots(ctx, 1), h.ReleaseSlots(ctx, 0, 0))
	equal(h.Slots(), []int{0, 2, 4})
	tooLarge := start(ctx, s, func() (*client.Hold, error) { return sem.AcquireHold(ctx, 5) })
	check(sem.Resize(ctx, 4))
	failsWith(client.ErrInvalid, errOf(tooLarge()))
	equal(sem.TryAcquire(5), false)
	check(h.ReleaseSlots(ctx, 0, 2, 4))
	check(c.Delete(ctx, client.KindSemaphore, name))
}

func conds(ctx context.Context, s *stage) {
	a, b := s.client(ctx), s.client(ctx)
	mu := a.Mutex(s.name("lock"))
	mine, theirs := a.Cond(s.name("x"), mu), b.Cond(s.name("x"), b.Mutex(s.name("lock")))
	for _, wake := range []func(){theirs.Signal, theirs.Broadcast} {
		before := must(mu.LockContext(ctx))
		woken := start(ctx, s, func() (*client.Hold, error) { return mine.WaitContext(traced(ctx), before) })
		wake()
		equal(must(woken()).Token() > before.Token(), true)
		check(must(woken()).Unlock(ctx))
	}
	mu.Lock()
	unblock(mine.Wait, theirs.SignalContext)
	failsWith(client.ErrBusy, errOf(b.Mutex(s.name("lock")).TryLockContext(ctx)))
	mu.Unlock()
	panics(mine.Wait)
}

func elections(ctx context.Context, s *stage) {
	a, b := s.client(ctx), s.client(ctx)
	mine, theirs := a.Election(s.name("x")), b.Election(s.name("x"), client.WithPriority(1))
	equal(must(mine.Leader(ctx)).Vacant, true)
	failsWith(client.ErrNotFound, mine.IsLeader(ctx))
	campaign := mine.OnCampaign("a")
	must(client.Select(ctx, campaign))
	first := campaign.Leadership
	failsWith(client.ErrNotFound, first.TransferTo(ctx, b.Session().ID))
	failsWith(client.ErrInvalid, first.TransferTo(ctx, "nobody"), first.Proclaim(ctx, tooLong()))
	check(mine.IsLeader(ctx))
	second := start(ctx, s, func() (*client.Leadership, error) { return theirs.Campaign(ctx, "b") })
	var values []string
	for _, candidate := range must(mine.Candidates(ctx)) {
		values = append(values, candidate.Value)
	}
	equal(values, []string{"a", "b"})
	check(first.TransferTo(ctx, b.Session().ID))
	failsWith(client.ErrReleased, mine.IsLeader(ctx), first.Proclaim(ctx, "late"))
	index := must(s.list(ctx)).GetIndex()
	if leader, at, err := mine.LeaderStale(ctx); err == nil && at >= index {
		equal(pair(leader.Value, leader.Term), pair("b", must(second()).Token()))
	}
	check(must(second()).Resign(ctx))
	failsWith(errCallback, mine.Run(ctx, "a", func(context.Context, client.Token) error { return errCallback }))
}

func shardOwners(ctx context.Context, s *stage) {
	c := s.client(ctx)
	set := c.Shards(s.name("x"), 2)
	equal(set.Of("a"), 1)
	equal(must(set.Owner(ctx, 0)).Vacant, true)
	s.running.Go(func() {
		_ = set.Run(ctx, "worker", func(ctx context.Context, _ int, _ client.Token) error {
			<-ctx.Done()
			return nil
		})
	})
	for owners, err := range set.Observe(ctx) {
		if !slices.ContainsFunc(must(owners, err), func(l client.Leader) bool { return l.Vacant }) {
			owner := must(set.Owner(ctx, 1))
			equal(pair(owner.Value, owner.Term), pair("worker", owners[1].Term))
			break
		}
	}
	equal(len(must(set.Workers(ctx))), 1)
	other := c.Shards(s.name("x"), 3)
	failsWith(client.ErrMismatch, errOf(other.Owner(ctx, 0)), errOf(other.Workers(ctx)))
	failsWith(client.ErrInvalid, errOf(set.Owner(ctx, 2)))
	failsWith(client.ErrBusy, c.Semaphore(s.name("x"), 2).Resize(ctx, 3))
}

// revocation revokes single holds, which leaves their session intact.
func revocation(ctx context.Context, s *stage) {
	c, name := s.client(ctx), s.name("x")
	for _, now := range []bool{false, true} {
		h := must(c.Mutex(name).LockContext(ctx))
		for _, holder := range must(c.Describe(ctx, client.KindLock, name)).Holders {
			revoked := must(coordv1.NewObjectServiceClient(s.api).RevokeHold(ctx, &coordv1.RevokeHoldRequest{
				Kind: coordv1.Kind_KIND_LOCK, Name: name, Now: now,
				SessionId: must(strconv.ParseUint(string(holder.Session), 16, 64)), Seq: holder.Seq,
			}))
			equal(revoked.GetSessionRevoked(), false)
		}
		select {
		case <-h.Lost():
		case <-ctx.Done():
		}
		lost := errorAs[*client.LostError](h.Unlock(ctx))
		equal(pair(lost.Reason, lost.Token), pair(client.ReasonRevoked, h.Token()))
	}
	assume(s.sessionsAreIntact(ctx))
}
