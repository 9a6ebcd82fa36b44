package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/raftstore/hraft/hrafttest"
	"coordd.dev/test/cluster-sim/seeded"
)

// pollInterval is how often the driver looks at what it waits for.
const pollInterval = 20 * time.Millisecond

// A world is a cluster with its clients, its network and its faults. One goroutine, the driver, takes the steps,
// ends the faults, and starts processes.
type world struct {
	*ledger
	plan      *plan
	seed      uint64
	dir       string
	hosts     []string // on which nodes may run
	etcdHosts []string // of an external etcd
	engine    engine
	network   *hrafttest.Network
	running   sync.WaitGroup // all goroutines that the simulation starts

	exits   chan *nodeProcess // processes that have ended by themselves
	events  chan announcement // unbuffered, so that only a driver that waits for one gets it
	awaited atomic.Int32      // the event that it waits for
	calm    atomic.Bool       // see setCalm
	spedUp  atomic.Bool       // see slow
	opening sync.Mutex        // keeps a process from being killed while it opens its disk

	credentials credentials
	crowd       crowdState
	cpus        sync.Map // *cpu by *seeded.Process

	sawSmallDisk atomic.Bool // a node has measured a small or full disk

	timing   sync.Mutex
	timeRand *rand.Rand               // for latencies; guarded by timing
	delays   map[string]time.Duration // added to the latency of a host; guarded by timing
	stallEnd time.Time                // of the last write that a slow-disk fault delays; guarded by timing

	// Only the driver uses these.
	choices     *rand.Rand
	servers     []*server
	outsiders   []*server // that run a node although the operator does not want them as members, or not yet
	witness     witness
	clients     []*clientProcess // that run
	allClients  []*clientProcess
	operator    operator
	service     service
	fleet       fleet
	workers     []*workerProcess
	probe       probe
	active      []*activeFault // oldest first
	frozen      bool           // faults do not end
	broken      map[link]int   // number of faults that affect a link
	taken       []int          // see trial.Result
	directories int
	nodeEnds    int
}

// An activeFault is a fault that has not ended.
type activeFault struct {
	effect
	step *step
	ends time.Time
}

// An event is a moment at which a fault is most likely to do harm.
type event int32

const (
	eventWrite    event = iota + 1 // of entries
	eventVote                      // a write of the term or the vote
	eventElected                   // a leader writes its first entry
	eventMembers                   // a write of a configuration
	eventDelete                    // of entries
	eventSnapshot                  // a node begins or completes its own
	eventInstall                   // a node begins or completes that of a leader

	eventLast = eventInstall
)

type announcement struct{ node *nodeProcess }

// announce tells the driver about an event, if it waits for one.
func (w *world) announce(e event, p *nodeProcess) {
	if event(w.awaited.Load()) == e && p.alive() {
		select {
		case w.events <- announcement{p}:
		default:
		}
	}
}

// setCalm ends the long latencies and the stalls, or lets them happen.
func (w *world) setCalm(calm bool) {
	w.calm.Store(calm)
	if calm {
		seeded.SetStalls(seeded.Stalls{})
	} else {
		seeded.SetStalls(w.plan.stalls)
	}
}

// draw returns a latency.
func (w *world) draw(l latency) time.Duration {
	w.timing.Lock()
	defer w.timing.Unlock()
	return l.draw(w.timeRand, w.calm.Load())
}

// stallWrite returns how long a fault delays a write, given the usual delay.
func (w *world) stallWrite(usual time.Duration) time.Duration {
	d := w.draw(latency{usual: 1 + usual})
	w.timing.Lock()
	defer w.timing.Unlock()
	if end := time.Now().Add(d); end.After(w.stallEnd) {
		w.stallEnd = end
	}
	return d
}

// remainingStall returns the time until the slow-disk faults have cleared. Ending a fault does not speed up the writes
// that are in progress.
func (w *world) remainingStall() time.Duration {
	w.timing.Lock()
	defer w.timing.Unlock()
	return max(0, time.Until(w.stallEnd))
}

func (w *world) float() float64 {
	w.timing.Lock()
	defer w.timing.Unlock()
	return w.timeRand.Float64()
}

func (w *world) delay(host string, more time.Duration) {
	w.timing.Lock()
	defer w.timing.Unlock()
	w.delays[host] += more
}

