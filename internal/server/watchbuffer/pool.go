package watchbuffer

import (
	"bytes"
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"
	"unsafe"

	"coordd.dev/internal/core/quota"
)

const (
	// MaxBytes is the default size of a pool, and the largest useful one.
	MaxBytes = 256 << 20

	// stallTime is how long a write may block before its watch is considered stalled. Clients abandon a watch
	// after 8 s of silence. stallTime is shorter, so that the pool frees room for a waiting watch before that
	// watch's client gives up.
	stallTime = 3 * time.Second

	reclaimInterval = 500 * time.Millisecond

	// maxDisplaced limits the watches that are aborted in each reclaimInterval to make room for others.
	maxDisplaced = 64

	responseOverhead = 192 // size of a response struct and its entry in Pool.shared
	slotBytes        = 16  // size of a reference in a queue
)

// Config configures a Pool. All fields are required.
type Config struct {
	// MaxBytes limits the pool. An eighth of it is guaranteed, and the rest is available unless Exhausted
	// returns true.
	MaxBytes int64

	// Charge reports a change in the pool's usage, and Exhausted reports whether the node needs the memory for
	// something else. They must not call the pool.
	Charge    func(before, after int64)
	Exhausted func() bool

	Logger *slog.Logger
}

// A Pool holds the responses of all watches of a node. It is safe for concurrent use.
type Pool struct {
	cfg        Config
	guaranteed int64

	mu      sync.Mutex
	used    int64                // bytes in responses, slots and reservations; the last admission may overshoot a limit
	shared  map[string]*response // the responses that count against the pool, keyed by content
	scratch []byte               // buffer for encoding a response before looking it up in the shared map
	queues  map[*Queue]struct{}
	waiting map[quota.Client][]*Queue // queues blocked in awaitRoom; no list is empty
	turns   []quota.Client            // the keys of the waiting map, in the order in which they are served
	timer   *time.Timer               // runs reclaim; nil unless a run is scheduled

	displaced int // number of watches that found no room to resume since the last run of reclaim
}

// A response is an encoded WatchResponse.
type response struct {
	data []byte // never modified

	// Guarded by the pool's mutex.
	cost int64 // 0 if the response does not count against the pool
	refs int64
	text func() ([]byte, error) // see Message.Text
}

func keyOf(data []byte) string { return unsafe.String(unsafe.SliceData(data), len(data)) }

// New returns an empty pool.
func New(cfg Config) *Pool {
	return &Pool{
		cfg: cfg, guaranteed: cfg.MaxBytes / 8,
		shared: make(map[string]*response), queues: make(map[*Queue]struct{}), waiting: make(map[quota.Client][]*Queue),
	}
}

// Reclaim asks the pool to free the buffers of stalled watches soon, if it is short of room. Call it when a
// watch is rejected. If that watch was resuming, a stalled watch is aborted to make room for its next attempt.
func (p *Pool) Reclaim(resuming bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if resuming {
		p.displaced = min(p.displaced+1, maxDisplaced)
	}
	p.scheduleReclaim()
}

// The following methods, except for reclaim and reclaimStalled, must be called with mu held.

func (p *Pool) isFull() bool     { return p.reaches(p.used) }
func (p *Pool) isHalfFull() bool { return p.reaches(2 * p.used) }

func (p *Pool) reaches(n int64) bool {
	return n >= p.guaranteed && (n >= p.cfg.MaxBytes || p.cfg.Exhausted())
}

func (p *Pool) use(n int64) {
	p.used += n
	p.cfg.Charge(p.used-n, p.used)
}

// retain returns the shared response with this content, and increments its reference count. If there is no such
// response yet, retain creates one from a copy of data.
func (p *Pool) retain(data []byte) *response {
	r := p.shared[keyOf(data)]
	if r == nil {
		r = &response{data: bytes.Clone(data)}
		r.cost = int64(cap(r.data)) + responseOverhead
		p.shared[keyOf(r.data)] = r
		p.use(r.cost)
	}
	r.refs++
	p.use(slotBytes)
	return r
}

