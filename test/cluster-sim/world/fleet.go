package world

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

const (
	fleetName = "fleet"
	fleetHost = "fleet-" // followed by a number

	// A node with one core must be able to serve fleets of these sizes, in simulated clients.
	minFleet, maxFleet = 1000 / fleetScale, 2500 / fleetScale

	// surgeSize is the number of further clients that connect at the same moment.
	surgeSize = 2000 / fleetScale

	fleetSteps = 4                // per run
	fleetTTL   = 10 * time.Second // the client's default
)

// A fleet consists of Go clients that each have their own connections and hold one lock.
type fleet struct {
	holders    []*holder // that are running
	started    int
	handshakes atomic.Int64 // parts of handshakes that the nodes have computed in this step
	overloaded atomic.Bool  // holders may lose their locks
}

type holder struct {
	process
	since atomic.Pointer[time.Time] // when it acquired its lock; nil while it has none
}

// fleetFaults returns the steps of a run with a fleet. Those that set slows are overloads, which may cost locks.
func fleetFaults() []fault {
	return []fault{
		{"fleet: kill", 3, false, (*world).kill},
		{"fleet: pause", 2, false, (*world).pauseNode},
		{"fleet: isolate", 1, false, (*world).isolate},
		{"fleet: rolling restart", 2, false, (*world).restartWhenReady},
		{"fleet: hasty restart", 1, true, (*world).restartHastily},
		{"fleet: surge", 2, false, (*world).surge},
		{"fleet: throttle", 2, true, (*world).throttle},
		{"fleet: cluster restart", 1, true, (*world).killAll},
		{"fleet: reset", 1, true, (*world).resetAll},
	}
}

// fleetStep returns a step whose fault does not overlap with the next one, and may outlast a lease.
func fleetStep(seed uint64, number int) step {
	r := rand.New(rand.NewPCG(seed, 1+uint64(number)))
	return step{
		number: number, fault: oneOf(r, someFaults(r, fleetFaults(), 1)...), leader: r.IntN(4) != 0, alone: true,
		after: logUniform(r, 100*time.Millisecond, fleetTTL/3), lasts: logUniform(r, time.Second, 2*fleetTTL), rand: r,
	}
}

func (p *plan) hasFleet() bool {
	return p.procedure != nil && strings.HasPrefix(p.procedure.name, fleetName)
}

// startFleet forms a cluster, and starts the given number of clients gradually.
func (w *world) startFleet(size int) {
	w.formCluster()
	w.awaitMembers()
	w.notef("", "%d clients stand for %d", size, size*fleetScale)
	for range size {
		w.startHolder()
		w.pass(fleetTTL/time.Duration(size), 0)
	}
	w.awaitFleet(0)
}

// serveFleet checks a fleet after each step.
func (w *world) serveFleet() {
	size := minFleet + rand.New(rand.NewPCG(w.seed, 0)).IntN(maxFleet-minFleet+1)
	defer w.stopHolders(0)
	w.startFleet(size)
	for i := 0; i < len(w.plan.steps) && !w.hasFailed(); i++ {
		s := &w.plan.steps[i]
		w.fleet.overloaded.Store(s.fault.slows)
		w.fleet.handshakes.Store(0)
		w.take(s)
		w.awaitMembers()
		w.pass(fleetTTL, 0)
		w.awaitFleet(w.allow(fleetTTL))
		w.notef("", "step %d has cost %.1f handshakes for each of %d clients", s.number, float64(w.fleet.handshakes.Load())/2/float64(size), size)
	}
}

// awaitFleet waits until every client has held its lock for the given time.
func (w *world) awaitFleet(stableFor time.Duration) {
	w.eventually("the fleet recovers", func() error {
		unstable := slices.DeleteFunc(slices.Clone(w.fleet.holders), func(h *holder) bool {
			since := h.since.Load()
			return since != nil && time.Since(*since) >= stableFor
		})
		if len(unstable) > 0 {
			return fmt.Errorf("%d of %d clients cannot get or keep their lock, such as %s", len(unstable), len(w.fleet.holders), unstable[0].host)
		}
		return nil
	})
	w.notef("", "all clients hold their locks")
}

func (w *world) startHolder() {
	w.fleet.started++
	h := &holder{process: process{host: fmt.Sprint(fleetHost, w.fleet.started)}}
	w.fleet.holders = append(w.fleet.holders, h)
	w.spawn(&h.process, func(ctx context.Context, logger *slog.Logger) {
		for ; ctx.Err() == nil; time.Sleep(restartDelay) {
			if c, err := w.dialCluster(ctx, &h.process, logger, client.WithTTL(w.allow(fleetTTL))); err == nil {
				w.holdLock(ctx, h, c)
				_ = c.Close() // if it fails, the session expires
			}
		}
	})
}

// holdLock acquires the client's lock, and again after each loss, until ctx is cancelled.
func (w *world) holdLock(ctx context.Context, h *holder, c *client.Client) {
	for ; ctx.Err() == nil; time.Sleep(restartDelay) {
		hold, err := c.Mutex(h.host).LockContext(ctx)
		if err != nil {
			continue
		}
		h.since.Store(new(time.Now()))
		select {
		case <-hold.Lost():
		case <-ctx.Done():
			return
		}
		h.since.Store(nil)
		if !w.fleet.overloaded.Load() {
			w.failf("a fleet keeps its locks", "%s has lost its lock without an overload: %v", h.host, hold.Err())
		}
		w.reach(overloadCostLock)
		_ = hold.Unlock(ctx) // reports the loss again
	}
}

// stopHolders shuts down all but the first n clients.
func (w *world) stopHolders(n int) {
	for _, h := range w.fleet.holders[n:] {
		h.terminate()
	}
	w.fleet.holders = w.fleet.holders[:n]
}

// surge checks that new clients all get in, and that their handshakes do not cost the leader its term.
func (w *world) surge(*step, *server) effect {
	defer w.stopHolders(len(w.fleet.holders))
	_, _, before := w.state()
	w.notef("", "%d more clients connect at once", surgeSize)
	for range surgeSize {
		w.startHolder()
	}
	w.awaitFleet(0)
	if _, _, terms := w.state(); terms != before {
		w.failf("new clients do not starve Raft", "The leader changed %d times while they connected.", terms-before)
	}
	return effect{text: "the additional clients leave"}
}

func (w *world) throttle(s *step, at *server) effect {
	servers, factor := oneOf(s.rand, []*server{at}, w.servers), oneOf(s.rand, 4, 8, 16, 32)
	set := func(factor int) {
		for _, server := range servers {
			if p := server.process; p != nil {
				p.cpu.setSlowdown(factor)
			}
		}
	}
	set(factor)
	return effect{fmt.Sprintf("work on %s takes %d times as long", hostsOf(servers), factor), func() { set(1) }}
}

func (w *world) killAll(s *step, _ *server) effect {
	for _, server := range w.servers {
		w.killNode(server, true, s.rand)
	}
	return effect{"all nodes are killed", keepDown(w.servers...)}
}

func (w *world) resetAll(*step, *server) effect {
	for _, h := range w.fleet.holders {
		w.network.Reset(h.host)
	}
	return effect{text: "the connections of all clients are reset"}
}
