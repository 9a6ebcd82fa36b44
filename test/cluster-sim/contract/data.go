package contract

import (
	"context"
	"maps"
	"net/netip"
	"time"

	"coordd.dev/client"
)

// This file contains the scenarios for the Go client's channels and maps.

func channels(ctx context.Context, s *stage) {
	c, name := s.client(ctx), s.name("x")
	ch, outdated, existing := client.NewChan[int](c, name, 3), client.NewChan[int](c, name, 9), client.NewChan[int](c, name, client.AnyCapacity)
	equal(pair(existing.Cap(), ch.Cap()), pair(0, 3))
	failsWith(client.ErrNotFound, ch.Resize(ctx, 1))
	ch.Send(1)
	outdated.Send(2)
	check(ch.SendPriority(traced(ctx), 3, 1))
	equal(pair(existing.Cap(), ch.Len()), pair(3, 3))
	equal(errorAs[*client.MismatchError](outdated.SendContext(ctx, 4)).Limit, 3)
	failsWith(client.ErrBusy, ch.TrySendContext(traced(ctx), 4))
	check(ch.Resize(ctx, 4))

	// These two panic with ErrUnknown during an outage.
	var first int
	var sent, received bool
	assume(catch(func() { sent = ch.TrySend(4) }) == nil && sent)
	assume(catch(func() { first, received = ch.TryRecv() }) == nil && received)
	equal(first, 3)

	ch.Close()
	failsWith(client.ErrClosed, catch(ch.Close), catch(func() { ch.Send(5) }))
	equal(must(c.Describe(ctx, client.KindChan, name)).State.String(), "closed")
	equal(pair(ch.Recv()), pair(1, true))
	var rest []int
	for v, err := range ch.All(traced(ctx)) {
		rest = append(rest, must(v, err))
	}
	equal(rest, []int{2, 4})
}

func deliveries(ctx context.Context, s *stage) {
	c, name := s.client(ctx), s.name("x")
	ch := client.NewChan[int](c, name, 4)
	check(ch.SendContext(ctx, 1))
	d := must(ch.RecvAck(traced(ctx)))
	failsWith(client.ErrInvalid, d.Reject(ctx, errCallback))
	failsWith(client.ErrNotFound, errOf(ch.Redrive(ctx, 0)))
	check(d.Requeue(ctx))
	failsWith(client.ErrReleased, d.Err(), d.Ack(ctx))
	check(ch.SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: 2, DeadLetter: s.name("dead")}))
	d = must(ch.RecvAck(ctx))
	equal(d.Attempt, 1)
	check(d.Reject(ctx, errCallback))
	equal(must(ch.Redrive(ctx, 0)), 1)

	// The loop skips what it cannot decode, and retries what its body does not acknowledge.
	check(client.NewChan[string](c, name, 4).SendContext(ctx, "not a number"))
	check(ch.CloseContext(ctx))
	var attempts []int
	for d, err := range ch.Deliveries(ctx) {
		attempts = append(attempts, must(d, err).Attempt)
	}
	equal(attempts, []int{1, 2})
	equal(len(must(c.Describe(ctx, client.KindChan, s.name("dead"))).DeadLetters), 2)
	failsWith(client.ErrClosed, errOf(ch.Redrive(ctx, 1)))
	failsWith(client.ErrMismatch, client.NewChan[int](c, s.name("y"), 1).SetRetryPolicy(ctx, client.RetryPolicy{DeadLetter: name}))
}

func syncMaps(ctx context.Context, s *stage) {
	m := client.NewMap[int, string](s.client(ctx), s.name("x"), client.WithIdleTimeout(time.Minute))
	m.Store(1, "a")
	equal(pair(m.LoadOrStore(1, "b")), pair("a", true))
	equal(pair(m.LoadOrStore(-2, "b")), pair("b", false))
	equal(pair(m.Swap(1, "c")), pair("a", true))
	equal(pair(m.CompareAndSwap(1, "a", "d"), m.CompareAndSwap(1, "c", "d")), pair(false, true))
	equal(maps.Collect(m.Range), map[int]string{1: "d", -2: "b"})
	for entry, err := range m.All(ctx) {
		check(err)
		if v, ok, revision, err := m.LoadStale(ctx, entry.Key); err == nil && revision >= entry.Revision {
			equal(pair(v, ok), pair(entry.Value, true))
		}
	}
	equal(m.CompareAndDelete(1, "a"), false)
	equal(pair(m.LoadAndDelete(1)), pair("d", true))
	m.Delete(-2)
	equal(pair(m.Load(-2)), pair("", false))
	m.Store(3, "e")
	m.Clear()
	equal(len(maps.Collect(m.Range)), 0)
}

func codecs(ctx context.Context, s *stage) {
	type (
		Base   struct{ ID int }
		record struct {
			*Base
			Tags  map[string][]int `json:"tags"`
			Extra any
			Time  time.Time
		}
		stamped struct {
			time.Time
			Dropped int
		}
	)
	c, raw := s.client(ctx), client.WithCodec(client.Raw())
	roundTrip(client.NewMap[uint8, []byte](c, s.name("bytes"), raw), 7, []byte{0xff})
	roundTrip(client.NewMap[any, string](c, s.name("text"), raw), "", "\xff")
	roundTrip(client.NewMap[netip.Addr, record](c, s.name("records")), netip.IPv6Loopback(),
		record{Base: &Base{1}, Tags: map[string][]int{"a": {1}}, Extra: "text"})
	equal(errorAs[*client.MismatchError](client.NewMap[int, int](c, s.name("bytes")).StoreContext(ctx, 1, 1)).Codec, true)
	panics(
		func() { client.NewMap[uint8, int](c, s.name("bytes"), raw).Load(7) },
		func() { _ = maps.Collect(client.NewMap[int, record](c, s.name("records")).Range) },
	)

	// A value that would lose content is refused.
	m := client.NewMap[any, any](c, s.name("x"))
	check(m.StoreContext(ctx, "k", []any{int64(1) << 60}))
	failsWith(client.ErrInvalid,
		m.StoreContext(ctx, "k", stamped{Dropped: 1}), m.StoreContext(ctx, "k", "\xff"), m.StoreContext(ctx, 1, 1),
		m.StoreContext(ctx, "k", struct{ hidden int }{1}), m.StoreContext(ctx, "k", func() {}), m.StoreContext(ctx, "k", tooLong()),
		m.StoreContext(ctx, nil, 1), m.StoreContext(ctx, 0.5, 1), m.StoreContext(ctx, tooLong(), 1),
		client.NewMap[int, error](c, s.name("x")).StoreContext(ctx, 1, errCallback),
		client.NewMap[int, int](c, s.name("bytes"), raw).StoreContext(ctx, 1, 1),
	)
}

func roundTrip[K comparable, V any](m *client.Map[K, V], key K, value V) {
	m.Store(key, value)
	equal(maps.Collect(m.Range), map[K]V{key: value})
}