// release drops one reference to each response. The caller must then call [Pool.grant].
func (p *Pool) release(responses ...*response) {
	for _, r := range responses {
		if r.cost == 0 {
			continue
		}
		p.use(-slotBytes)
		if r.refs--; r.refs == 0 {
			delete(p.shared, keyOf(r.data))
			p.use(-r.cost)
		}
	}
}

// grant reserves room for waiting queues, serving the clients in round-robin order.
func (p *Pool) grant() {
	for len(p.turns) > 0 && !p.isFull() {
		client := p.turns[0]
		q, rest := p.waiting[client][0], p.waiting[client][1:]
		if p.turns = p.turns[1:]; len(rest) > 0 {
			p.waiting[client], p.turns = rest, append(p.turns, client)
		} else {
			delete(p.waiting, client)
		}
		q.reserved = q.lacks
		p.use(q.reserved)
		close(q.granted)
	}
	if len(p.turns) > 0 {
		p.scheduleReclaim()
	}
}

func (p *Pool) enqueue(q *Queue) {
	if len(p.waiting[q.client]) == 0 {
		p.turns = append(p.turns, q.client)
	}
	p.waiting[q.client] = append(p.waiting[q.client], q)
}

// dequeue removes q from the queues that are waiting for room. It does nothing if q is not waiting.
func (p *Pool) dequeue(q *Queue) {
	if rest := slices.DeleteFunc(p.waiting[q.client], func(w *Queue) bool { return w == q }); len(rest) > 0 {
		p.waiting[q.client] = rest
		return
	}
	delete(p.waiting, q.client)
	p.turns = slices.DeleteFunc(p.turns, func(c quota.Client) bool { return c == q.client })
}

func (p *Pool) scheduleReclaim() {
	if p.timer == nil && len(p.queues) > 0 {
		p.timer = time.AfterFunc(reclaimInterval, p.reclaim)
	}
}

// reclaim frees the memory that stalled watches retain; see invariant 6 in the package documentation.
func (p *Pool) reclaim() {
	if n := p.reclaimStalled(); n > 0 {
		p.cfg.Logger.Warn("memory for watches is short; disconnecting clients that have stopped reading their watches", "watches", n)
	}
}

func (p *Pool) reclaimStalled() (aborted int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.grant()
	displaced, short := p.displaced, p.isHalfFull()
	if p.timer, p.displaced = nil, 0; displaced == 0 && !short {
		return 0
	}
	var stalled []*Queue
	now := time.Now()
	for q := range p.queues {
		if !q.writingSince.IsZero() && now.Sub(q.writingSince) >= stallTime {
			if stalled = append(stalled, q); short {
				q.discardBacklog()
			}
		}
	}
	return p.abort(stalled, displaced)
}

// abort aborts stalled watches, starting with those that retain the most memory. It aborts at least n of them. If the
// pool is full, it continues until one of these conditions is met:
//
//   - It has freed half of p.guaranteed. This limit keeps the clients from all reconnecting at once.
//   - The remaining stalled watches retain at most half of p.guaranteed. Without this limit, abort could
//     disconnect many watches that share one value, which would free almost nothing.
func (p *Pool) abort(stalled []*Queue, n int) (aborted int) {
	var retained int64
	for _, q := range stalled {
		retained += q.share()
	}
	slices.SortFunc(stalled, func(a, b *Queue) int {
		return cmp.Or(cmp.Compare(b.share(), a.share()), a.writingSince.Compare(b.writingSince))
	})
	var excess int64
	if p.isFull() {
		excess = min(retained-p.guaranteed/2, p.guaranteed/2)
	}
	for ; excess > 0 || aborted < min(n, len(stalled)); aborted++ {
		q := stalled[aborted]
		excess -= q.share()
		q.writingSince = time.Time{}
		q.link.Abort()
	}
	return aborted
}
