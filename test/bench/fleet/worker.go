package fleet

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	sampleInterval = 200 * time.Millisecond // of the lag and the leases
	maxRetryDelay  = time.Second            // after a failure or a loss
	memoryLimit    = 4 << 30                // 1,000 clients allocate about 3 GiB in the longest scenario
)

type worker struct {
	newClient func(Config) Client
	tls       *tls.Config
	members   []*member
	profile   *os.File // the CPU profile that is being written, or nil

	mu     sync.Mutex
	status Status
}

type member struct {
	Client
	holding atomic.Bool
	atReset atomic.Pointer[time.Time] // its deadline, which the next renewal changes
}

// Serve runs a worker until its input ends. The process must then exit, because the clients are not stopped.
func Serve(ctx context.Context, newClient func(Config) Client, in io.Reader, out io.Writer) error {
	conf, err := LoadTLS(os.Getenv("COORD_CACERT"), os.Getenv("COORD_CERT"), os.Getenv("COORD_KEY"))
	if err != nil {
		return err
	}
	debug.SetGCPercent(-1) // a collection stalls all clients of this process together, which a real fleet never sees
	debug.SetMemoryLimit(memoryLimit)
	w := &worker{newClient: newClient, tls: conf, status: Status{Grants: map[int]uint64{}}}
	for requests := json.NewDecoder(in); requests.More(); {
		var r Request
		if err := requests.Decode(&r); err != nil {
			return fmt.Errorf("read request: %w", err)
		}
		if err := w.handle(ctx, r); err != nil {
			return fmt.Errorf("%s: %w", r.Do, err)
		}
		var status Status
		w.update(func(s *Status) { status, status.Grants = *s, maps.Clone(s.Grants) })
		if err := json.NewEncoder(out).Encode(status); err != nil {
			return fmt.Errorf("write status: %w", err)
		}
	}
	return nil
}

func (w *worker) handle(ctx context.Context, r Request) error {
	switch r.Do {
	case Hold:
		starting := make(chan struct{}, r.Parallel)
		for i := range r.Count {
			m := w.newMember(r.TTL)
			w.members = append(w.members, m)
			go w.hold(ctx, m, fmt.Sprintf("%s/%d", r.Name, i), starting)
		}
		go w.sample(ctx, w.members)
	case Wait:
		w.update(func(s *Status) { delete(s.Grants, r.Client) })
		go w.wait(ctx, w.members[r.Client], r)
	case Reset:
		for _, m := range w.members {
			m.atReset.Store(new(m.Deadline()))
		}
		w.update(func(s *Status) { s.Counters = Counters{Lost: s.Lost} })
	case Profile:
		return w.toggleProfile(r.Name)
	case Report:
	default:
		return errors.ErrUnsupported
	}
	return nil
}

func (w *worker) update(f func(*Status)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.status)
}

func (w *worker) count(c Counters) { w.update(func(s *Status) { s.Add(c) }) }

func (w *worker) newMember(ttl time.Duration) *member {
	m := &member{}
	config := Config{Endpoints: strings.Split(os.Getenv("COORD_ENDPOINTS"), ","), TTL: ttl, TLS: w.tls.Clone()}
	config.TLS.VerifyConnection = func(tls.ConnectionState) error {
		c := Counters{Handshakes: 1}
		if before := m.atReset.Load(); before != nil && !before.IsZero() && m.Deadline().Sub(*before) < sampleInterval {
			c.EarlyHandshakes = 1
		}
		w.count(c)
		return nil
	}
	config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err == nil {
			w.count(Counters{Connections: 1})
		}
		return conn, err
	}
	m.Client = w.newClient(config)
	return m
}

// hold keeps a member holding a lock. It occupies a slot in starting until it has acquired the first one.
func (w *worker) hold(ctx context.Context, m *member, prefix string, starting chan struct{}) {
	starting <- struct{}{}
	started := sync.OnceFunc(func() { <-starting })
	for attempt := 0; ctx.Err() == nil; attempt++ {
		err := m.Hold(ctx, fmt.Sprintf("%s/%d", prefix, attempt), func() {
			m.holding.Store(true)
			w.update(func(s *Status) { s.Holding++ })
			started()
		})
		w.update(func(s *Status) {
			s.LastError = fmt.Sprint(err)
			if m.holding.Swap(false) {
				s.Holding--
				s.Lost++
			} else {
				s.Failures++
			}
		})
		time.Sleep(rand.N(maxRetryDelay))
	}
}

func (w *worker) wait(ctx context.Context, m *member, r Request) {
	token, err := m.Wait(ctx, r.Name)
	if err != nil {
		w.count(Counters{Failures: 1, LastError: err.Error()})
	}
	w.update(func(s *Status) { s.Grants[r.Client] = token })
}

// sample records the lag of this process and the shortest remaining lease.
func (w *worker) sample(ctx context.Context, members []*member) {
	deadlines := make([]time.Time, len(members))
	for ctx.Err() == nil {
		due := time.Now().Add(sampleInterval)
		time.Sleep(sampleInterval)
		now := time.Now()
		c := Counters{Lag: now.Sub(due)}
		var least time.Duration
		w.update(func(s *Status) { least = s.LeaseLeft })
		for i, m := range members {
			if least > 0 && deadlines[i].Sub(now) >= least {
				continue // deadlines never decrease, and reading all of them would add a tenth to the clients' CPU time
			}
			if deadlines[i] = m.Deadline(); m.holding.Load() && !deadlines[i].IsZero() {
				c.Add(Counters{LeaseLeft: max(deadlines[i].Sub(now), 1)})
			}
		}
		w.count(c)
	}
}

func (w *worker) toggleProfile(name string) (err error) {
	if w.profile == nil {
		if w.profile, err = os.Create(name + ".cpu.pprof"); err != nil {
			return err
		}
		return pprof.StartCPUProfile(w.profile)
	}
	pprof.StopCPUProfile()
	if err := w.profile.Close(); err != nil {
		return err
	}
	w.profile = nil
	heap, err := os.Create(name + ".heap.pprof")
	if err != nil {
		return err
	}
	runtime.GC()
	return errors.Join(pprof.WriteHeapProfile(heap), heap.Close())
}
