package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

const (
	fairClients = 8
	fairHold    = 5 * time.Millisecond // for which a client keeps the lock, and then pauses
	fairTime    = 4 * time.Second
)

// A fairnessResult says how a lock was shared among clients that all want it again and again.
type fairnessResult struct {
	Queue    bool          `json:"queue"`
	Interval time.Duration `json:"interval_ns"` // average pause between two tries of a Redis client
	Native   int           `json:"native"`      // number of Go clients; they come first in Clients
	Elapsed  time.Duration `json:"elapsed_ns"`
	HandOffs int           `json:"hand_offs"` // grants to another client than the last holder
	Clients  []clientShare `json:"clients"`
}

// A clientShare is what one client got of a lock.
type clientShare struct {
	Grants      int           `json:"grants"`
	LongestWait time.Duration `json:"longest_wait_ns"` // including the wait that the end of the measurement cut off
}

// measureFairness measures Redis clients that poll one lock, alone and beside native waiters.
func (b *bench) measureFairness(ctx context.Context) error {
	err := b.withAndWithoutQueue(ctx, func(d *daemons.Cluster, queue bool) error {
		for _, native := range []int{0, fairClients / 2} {
			for _, interval := range []time.Duration{10 * time.Millisecond, 100 * time.Millisecond} {
				b.progress("one lock, %d native clients, tries every %v, queue %s", native, interval, onOff(queue))
				r := fairnessResult{Queue: queue, Interval: interval, Native: native}
				if err := r.measure(ctx, d); err != nil {
					return err
				}
				b.report.RedisFairness = append(b.report.RedisFairness, r)
			}
		}
		return nil
	})
	if err == nil {
		b.printFairness()
	}
	return err
}

// measure connects the clients, those of Redis to the nodes in turn, and lets them compete for a new lock.
func (r *fairnessResult) measure(ctx context.Context, d *daemons.Cluster) (err error) {
	lock := fmt.Sprintf("fair/%d/%v", r.Native, r.Interval)
	natives, err := holderConfig{target: d.Target(), connections: r.Native, sessions: r.Native, ttl: sessionTTL}.openSessions(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeAll(natives)) }()
	var locks []mutex
	for _, c := range natives {
		locks = append(locks, loop.Awaited(c.Mutex(lock)))
	}
	for i := range fairClients - r.Native {
		c := redis.NewClient(&redis.Options{Addr: d.Nodes()[i%nodes].Redis})
		defer c.Close()
		locks = append(locks, redisMutex{redsync.New(goredis.NewPool(c)).NewMutex(lock,
			redsync.WithExpiry(sessionTTL), redsync.WithTries(math.MaxInt),
			redsync.WithRetryDelayFunc(func(int) time.Duration { return withJitter(r.Interval) }))})
	}
	return r.compete(ctx, locks, fairHold, fairTime)
}

// withJitter returns a random duration between half and one and a half times d.
func withJitter(d time.Duration) time.Duration { return d/2 + rand.N(d) }

// compete lets each client take its handle of the lock again and again for the time total. It returns an error if two
// of them had the lock at the same time.
func (r *fairnessResult) compete(ctx context.Context, locks []mutex, hold, total time.Duration) error {
	running, cancel := context.WithTimeout(ctx, total)
	defer cancel()
	r.Elapsed, r.Clients = total, make([]clientShare, len(locks))
	turns := &turnCounter{last: -1}
	errs := make([]error, len(locks))
	var all sync.WaitGroup
	for i, m := range locks {
		all.Go(func() {
			for share := &r.Clients[i]; errs[i] == nil && running.Err() == nil; time.Sleep(hold) {
				start := time.Now()
				_, err := m.Lock(running)
				share.LongestWait = max(share.LongestWait, time.Since(start))
				if err != nil {
					if running.Err() == nil {
						errs[i] = err
					}
					return
				}
				share.Grants++
				errs[i] = errors.Join(turns.hold(i, hold), m.Unlock(ctx))
			}
		})
	}
	all.Wait()
	r.HandOffs = turns.handOffs
	return errors.Join(errs...)
}

// A turnCounter counts how often a lock changes its holder, and checks that it has one at a time.
type turnCounter struct {
	inside   sync.Mutex // guards the other fields
	last     int        // the client that had the lock last, or -1
	handOffs int
}

// hold keeps the lock of a client for the time d.
func (c *turnCounter) hold(client int, d time.Duration) error {
	if !c.inside.TryLock() {
		return errors.New("the checker found two clients that hold the lock")
	}
	defer c.inside.Unlock()
	if c.last >= 0 && c.last != client {
		c.handOffs++
	}
	c.last = client
	time.Sleep(d)
	return nil
}

// summarizeShares returns the grants of all clients, and as text their spread and the longest wait.
func summarizeShares(clients []clientShare) (grants int, spread, longest string) {
	if len(clients) == 0 {
		return 0, "", ""
	}
	least, most, wait := math.MaxInt, 0, time.Duration(0)
	for _, c := range clients {
		grants += c.Grants
		least, most, wait = min(least, c.Grants), max(most, c.Grants), max(wait, c.LongestWait)
	}
	return grants, fmt.Sprintf("%d to %d", least, most), formatMilliseconds(wait)
}

func (b *bench) printFairness() {
	t := table{texts: 3}
	t.add("clients", "tries every", "queue", "grants/s", "hand-offs/s", "Redis share", "grants, Redis", "grants, native",
		"longest ms, Redis", "longest ms, native")
	for _, r := range slices.SortedStableFunc(slices.Values(b.report.RedisFairness), func(a, b fairnessResult) int {
		return cmp.Or(cmp.Compare(a.Native, b.Native), cmp.Compare(a.Interval, b.Interval))
	}) {
		native, nativeSpread, nativeWait := summarizeShares(r.Clients[:r.Native])
		polled, spread, wait := summarizeShares(r.Clients[r.Native:])
		clients := fmt.Sprintf("%d Redis", len(r.Clients)-r.Native)
		if r.Native > 0 {
			clients += fmt.Sprintf(", %d native", r.Native)
		}
		t.add(clients, fmt.Sprintf("%d ms", r.Interval.Milliseconds()), onOff(r.Queue),
			formatCount(float64(native+polled)/r.Elapsed.Seconds()), formatCount(float64(r.HandOffs)/r.Elapsed.Seconds()),
			fmt.Sprintf("%.0f%%", 100*float64(polled)/float64(max(1, native+polled))), spread, nativeSpread, wait, nativeWait)
	}
	fmt.Fprintf(b.text, "One lock that %d clients want for %v. Each keeps it for %v, and then pauses as long.\n\n", fairClients, fairTime, fairHold)
	t.print(b.text)
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}
