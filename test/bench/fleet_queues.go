package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"coordd.dev/test/bench/fleet"
)

const (
	waiterShare = 10 // one in this many clients also waits in a queue
	queueLength = 10
)

// A fleetQueue is a lock that the benchmark holds during a scenario, while clients wait for it in a known order.
type fleetQueue struct {
	name    string
	lock    mutex
	waiters []fleetWaiter
}

type fleetWaiter struct {
	worker *fleetWorker
	client int
}

// fillQueues adds each waiter only after the cluster has queued the previous one. The order is random, because clients
// that lose their places would otherwise tend to return in the same order.
func (r *fleetRun) fillQueues(ctx context.Context) (queues []fleetQueue, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.fleet.patience)
	defer cancel()
	var all []fleetWaiter
	for _, w := range r.workers {
		for i := 0; i < w.clients; i += waiterShare {
			all = append(all, fleetWaiter{w, i})
		}
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for waiters := range slices.Chunk(all, queueLength) {
		name := fmt.Sprint("queue/", len(queues))
		queues = append(queues, fleetQueue{name, r.cluster.mutex(name), waiters})
	}
	var asking sync.Mutex // a worker handles one request at a time
	return queues, forEach(rampParallelism, len(queues), func(i int) error {
		q := queues[i]
		_, err := q.lock.Lock(ctx)
		for place := 0; place < len(q.waiters) && err == nil; place++ {
			asking.Lock()
			err = q.waiters[place].worker.ask(fleet.Request{Do: fleet.Wait, Client: q.waiters[place].client, Name: q.name})
			asking.Unlock()
			for queued := 0; queued <= place && err == nil; {
				time.Sleep(10 * time.Millisecond)
				queued, err = r.cluster.waiting(ctx, q.name)
			}
		}
		if err != nil {
			return fmt.Errorf("%w: fill %s: %w", errFleetFailed, q.name, err)
		}
		return nil
	})
}

// drainQueues releases the queues' locks, and counts the waiters that are not granted the lock in their turn.
func (r *fleetRun) drainQueues(ctx context.Context, queues []fleetQueue) (places, lost int, err error) {
	draining, cancel := context.WithTimeout(ctx, 2*sessionTTL)
	defer cancel()
	if err := forEach(rampParallelism, len(queues), func(i int) error { return queues[i].lock.Unlock(draining) }); err != nil {
		r.say("release the queues: %v", err) // their waiters count as lost
	}
	for _, q := range queues {
		var tokens []uint64
		for _, w := range q.waiters {
			for !w.done() && draining.Err() == nil {
				if err := r.poll(ctx, 50*time.Millisecond); err != nil {
					return 0, 0, err
				}
			}
			tokens = append(tokens, w.worker.status.Grants[w.client])
		}
		places, lost = places+len(tokens), lost+lostPlaces(tokens)
	}
	return places, lost, nil
}

func (w fleetWaiter) done() bool {
	_, ok := w.worker.status.Grants[w.client]
	return ok
}

// lostPlaces counts the waiters that got no fencing token or were overtaken. The tokens are in queue order.
func lostPlaces(tokens []uint64) (lost int) {
	earliestBehind := uint64(math.MaxUint64)
	for _, token := range slices.Backward(tokens) {
		if token == 0 || token >= earliestBehind {
			lost++
		} else {
			earliestBehind = token
		}
	}
	return lost
}
