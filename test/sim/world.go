package main

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// A world is one run of the simulation. Everything happens on one thread, in virtual time.
type world struct {
	testCase
	now    time.Duration // since the run began; each process reads it through its own clock
	events events
	healed bool // set when the faults end; then there are no new calls either
	err    error
	trace  io.Writer // may be nil

	// netRand and faultRand are separate so that a run changes little when the case gets fewer faults.
	netRand, faultRand *rand.Rand

	ttls              []time.Duration // of the sessions of the clients
	log               log
	nodes             []*node
	clients           []*client
	callers           []*caller
	watcher           *watcher
	objects           []*object
	model             *model.Model
	history           history
	stepwise          *machine.Machine // applies each entry in parts; see checkSplit
	coverage          *coverage
	clusterWillBeLost bool                      // a backup was taken, and all nodes will be lost
	processes         uint64                    // clients and callers that have started, also those that died since
	sentElements      int                       // numbers the elements that are sent, so that all differ
	receivedBy        map[clusterElement]string // the call that has received each element for good
	numEvents         int                       // that have happened
}

// maxEvents is more events than a run has, unless they trigger each other forever.
const maxEvents = 1_000_000

// run runs a case, and returns the first check that fails.
func run(c testCase, t *coverage, trace io.Writer) (err error) {
	w := &world{
		testCase: c, coverage: t, trace: trace,
		netRand:   rand.New(rand.NewPCG(c.Seed, 2)),
		faultRand: rand.New(rand.NewPCG(c.Seed, 3)), receivedBy: map[clusterElement]string{},
	}
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic at %v: %v\n%s", w.now, r, debug.Stack())
		}
	}()
	w.start()
	w.runUntil(c.Span, nil)
	w.heal()
	return w.err
}

func (w *world) start() {
	r := rand.New(rand.NewPCG(w.Seed, 4))
	for range w.Clients {
		w.ttls = append(w.ttls, []time.Duration{
			500 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second,
		}[r.IntN(4)])
	}
	w.objects = newObjects(w.Objects, w.Kinds, r)
	if w.Scheduling && w.Kinds.has(core.Channel) {
		w.objects = append(w.objects, &object{on: channel.Named(deadLetterName), limit: 1 + r.Int64N(2)})
	}
	w.model, w.history, w.stepwise = model.New(w.coverage.states), newHistory(), machine.New()
	w.log.w = w
	for i := range w.Nodes {
		w.nodes = append(w.nodes, newNode(w, i))
	}
	w.log.elect(w.nodes[r.IntN(w.Nodes)])
	for i := range w.Clients {
		w.clients = append(w.clients, newClient(w, i))
	}
	for i := range w.Callers {
		w.callers = append(w.callers, newCaller(w, i))
	}
	for i := range w.Redis {
		startRedisClient(w, i)
	}
	if w.Redis > 0 {
		w.sweepKeys()
	}
	w.watcher = newWatcher(w)
	w.scheduleFaults()
}

// after calls f when d has passed.
func (w *world) after(d time.Duration, f func()) { w.at(w.now+max(d, 0), f) }

func (w *world) at(t time.Duration, f func()) { w.events.push(event{at: t, run: f}) }

// runUntil runs events until time t, or until done returns true. It returns whether done did.
func (w *world) runUntil(t time.Duration, done func() bool) bool {
	for ; w.err == nil; w.numEvents++ {
		if w.numEvents > maxEvents {
			w.failf("livelock: the run has had %d events", w.numEvents)
			return false
		}
		if done != nil && done() {
			return true
		}
		if len(w.events.heap) == 0 || w.events.heap[0].at > t {
			w.now = t
			return false
		}
		e := w.events.pop()
		w.now = e.at
		e.run()
	}
	return false
}

// heal ends all faults. It then checks that every call ends and that nothing is left behind.
func (w *world) heal() {
	w.healed = true
	w.tracef("-- heal")
	for _, n := range w.nodes {
		n.resume()
	}
	if w.log.leader == nil {
		w.log.elect(w.nodes[0])
	}
	w.log.leader.slow = false
	for _, n := range w.nodes {
		if n != w.log.leader {
			n.follow()
		}
	}
	for _, c := range w.clients {
		c.resume()
		if c.stream != nil && c.stream.down.closed {
			c.dropStream() // it is half open, which the client would notice late
		}
		c.pump()
	}
	w.startHelper()
	// 40 s are enough for several of the longest leases, lock-delays and holds one after another.
	if !w.runUntil(w.now+40*time.Second, w.allCallsEnded) && w.err == nil {
		w.failf("liveness: a call does not end: %s", w.describeOpenCall())
	}
	for _, c := range w.clients {
		c.leave()
	}
	for _, c := range w.callers {
		c.leave()
	}
	if !w.runUntil(w.now+10*time.Second, w.allSessionsGone) && w.err == nil {
		n := w.log.leader.machine.Counts()
		w.failf("leftover: after all clients have left, there are %d sessions, %d holds and %d waiters", n.Sessions, n.Holds, n.Waiters)
	}
	for _, n := range w.nodes {
		n.check()
	}
	if !w.runUntil(w.now+10*time.Second, w.watcher.caughtUp) && w.err == nil {
		w.failf("liveness: the watcher stays at revision %d of %d", w.watcher.revision, w.model.Revision)
	}
	w.watcher.check()
	if w.err == nil {
		w.checkLeftovers()
	}
}

