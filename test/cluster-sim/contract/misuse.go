package contract

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
)

// This file contains the scenarios in which calls must be rejected.

// tooLong returns a string that exceeds every size limit.
func tooLong() string { return strings.Repeat("x", 64<<10+1) }

func invalidArguments(ctx context.Context, s *stage) {
	c, name, long := s.client(ctx), s.name("x"), tooLong()
	for _, bad := range []string{"", long, "\xff", "a\nb"} {
		ch := client.NewChan[int](c, bad, 1)
		failsWith(client.ErrInvalid,
			errOf(c.LockAll(ctx, name, bad)), catch(c.Mutex(bad).Lock), catch(func() { c.Mutex(bad).TryLock() }),
			c.Semaphore(bad, 1).Acquire(ctx, 1), c.Semaphore(bad, 1).Resize(ctx, 1), c.Limiter(bad, 1, 1).Wait(ctx),
			errOf(c.Election(bad).Campaign(ctx, "")), errOf(c.Election(bad).Leader(ctx)), errOf(c.Shards(bad, 1).Workers(ctx)),
			ch.SendContext(ctx, 1), ch.CloseContext(ctx), ch.Resize(ctx, 1), errOf(ch.LenContext(ctx)), errOf(ch.Redrive(ctx, 1)),
			client.NewMap[int, int](c, bad).ClearContext(ctx), c.WaitGroup(bad).AddContext(ctx, 1), c.WaitGroup(bad).WaitContext(ctx),
			c.Cond(bad, c.Mutex(name)).SignalContext(ctx), catch(client.OnceFunc(c, bad, func() {})), c.Delete(ctx, client.KindMap, bad),
		)
	}
	for _, option := range []client.HandleOption{
		client.WithNote(long), client.WithLockDelay(-1), client.WithGroup(long), client.WithGroup("\xff"),
		client.WithMinHold(time.Second), client.WithKeep(time.Second), client.WithIdleTimeout(1),
	} {
		failsWith(client.ErrInvalid, c.Semaphore(name, 1, option).Acquire(ctx, 1))
	}
	for _, option := range []client.Option{client.WithTTL(1), client.WithEndEarly(time.Hour), client.WithMetadata("key", long), client.WithInsecure()} {
		failsWith(client.ErrInvalid, errOf(c.NewSession(ctx, option)))
	}
	ch, unbuffered, l := client.NewChan[int](c, name, 1), client.NewChan[int](c, name, 0), c.Limiter(name, 1, 1)
	for _, policy := range []client.RetryPolicy{{MaxAttempts: -1}, {MaxAttempts: 1}, {DeadLetter: name}, {Backoff: time.Hour, MaxBackoff: time.Second}} {
		failsWith(client.ErrInvalid, ch.SetRetryPolicy(ctx, policy))
	}
	failsWith(client.ErrInvalid,
		client.NewChan[int](c, name, -2).SendContext(ctx, 1), ch.Resize(ctx, 0), ch.SendAfter(ctx, 1, 9000*time.Hour), errOf(ch.Redrive(ctx, -1)),
		errOf(unbuffered.RecvAck(ctx)), unbuffered.SendAfter(ctx, 1, time.Second), unbuffered.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Second}),
		l.WaitN(ctx, -1), l.SetBurstContext(ctx, -1), l.SetLimitContext(ctx, -1), errOf(l.ReserveContext(ctx, -1)),
		errOf(c.LockAll(ctx)), errOf(c.Election(name).Campaign(ctx, long)), c.Semaphore(name, 1).Resize(ctx, -1),
		errOf(c.Shards(name, 0).Owner(ctx, 0)), c.Delete(ctx, client.KindLock, name), errOf(client.ContextWithLineage(ctx, "nonsense")),
	)
	equal(len(must(s.list(ctx)).GetObjects()), 1) // only the witness
}

