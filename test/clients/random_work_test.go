package clients_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"coordd.dev/client"
)

var errStaleRead = errors.New("a read has missed an earlier write")

// workOnBatches adds short jobs to a queue, and stops a worker while it is working on them. It records each job that
// starts as a delivery that might have been acknowledged. Each round has its own queue, because the jobs of a lost batch
// are not prefetched again.
func (s *subject) workOnBatches(random *rand.Rand, round int) error {
	queue := fmt.Sprint("batches/", round)
	s.history.queues.add(queue)
	if _, err := s.produce(object{"do": "send_all", "name": queue, "timeout": 1}, 100); err != nil {
		return err
	}
	id, called, left := s.nextID(), time.Now(), 50+random.IntN(50)
	if err := s.send(object{"do": "work", "id": id, "name": queue, "concurrency": pick(random, 1, 4), "report": true}); err != nil {
		return err
	}
	stop := time.AfterFunc(maxDelay, func() {
		_ = s.send(object{"do": "stop", "id": id}) // if this fails, so does next
	})
	defer stop.Stop()
	for {
		r, err := s.next(id)
		switch {
		case err != nil:
			return fmt.Errorf("wait for the worker %s: %w", id, err)
		case r.outcome() == "ok", r.outcome() == "unavailable":
			return nil
		case r.outcome() != "ran":
			return fmt.Errorf("the worker %s returned %v", id, r)
		}
		s.history.holds.add(holdRecord{
			id: id, do: "get", name: queue, token: r.token(), element: r.number("value"), ack: "unknown", called: called, granted: r.at,
		})
		if left--; left == 0 {
			stop.Reset(0)
		}
	}
}

// readOwnWrite stores a number with the Go client, and checks that the subject reads it. Nobody else writes this key.
func (s *subject) readOwnWrite(rival *client.Client, n int) error {
	if err := client.NewMap[string, int](rival, "counters").StoreContext(s.ctx, s.name, n); err != nil {
		return fmt.Errorf("store a counter: %w", err)
	}
	r, err := s.exchange(object{"do": "load", "id": s.nextID(), "name": "counters", "key": s.name}, "ok", "unavailable")
	if err == nil && r.outcome() == "ok" && r.number("value") != n {
		return fmt.Errorf("%w: %s returned %v, want %d", errStaleRead, s.name, r, n)
	}
	return err
}
