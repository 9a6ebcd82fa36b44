package contract

import (
	"context"
	"errors"
	"slices"
	"time"

	"coordd.dev/client"
)

// bulkSends checks that the receiver gets exactly the prefix that SendAll reports. That must hold even
// if the sender is cancelled or loses its session, so only the receiver's session has to stay intact.
func bulkSends(ctx context.Context, s *stage) {
	const total = 48
	rand, sender := s.worker.Rand, s.client(ctx)
	s.clients[sender] = nil
	capacity, limit := []int{0, 3, 20, total}[rand.IntN(4)], time.Duration(1+rand.IntN(8_000))*time.Millisecond
	out, in := client.NewChan[int](sender, s.name("x"), capacity), client.NewChan[int](s.client(ctx), s.name("x"), capacity)

	var received []int
	drained := make(chan error, 1)
	s.running.Go(func() {
		drained <- catch(func() {
			for v, err := range in.All(ctx) {
				received = append(received, must(v, err))
			}
		})
	})
	sending, cancel := context.WithTimeout(traced(ctx), limit)
	defer cancel()
	sent, err := out.SendAll(sending, func(yield func(int) bool) {
		for i := 0; i < total && yield(i); i++ {
			if i%4 == 3 {
				sleep(sending, 200*time.Millisecond) // spreads the batches over several faults
			}
		}
	})
	check(in.CloseContext(ctx))
	check(<-drained)
	for i, v := range received {
		equal(v, i)
	}
	if err == nil {
		equal(pair(sent, len(received)), pair(total, total))
	} else {
		e := errorAs[*client.SendError](err)
		equal(pair(e.Sent, e.Unknown > 0), pair(sent, errors.Is(err, client.ErrUnknown)))
		equal(len(received), min(max(len(received), e.Sent), e.Sent+e.Unknown))
	}
	failsWith(client.ErrClosed, errOf(in.SendAll(ctx, slices.Values([]int{1, 2}))))
}