func invalidSelects(ctx context.Context, s *stage) {
	c, x, y := s.client(ctx), s.name("x"), s.name("y")
	for _, cases := range [][]client.Case{
		{c.Mutex(x).OnLock(), s.client(ctx).Mutex(y).OnLock()},
		{c.Mutex(x, client.WithLockDelay(time.Second)).OnLock(), c.Mutex(y, client.WithLockDelay(time.Hour)).OnLock()},
		{c.Mutex(x, client.WithMinHold(time.Second)).OnLock(), c.Mutex(y).OnLock()},
		{c.Election(x, client.WithPriority(1)).OnCampaign(""), c.Election(y).OnCampaign("")},
		{c.Semaphore(x, 1, client.WithGroup("group")).OnAcquire(1), c.Mutex(y).OnLock()},
		{c.Semaphore(x, 1, client.WithIdleTimeout(time.Hour)).OnAcquire(1), c.Semaphore(y, 1).OnAcquire(1)},
		{client.NewChan[int](c, x, 0).OnSendAfter(1, time.Second)},
		{c.Limiter(x, 1, 1).OnWait(0)},
	} {
		failsWith(client.ErrInvalid, errOf(client.Select(ctx, cases...)))
	}
	soon := client.After(time.Millisecond)
	equal(must(client.Select(ctx, client.After(time.Hour), soon)) == soon, true)
}

func misuse(ctx context.Context, s *stage) {
	c, name := s.client(ctx), s.name("x")
	reassigned := c.Cond(name, c.Mutex(name))
	reassigned.L = new(sync.Mutex)
	panics(
		new(client.Mutex).Lock, new(client.RWMutex).RLock, new(client.WaitGroup).Wait, new(client.Cond).Signal,
		new(client.Chan[int]).Close, new(client.Map[int, int]).Clear, func() { new(client.Once).Do(func() {}) },
		c.Mutex(name).Unlock, reassigned.Wait, c.Cond(name, c.Mutex(name, client.WithMinHold(time.Second))).Wait,
		func() { c.Semaphore(name, -1) }, func() { c.Semaphore(name, 1).Release(-1) }, func() { c.Shards(name, 0).Of("key") },
	)
	equal(pair(new(client.Limiter).Allow(), new(client.Reservation).OK()), pair(false, false))

	ctx, cancel := context.WithTimeout(ctx, time.Second) // Dial keeps trying if a node is down
	defer cancel()
	if _, err := s.worker.Dial(ctx, client.WithCluster("0123456789abcdef")); !errors.Is(err, client.ErrUnavailable) {
		failsWith(client.ErrWrongCluster, err)
	}
}

// longNotes checks that a rejection fits into gRPC's trailers, even if the holders have the longest possible notes.
func longNotes(ctx context.Context, s *stage) {
	lock := s.client(ctx).RWMutex(s.name("x"), client.WithNote(strings.Repeat("é", 2<<10)))
	var readers []*client.Hold
	for range 5 {
		readers = append(readers, must(lock.RLockContext(ctx)))
	}
	request := &coordv1.LockRequest{Lease: s.session(ctx, "a").lease, RequestId: "1", Names: []string{s.name("x")}, Try: true}
	failsWith(reason("BUSY"), errOf(coordv1.NewLockServiceClient(s.api).Lock(ctx, request)))
	for _, h := range readers {
		check(h.Unlock(ctx))
	}
}

func closedClient(ctx context.Context, s *stage) {
	a, b, name := s.client(ctx), s.client(ctx), s.name("x")
	h := must(a.Mutex(name).LockContext(ctx))
	next := start(ctx, s, func() (*client.Hold, error) { return b.Mutex(name).LockContext(ctx) })
	s.close(ctx, a)
	failsWith(client.ErrLost, h.Err())
	failsWith(client.ErrClientClosed,
		errOf(a.Mutex(name).LockContext(ctx)), errOf(a.Describe(ctx, client.KindLock, name)), errOf(a.NewSession(ctx)),
		client.NewChan[int](a, name, 1).SendContext(ctx, 1), a.WaitGroup(name).GoContext(ctx, func(context.Context) {}),
	)
	equal(a.Mutex(name).TryLock(), false)
	check(must(next()).Unlock(ctx))
}