// allCallsEnded reports whether no user waits or holds.
func (w *world) allCallsEnded() bool {
	for _, c := range w.clients {
		if len(c.calls) > 0 || c.unsettledAdds > 0 {
			return false
		}
	}
	for _, c := range w.callers {
		if len(c.calls) > 0 || c.unsettledAdds > 0 {
			return false
		}
	}
	return true
}

// describeOpenCall describes a call that has not ended.
func (w *world) describeOpenCall() string {
	for _, c := range w.clients {
		for _, call := range slices.Sorted(maps.Keys(c.calls)) {
			return fmt.Sprintf("client %d: %v", c.id, c.calls[call])
		}
	}
	for _, c := range w.callers {
		for _, a := range c.calls {
			return a.String()
		}
	}
	return "an Add to a wait group has no Done yet"
}

// allSessionsGone reports whether all nodes have applied the whole log, and no session, hold or waiter is
// left.
func (w *world) allSessionsGone() bool {
	for _, n := range w.nodes {
		if n.applied < len(w.log.entries) {
			return false
		}
	}
	n := w.log.leader.machine.Counts()
	return n.Sessions == 0 && n.Holds == 0 && n.Waiters == 0
}

// failf records the first failure, which ends the run. The text begins with the name of the check and
// a colon, by which shrink recognizes the same failure.
func (w *world) failf(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf("at %v: %w", w.now, fmt.Errorf(format, args...))
		w.tracef("FAILED: %v", w.err)
	}
}

func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%10.3fms  %s\n", float64(w.now)/1e6, fmt.Sprintf(format, args...))
	}
}

// chance returns true once in n calls, on average.
func chance(r *rand.Rand, n int) bool { return r.IntN(n) == 0 }

// upTo returns a random duration below d.
func upTo(r *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(max(d, 1))))
}

// An event calls run at a time. Events of the same time happen in the order in which they were scheduled.
type event struct {
	at     time.Duration
	number uint64
	run    func()
}

// events is a heap of events. It does not use container/heap, which would allocate for each event.
type events struct {
	heap       []event
	lastNumber uint64
}

func (h *events) less(i, j int) bool {
	a, b := &h.heap[i], &h.heap[j]
	return a.at < b.at || a.at == b.at && a.number < b.number
}

func (h *events) push(e event) {
	h.lastNumber++
	e.number = h.lastNumber
	h.heap = append(h.heap, e)
	for i := len(h.heap) - 1; i > 0; {
		up := (i - 1) / 2
		if !h.less(i, up) {
			break
		}
		h.heap[i], h.heap[up] = h.heap[up], h.heap[i]
		i = up
	}
}

func (h *events) pop() event {
	top, last := h.heap[0], len(h.heap)-1
	h.heap[0], h.heap[last] = h.heap[last], event{}
	h.heap = h.heap[:last]
	for i := 0; ; {
		least := i
		for _, down := range [...]int{2*i + 1, 2*i + 2} {
			if down < last && h.less(down, least) {
				least = down
			}
		}
		if least == i {
			return top
		}
		h.heap[i], h.heap[least] = h.heap[least], h.heap[i]
		i = least
	}
}

// A clock is the clock of a process, which may run fast or slow.
type clock struct {
	rate   int64 // in millionths of the true rate
	offset time.Duration
}

func newClock(r *rand.Rand, wrong bool) clock {
	c := clock{rate: 1_000_000, offset: time.Duration(r.IntN(1_000_000_000))}
	if wrong {
		c.rate += int64([]int{-50_000, 0, 50_000}[r.IntN(3)])
	}
	return c
}

func (c *clock) read(now time.Duration) time.Duration {
	return c.offset + time.Duration(int64(now)/1_000*c.rate/1_000)
}

// realTime returns how long the clock takes to advance by d, rounded up.
func (c *clock) realTime(d time.Duration) time.Duration {
	return time.Duration(int64(d)/c.rate*1_000_000 + int64(d)%c.rate*1_000_000/c.rate + 2_000)
}
