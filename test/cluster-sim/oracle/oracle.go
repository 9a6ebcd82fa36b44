package oracle

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/server/capacity"
)

// The checks.
const (
	NeedlessRejection = "rejections are necessary"
	LimitExceeded     = "the state stays within its limits"
)

const (
	// releaseLag is how long a node may take to notice that an op has been applied or a stream has ended.
	releaseLag = 2 * time.Second

	// keepaliveLag replaces releaseLag for watches after a fault, because a follower keeps a watch that it forwards
	// until it finds that the connection is dead.
	keepaliveLag = time.Minute

	// handoverTime is how long a new leader keeps room for the clients that the other nodes last reported.
	handoverTime = 30 * time.Second

	// resolution is the length of the periods for which the peak usage is kept.
	resolution = 250 * time.Millisecond
)

// A class is a use of space that has a guaranteed share.
type class int

const (
	payloads class = iota
	coordination
	serving

	classes
)

func (c class) String() string { return [...]string{"payloads", "coordination", "serving"}[c] }

// A usage is an upper bound on what each class uses, in bytes.
type usage struct {
	stored  [classes]cow.Size
	pending [classes]int64 // requests that have arrived, but are not in the log yet
	open    [classes]int64 // streams and waiting calls
	sockets int64          // connections of the busiest node
}

func (u *usage) raise(other *usage) {
	for c := range classes {
		u.stored[c] = cow.Size{Memory: max(u.stored[c].Memory, other.stored[c].Memory), Encoded: max(u.stored[c].Encoded, other.stored[c].Encoded)}
		u.pending[c], u.open[c] = max(u.pending[c], other.pending[c]), max(u.open[c], other.open[c])
	}
	u.sockets = max(u.sockets, other.sockets)
}

// of returns what counts against a limit. A request counts twice, as it does until the leader has released its
// reservation. So do clients beyond their share.
func (u *usage) of(l capacity.Limit) (used load) {
	clients := load(u.open)
	clients[serving] += u.sockets
	for c := range classes {
		if used[c] = sizeIn(l.Resource, u.stored[c]) + 2*u.pending[c]; l.Resource == capacity.Memory {
			used[c] += clients[c] + max(0, clients[c]-shares(l)[c])
		}
	}
	return used
}

func sizeIn(r capacity.Resource, s cow.Size) int64 {
	if r == capacity.Memory {
		return s.Memory
	}
	return s.Encoded
}

type period struct {
	end  time.Time // of its last change
	peak usage
}

// A Rejection is a call that the cluster has rejected for capacity.
type Rejection struct {
	At     time.Time
	Call   string // such as "LockRequest", "Wait", "Watch" or "Attach"
	Object string // empty for a session or a watch
}

// An Oracle observes one simulation. It is safe for concurrent use.
type Oracle struct {
	failf      func(check, format string, args ...any)
	reportTime time.Duration

	// The simulation can pause a process whenever it locks a mutex, so nothing else may be locked while mu is held.
	mu         sync.Mutex
	now        usage
	periods    []period // oldest first
	began      time.Time
	sockets    map[string]int64 // by host
	rejections []Rejection

	nodes  map[string]*node // by host
	voters []string

	term      uint64
	termBegan time.Time

	requests  map[requestKey]*request
	instances map[core.SessionID]uint64
	results   map[uint64]bool // hashes of the data that unary calls have returned
	unique    int64           // total size of that data
	ceilings  map[capacity.Resource]*ceiling
}

// New returns an Oracle that calls failf for each violation. A slow environment passes more than [ReportTime].
func New(reportTime time.Duration, failf func(check, format string, args ...any)) *Oracle {
	return &Oracle{
		failf: failf, reportTime: reportTime, sockets: map[string]int64{}, nodes: map[string]*node{},
		requests: map[requestKey]*request{}, instances: map[core.SessionID]uint64{}, results: map[uint64]bool{},
		ceilings: map[capacity.Resource]*ceiling{},
	}
}

// update calls change with mu held, and records the usage before and after it.
func (o *Oracle) update(change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if len(o.periods) == 0 || now.Sub(o.began) > resolution {
		o.began, o.periods = now, append(o.periods, period{peak: o.now})
	}
	change()
	last := &o.periods[len(o.periods)-1]
	last.end = now
	last.peak.raise(&o.now)
}

// peak returns the highest usage since a time. It requires mu.
func (o *Oracle) peak(since time.Time) usage {
	peak := o.now
	for i := len(o.periods) - 1; i >= 0 && !o.periods[i].end.Before(since); i-- {
		peak.raise(&o.periods[i].peak)
	}
	return peak
}

// Rejections returns the rejections so far, oldest first.
func (o *Oracle) Rejections() []Rejection {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.rejections)
}

// judge checks a rejection. own is nil if the client is unknown.
func (o *Oracle) judge(r *request, own *load) {
	if room := o.findRoom(r, own); room != "" {
		o.failf(NeedlessRejection, "The cluster has rejected %s(%s) for capacity. %s", r.text, r.object, room)
	}
}

// findRoom describes the room for a rejected request, or returns "" if one of the limits justifies the rejection.
func (o *Oracle) findRoom(r *request, own *load) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rejections = append(o.rejections, Rejection{time.Now(), r.text, r.object})
	peak := o.peak(r.arrived.Add(-releaseLag))
	if since := r.arrived.Add(-keepaliveLag); o.disturbedSince(since) {
		peak.open[serving] = o.peak(since).open[serving]
	}
	if r.arrived.Sub(o.termBegan) < handoverTime {
		since := o.termBegan.Add(-o.reportTime)
		if o.disturbedSince(since) { // a report can be as old as the fault
			since = time.Time{}
		}
		reported := o.peak(since)
		peak.raise(&usage{open: reported.open, sockets: reported.sockets})
	}
	rooms := []string{"It had room:"}
	for _, resource := range resources() {
		l, known := o.lowestLimit(resource)
		if !known || r.class == serving && resource != capacity.Memory {
			continue
		}
		used := peak.of(l)
		allowed := allowance(l, r.class, used, 0)
		// The client may have freed something since the decision, but no more than the whole class has.
		freed := peak.stored[r.class].Memory - o.now.stored[r.class].Memory
		if own != nil && own[r.class]+2*freed+2*peak.pending[r.class]+peak.open[r.class] <= little(l) {
			allowed = allowanceOfLittle(l, r.class, used)
		}
		if used[r.class] > allowed {
			return ""
		}
		rooms = append(rooms, fmt.Sprintf("%s allows %d bytes of %v with a limit of %d, and the classes used at most %v;", resource, allowed, r.class, l.Bytes, used))
	}
	return strings.TrimSuffix(strings.Join(rooms, " "), ";") + "."
}