// latency returns how long data take from one host to another.
func (w *world) latency(from, to string) time.Duration {
	w.timing.Lock()
	defer w.timing.Unlock()
	return w.plan.network.draw(w.timeRand, w.calm.Load()) + w.delays[from] + w.delays[to] + w.slow().roundTrip/2
}

// must ends the program after an error of the simulation itself, such as a full disk.
func (w *world) must(err error) {
	if err != nil {
		panic(fmt.Sprint("the simulation cannot continue: ", err))
	}
}

func (w *world) isFormed() bool {
	committed, _, _ := w.state()
	return committed > 0
}

// pass lets time pass, while faults end and nodes start. It returns early after a violation, and at an event of
// the given kind; then it returns the server of the event.
func (w *world) pass(d time.Duration, until event) *server {
	w.awaited.Store(int32(until))
	defer w.awaited.Store(0)
	for end := time.Now().Add(d); ; {
		w.endFaults(func(f *activeFault) bool { return !w.frozen && !time.Now().Before(f.ends) })
		w.changeMembers()
		w.continueRestore()
		w.engine.supervise()
		w.superviseNodes()
		w.superviseReplicas()
		w.observeVoters(false)
		if !time.Now().Before(end) {
			return nil
		}
		select {
		case <-time.After(w.nextDuty(end)):
		case p := <-w.exits:
			if !p.server.volume.isCrashLoop() {
				w.nodeEnds++
			}
			w.nodeEnded(p)
		case a := <-w.events:
			if slices.Contains(w.servers, a.node.server) {
				return a.node.server
			}
		case <-w.failed:
			return nil
		}
	}
}

// nextDuty returns how long the driver can sleep.
func (w *world) nextDuty(end time.Time) time.Duration {
	d := min(time.Until(end), restartDelay)
	for _, f := range w.active {
		if !w.frozen {
			d = min(d, time.Until(f.ends))
		}
	}
	return d
}

// await lets time pass until done returns true, for at most limit. After a violation it returns true at once.
func (w *world) await(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done() && !w.hasFailed(); w.pass(pollInterval, 0) {
		if !time.Now().Before(end) {
			return false
		}
	}
	return true
}

func (w *world) endFaults(which func(*activeFault) bool) {
	w.active = slices.DeleteFunc(w.active, func(f *activeFault) bool {
		if !which(f) {
			return false
		}
		w.notef("", "the fault of step %d ends", f.step.number)
		f.undo()
		return true
	})
}

// take takes a step.
func (w *world) take(s *step) {
	wait := s.after
	if s.trigger != 0 {
		wait *= 2
	}
	at := w.pass(wait, s.trigger)
	if w.hasFailed() {
		return
	}
	if at == nil || s.rand.IntN(4) == 0 {
		at = w.chooseServer(s)
	}
	e := s.fault.cause(w, s, at)
	if e.text == "" {
		return
	}
	w.observeVoters(!s.ofCapacity)
	w.taken = append(w.taken, s.number)
	w.reach(situation("fault: " + s.fault.name))
	if e.undo == nil {
		w.notef("", "step %d: %s", s.number, e.text)
	} else {
		w.notef("", "step %d: %s, for %s", s.number, e.text, short(s.lasts))
		w.active = append(w.active, &activeFault{e, s, time.Now().Add(s.lasts)})
		if oldest := w.active[0]; len(w.active) > w.plan.maxFaults {
			w.endFaults(func(f *activeFault) bool { return f == oldest })
		}
	}
	long := s.alone && e.undo != nil
	if long {
		w.pass(s.lasts, 0)
	} else if s.checkAfter > 0 {
		w.pass(s.checkAfter, 0)
	}
	if s.check && w.checkProgress() && long && s.lasts >= time.Minute {
		w.reach(progressAfterMinute)
	}
}

func (w *world) chooseServer(s *step) *server {
	at := oneOf(s.rand, w.servers...)
	if leader := w.leader(); s.leader && leader != nil {
		return leader
	}
	return at
}

// leader returns the server of the latest leader, or nil if its node is not running.
func (w *world) leader() *server {
	_, id, _ := w.state()
	for _, s := range w.servers {
		if p := s.process; p != nil && p.disk.Load() != nil && p.disk.Load().id == id {
			return s
		}
	}
	return nil
}
