package watchbuffer

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
)

const (
	poolBytes  = 8 << 20
	guaranteed = poolBytes / 8
	valueBytes = 60_000
	oneValue   = 70_000 // more than the cost of a response with such a value
)

// A testPool is a pool whose node is short of memory unless roomy is set.
type testPool struct {
	*Pool
	t             *testing.T
	charged, peak atomic.Int64
	roomy         atomic.Bool
	watches       sync.WaitGroup
}

func newTestPool(t *testing.T) *testPool {
	p := &testPool{t: t}
	p.Pool = New(Config{
		MaxBytes: poolBytes, Logger: slog.New(slog.DiscardHandler),
		Charge:    func(before, after int64) { p.peak.Store(max(p.peak.Load(), p.charged.Add(after-before))) },
		Exhausted: func() bool { return !p.roomy.Load() },
	})
	t.Cleanup(func() {
		p.watches.Wait()
		if n := len(p.shared) + len(p.waiting) + len(p.turns); n != 0 || p.charged.Load() != 0 {
			t.Errorf("without watches, the pool has %d entries and is charged %d bytes", n, p.charged.Load())
		}
	})
	return p
}

// A testWatch is a stream whose client takes some time to read each response.
type testWatch struct {
	grpc.ServerStream
	ctx      context.Context
	delay    time.Duration
	received atomic.Int64
}

const never = 24 * time.Hour

func (w *testWatch) Context() context.Context { return w.ctx }
func (w *testWatch) aborted() bool            { return w.ctx.Err() != nil }

func (w *testWatch) SendMsg(m any) error {
	if _, err := m.(*Message).Text(func(proto.Message) ([]byte, error) { return make([]byte, 100), nil }); err != nil {
		return err
	}
	select {
	case <-time.After(w.delay):
		w.received.Add(1)
		m.(*Message).Free()
	case <-w.ctx.Done():
	}
	return nil
}

// send starts a watch that sends one response, whose content depends on the revision.
func (p *testPool) send(client string, revision, size int, delay time.Duration, window *semaphore.Weighted) *testWatch {
	ctx, abort := context.WithCancel(p.t.Context())
	w, q := &testWatch{ctx: ctx, delay: delay}, p.NewQueue(quota.Principal(client), Link{Abort: abort, Window: window})
	p.watches.Go(func() {
		defer q.Close()
		for added := false; !added; {
			var err error
			added, err = q.Add(&coordv1.WatchResponse{Revision: uint64(revision), Changes: []*coordv1.ObjectChange{{Data: make([]byte, size)}}})
			if err != nil || q.Flush(w) != nil {
				return
			}
		}
	})
	synctest.Wait()
	return w
}

// sendDistinct starts n watches of client "a" with different large responses.
func (p *testPool) sendDistinct(n int, delay time.Duration) (watches []*testWatch) {
	for i := range n {
		watches = append(watches, p.send("a", 1_000+i, valueBytes, delay, nil))
	}
	return watches
}

func tally(watches ...*testWatch) string {
	synctest.Wait()
	var received, aborted int64
	for _, w := range watches {
		if received += w.received.Load(); w.aborted() {
			aborted++
		}
	}
	return fmt.Sprintf("%d received, %d aborted", received, aborted)
}

func (p *testPool) want(want string, watches ...*testWatch) {
	p.t.Helper()
	if got := tally(watches...); got != want {
		p.t.Errorf("%s, want %s", got, want)
	}
}

func (p *testPool) wantPeak(least, most int64) {
	p.t.Helper()
	if peak := p.peak.Load(); peak < least || peak > most {
		p.t.Errorf("the pool held up to %d bytes, want %d to %d", peak, least, most)
	}
}

func TestBurstWaitsForRoom(t *testing.T) {
	for roomy, limit := range map[bool]int64{false: guaranteed, true: poolBytes} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t)
			p.roomy.Store(roomy)
			watches := p.sendDistinct(300, stallTime-time.Millisecond)
			time.Sleep(time.Minute)
			p.want("300 received, 0 aborted", watches...)
			p.wantPeak(limit, limit+2*oneValue)
		})
	}
}

func TestStalledWatchesStayWhileThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t)
		p.roomy.Store(true)
		watches := p.sendDistinct(100, never)
		p.Reclaim(false)
		time.Sleep(time.Minute)
		p.want("0 received, 0 aborted", watches...)

		p.roomy.Store(false)
		p.Reclaim(false)
		time.Sleep(time.Minute)
		p.want("0 received, 8 aborted", watches...) // half of the guaranteed amount
	})
}

// Aborting watches that share a value would free almost nothing.
func TestCrowdWithOneValueIsSpared(t *testing.T) {
	for delay, want := range map[time.Duration]string{time.Second: "20 received, 0 aborted", never: "0 received, 8 aborted"} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestPool(t)
			var crowd []*testWatch
			for range 500 {
				crowd = append(crowd, p.send("b", 1, valueBytes, never, nil))
			}
			p.wantPeak(valueBytes, oneValue+500*slotBytes)
			time.Sleep(time.Minute)
			others := p.sendDistinct(20, delay)
			time.Sleep(time.Minute)
			p.want("0 received, 0 aborted", crowd...)
			p.want(want, others...)
		})
	}
}

func TestStalledClientDoesNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPool(t)
		p.sendDistinct(500, never)
		p.want("1 received, 0 aborted", p.send("a", 1, SmallBytes-100, 0, nil))
		large := p.send("b", 2, valueBytes, 0, nil)
		p.want("0 received, 0 aborted", large)
		time.Sleep(stallTime + reclaimInterval)
		p.want("1 received, 0 aborted", large)
		p.wantPeak(guaranteed, guaranteed+2*oneValue)
	})
}

// A probedConn calls a function when it is read.
type probedConn struct {
	net.Conn
	onRead func()
}

func (c probedConn) Read([]byte) (int, error) { c.onRead(); return 0, io.EOF }

func TestThrottledConnectionWaitsForThePool(t *testing.T) {
	p := New(Config{})
	var released atomic.Bool
	conn := p.Throttle(probedConn{onRead: func() {
		if !released.Load() {
			t.Error("the connection was read while the pool was busy")
		}
	}})
	var reading sync.WaitGroup
	p.mu.Lock()
	reading.Go(func() { _, _ = conn.Read(nil) })
	for range 100 {
		runtime.Gosched()
	}
	released.Store(true)
	p.mu.Unlock()
	reading.Wait()
}

func TestWindowLimitsResponsesInTransit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, window := newTestPool(t), semaphore.NewWeighted(2*oneValue)
		var watches []*testWatch
		for range 4 {
			watches = append(watches, p.send("a", 1, valueBytes, time.Millisecond, window))
		}
		time.Sleep(time.Millisecond)
		p.want("2 received, 0 aborted", watches...)
		time.Sleep(time.Millisecond)
		p.want("4 received, 0 aborted", watches...)

		p.send("a", 1, valueBytes, never, window)
		p.send("a", 1, valueBytes, never, window)
		p.want("1 received, 0 aborted", p.send("a", 1, 1, 0, window))
		behind := p.send("a", 1, valueBytes, 0, window)
		p.want("0 received, 0 aborted", behind)
		time.Sleep(windowTime)
		p.want("1 received, 0 aborted", behind)
	})
}
