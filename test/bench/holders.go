package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

// A holderConfig says which sessions and locks a holder process has. The process is separate so
// that garbage collections among a million holds do not disturb the measurement, and so that all
// its sessions can be killed at once.
//
// It runs this program as "bench hold". It writes a holderStatus as a line of JSON when its
// sessions are open, and another one in response to each request that it reads. At the end of its
// input it exits without closing its sessions, like a process that crashes.
type holderConfig struct {
	target      string
	connections int
	sessions    int // on all connections together
	locks       int // of all sessions together
	ttl         time.Duration
	seed        uint64 // of the names of the locks
}

const (
	holderCommand  = "hold"
	requestLock    = "lock"
	requestStatus  = "check"
	sessionOpeners = 16   // goroutines that open sessions; few, so that open sessions can renew meanwhile
	lockers        = 1024 // goroutines that acquire locks

	// stepTimeout limits the time to open all sessions, and the time to acquire all locks. On a
	// slow machine, sessions may expire as fast as others open.
	stepTimeout = 10 * time.Minute
)

// A holderStatus is what a holder process responds.
type holderStatus struct {
	Took     time.Duration `json:"took_ns"`
	Locked   int64         `json:"locked"` // number of acquired locks
	Lost     int64         `json:"lost"`   // number of them that were lost
	Replaced int           `json:"anew"`   // number of sessions that were lost and replaced by new ones
}

// lockName returns the n-th name of a random sequence.
func lockName(n uint64) string {
	n += 0x9e3779b97f4a7c15 // the hash function splitmix64
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return fmt.Sprintf("scale/%016x", n^n>>31)
}

// A holderProcess is a running holder process.
type holderProcess struct{ *child }

// startHolderProcess starts a process and waits until its sessions are open.
func startHolderProcess(h holderConfig) (_ *holderProcess, opened holderStatus, err error) {
	c, err := startChild(holderCommand, "-target", h.target,
		"-connections", fmt.Sprint(h.connections), "-sessions", fmt.Sprint(h.sessions),
		"-locks", fmt.Sprint(h.locks), "-ttl", h.ttl.String(), "-seed", fmt.Sprint(h.seed))
	if err != nil {
		return nil, opened, err
	}
	if err := c.read(&opened); err != nil {
		c.kill()
		return nil, opened, err
	}
	return &holderProcess{c}, opened, nil
}

// request sends a request and returns the response.
func (p *holderProcess) request(command string) (a holderStatus, err error) {
	return a, errors.Join(p.write(command), p.read(&a))
}

// runHolder is the main function of a holder process.
func runHolder(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	var h holderConfig
	f := flag.NewFlagSet(holderCommand, flag.ContinueOnError)
	f.StringVar(&h.target, "target", "", "endpoints")
	f.IntVar(&h.connections, "connections", 1, "number of connections")
	f.IntVar(&h.sessions, "sessions", 1, "number of sessions")
	f.IntVar(&h.locks, "locks", 1, "number of locks")
	f.DurationVar(&h.ttl, "ttl", time.Hour, "TTL of the sessions")
	f.Uint64Var(&h.seed, "seed", 0, "seed for the names of the locks")
	if err := f.Parse(args); err != nil {
		return err
	}
	debug.SetGCPercent(400) // leave more CPU time for the node under test
	responses := json.NewEncoder(out)
	var a holderStatus
	var lost atomic.Int64
	start := time.Now()
	clients, err := h.openSessions(ctx, func(*client.LostError) { lost.Add(1) })
	if err != nil {
		return err
	}
	first := make([]client.SessionID, len(clients))
	for i, c := range clients {
		first[i] = c.Session().ID
	}
	a.Took = time.Since(start)
	if err := responses.Encode(a); err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	for requests := bufio.NewScanner(in); requests.Scan(); {
		if requests.Text() == requestLock {
			start := time.Now()
			if err := h.takeLocks(ctx, clients); err != nil {
				return err
			}
			a.Took, a.Locked = time.Since(start), int64(h.locks)
		}
		a.Lost, a.Replaced = lost.Load(), 0
		for i, c := range clients {
			if c.Session().ID != first[i] {
				a.Replaced++
			}
		}
		if err := responses.Encode(a); err != nil {
			return fmt.Errorf("write status: %w", err)
		}
	}
	return nil
}

// openSessions opens the sessions and distributes them evenly over the connections.
func (h holderConfig) openSessions(ctx context.Context, lost func(*client.LostError)) ([]*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	clients := make([]*client.Client, h.sessions)
	options := []client.Option{client.WithName("bench"), client.WithTTL(h.ttl), client.WithOnLost(lost),
		client.WithLogger(slog.New(slog.DiscardHandler))} // it would log the loss of each session
	for i := range min(h.connections, h.sessions) {
		c, err := client.Dial(ctx, h.target, options...)
		if err != nil {
			return nil, err
		}
		clients[i] = c
	}
	return clients, forEach(sessionOpeners, h.sessions-h.connections, func(i int) error {
		i += h.connections
		c, err := clients[i%h.connections].NewSession(ctx)
		clients[i] = c
		return err
	})
}

func closeAll(clients []*client.Client) error {
	return forEach(sessionOpeners, len(clients), func(i int) error { return clients[i].Close() })
}

// takeLocks acquires the locks and distributes them evenly over the sessions. The clients keep the
// holds.
func (h holderConfig) takeLocks(ctx context.Context, clients []*client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return forEach(lockers, h.locks, func(i int) error {
		_, err := clients[i%len(clients)].Mutex(lockName(h.seed + uint64(i))).LockContext(ctx)
		return err
	})
}

// forEach calls f for each number below n, in several goroutines. After an error it starts no more
// calls, and returns the first error.
func forEach(goroutines, n int, f func(i int) error) error {
	var next atomic.Int64
	var once sync.Once
	var first error
	var group sync.WaitGroup
	for range min(goroutines, n) {
		group.Go(func() {
			for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
				if err := f(int(i)); err != nil {
					once.Do(func() { first = err })
					next.Store(int64(n))
				}
			}
		})
	}
	group.Wait()
	return first
}
