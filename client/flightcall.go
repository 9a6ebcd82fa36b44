package client

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/platform/sleep"
)

// These constants limit the extra requests that a Flight sends for deadlock detection.
//
// To detect deadlocks, the cluster needs to know which locks each waiting goroutine holds. Normally
// the goroutine's request lists them. In a Flight, however, all goroutines that wait for a key share
// one request, and they can join or leave after it is sent. Each goroutine that holds locks therefore
// sends an extra request to list them. This is costly, because every response contains a copy of the
// result. If there are too many such goroutines, they take turns. A deadlock persists, so it is
// detected when its goroutine's turn comes.
const (
	declareAfter = 100 * time.Millisecond
	declareTurn  = 500 * time.Millisecond // average length of a turn
	maxDeclaring = 8                      // maximum number of concurrent extra requests per key
)

// A flightCall fetches results on behalf of all local callers of one key. Its goroutine exits when the
// client closes, or when there are no callers and no running function.
//
// A caller may share a result only if the caller joined before the result was produced, because an
// older result might be stale. If the flightCall cannot tell which happened first, it sends a new
// request for that caller.
type flightCall struct {
	group     *flightGroup
	key       string
	once      *Once
	cancel    context.CancelFunc
	declaring chan struct{} // semaphore for maxDeclaring
	declarers atomic.Int64  // callers that have or want a turn
	joins     chan struct{} // see notify

	// Guarded by group.mu.
	callers list.List // of *flightCaller, the oldest first
	joined  uint64    // the number of the latest caller
	running bool      // a function has started and its result is not confirmed yet
}

// join adds a caller to the key's flightCall, starting one if necessary.
func (g *flightGroup) join(key string, once *Once, caller *flightCaller) *flightCall {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.calls[key]
	if c == nil {
		ctx, cancel := context.WithCancel(servedUntilClose(detached(caller.ctx)))
		c = &flightCall{group: g, key: key, once: once, cancel: cancel, declaring: make(chan struct{}, maxDeclaring), joins: make(chan struct{}, 1)}
		g.calls[key] = c
		go c.serve(ctx)
	}
	c.joined++
	caller.number, caller.place = c.joined, c.callers.PushBack(caller)
	notify(c.joins)
	return c
}

func (c *flightCall) latestCaller() uint64 {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	return c.joined
}

// detached returns a context for work that may outlast its caller. The context keeps the values of ctx, except for
// the lineage, and is never cancelled.
func detached(ctx context.Context) context.Context {
	return ContextWithoutLineage(context.WithoutCancel(ctx))
}

// await waits for the caller's result. If await is interrupted, the result contains an error.
func (c *flightCall) await(ctx context.Context, op string, caller *flightCaller) flightResult {
	s := c.group.session
	if lineageOf(ctx) != nil {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		wg.Go(func() { c.declareHolds(ctx, caller) })
	}
	for refusal := s.refusal(ctx); ; refusal = nil {
		select {
		case r := <-caller.result:
			return r
		case <-ctx.Done():
			c.answer(caller, flightResult{err: contextEnded(ctx, op, s.outage())})
			return <-caller.result
		case <-refusal:
			c.group.mu.Lock()
			if !c.running { // Shutdown lets a running function finish, so keep waiting for it
				c.answerLocked(caller, flightResult{err: opError(op, ErrClientClosed)})
			}
			c.group.mu.Unlock()
		}
	}
}

// declareHolds tells the cluster which locks the caller holds while it waits for this flight. If the
// cluster detects a deadlock, the caller receives a deadlock error.
func (c *flightCall) declareHolds(ctx context.Context, caller *flightCaller) {
	sleep.For(ctx, declareAfter)
	c.declarers.Add(1)
	defer c.declarers.Add(-1)
	for ctx.Err() == nil {
		select {
		case c.declaring <- struct{}{}:
			c.declareForTurn(ctx, caller)
			<-c.declaring
		case <-ctx.Done():
		}
	}
}

// declareForTurn keeps the caller's extra request open until it ends or another caller needs a turn.
// Turns vary in length, so that the turns of callers in different flights eventually coincide.
func (c *flightCall) declareForTurn(ctx context.Context, caller *flightCaller) {
	var wg sync.WaitGroup
	defer wg.Wait()
	turn, end := context.WithCancel(ctx)
	defer end()
	wg.Go(func() {
		defer end()
		if err := waitForEvent(turn, c.once.OnDone()); errors.Is(err, ErrDeadlock) {
			c.answer(caller, flightResult{err: err})
		}
	})
	for {
		sleep.For(ctx, declareTurn/2+rand.N(declareTurn))
		if ctx.Err() != nil || turn.Err() != nil || c.declarers.Load() > maxDeclaring {
			return
		}
	}
}

// answer delivers r to the caller, unless the caller already has a result.
func (c *flightCall) answer(caller *flightCaller, r flightResult) {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	c.answerLocked(caller, r)
}

// answerLocked is like answer, but requires group.mu to be held. It reports whether r was delivered.
func (c *flightCall) answerLocked(caller *flightCaller, r flightResult) bool {
	if caller.place == nil {
		return false
	}
	c.callers.Remove(caller.place)
	caller.place = nil
	caller.result <- r
	c.endIfUnused()
	return true
}

// endIfUnused removes a call that has neither callers nor a running function.
// The caller must hold group.mu.
func (c *flightCall) endIfUnused() {
	if c.callers.Len() == 0 && !c.running {
		c.unlist()
		c.cancel()
	}
}

// unlist makes future callers start a new flightCall. The caller must hold group.mu.
func (c *flightCall) unlist() {
	if c.group.calls[c.key] == c {
		delete(c.group.calls, c.key)
	}
}

// isolate is called when a function hangs. It makes current and future callers use a new flightCall. Only the
// caller that supplied the function (runner) stays, because its function must not be called twice concurrently.
func (c *flightCall) isolate(runner *flightCaller) {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	c.unlist()
	for e := c.callers.Front(); e != nil; {
		caller, _ := e.Value.(*flightCaller)
		if e = e.Next(); caller != runner {
			c.answerLocked(caller, flightResult{evicted: true})
		}
	}
}

// oldest returns the caller that has waited longest, or nil.
// The caller must hold group.mu.
func (c *flightCall) oldest() (caller *flightCaller) {
	if e := c.callers.Front(); e != nil {
		caller, _ = e.Value.(*flightCaller)
	}
	return caller
}

// serve requests results until ctx is cancelled, which happens when the flightCall is removed.
func (c *flightCall) serve(ctx context.Context) {
	for b := new(backOff); ctx.Err() == nil; {
		ask := &onceCase{once: c.once}
		switch upTo, err := c.ask(ctx, ask); {
		case err != nil:
			c.finish(flightRun{result: flightResult{err: err}, upTo: c.latestCaller()})
		case ask.hold == nil:
			c.finish(flightRun{result: decodeFlightResult(c.once.ref, ask.result.data), upTo: upTo})
		default:
			run := c.run(ctx, ask.hold)
			if c.finish(run); run.lost != nil {
				c.group.session.pause(ctx, b, run.lost)
			}
		}
	}
}

// ask waits until a result is available or this client is chosen to run the function.
//
// Callers that joined late must not use the result, because it might be stale. To identify them, the
// flightCall numbers callers as they join, and ask returns the number of the last caller that may use
// the result.
func (c *flightCall) ask(ctx context.Context, ask *onceCase) (upTo uint64, err error) {
	var wait atomic.Pointer[call]
	var wg sync.WaitGroup
	waiting, stop := context.WithCancel(ctx)
	upTo = c.latestCaller()
	_, err = selectCase(ctx, selectOptions{sent: func(sent *call) {
		if wait.Swap(sent) == nil {
			wg.Go(func() { upTo = c.admitCallers(waiting, &wait, upTo) })
		}
	}}, ask)
	stop()
	wg.Wait()
	return upTo, err
}

// admitCallers lets new callers share the result of a request that is already pending. It runs until
// ctx is cancelled, and then returns the number of the last caller that it admitted.
//
// A new caller may share the result only if the cluster has not produced it yet. To check this,
// admitCallers sends a no-op and waits for the response. Responses arrive in log order, so any
// existing result arrives first. If the shared request is still pending at that point, the caller
// joined in time.
func (c *flightCall) admitCallers(ctx context.Context, wait *atomic.Pointer[call], upTo uint64) uint64 {
	s := c.group.session
	for ctx.Err() == nil {
		if latest := c.latestCaller(); latest > upTo {
			if _, err := s.invoke(ctx, c.once.ref.String(), clientsession.ClassRead, noopOp()); err == nil && s.isOpen(wait.Load()) {
				upTo = latest
			}
		}
		select {
		case <-c.joins:
		case <-ctx.Done():
		}
	}
	return upTo
}

// A flightRun is the outcome of running a flight's function.
type flightRun struct {
	result   flightResult
	upTo     uint64        // the number of the latest caller that gets the result
	lost     error         // if non-nil, the result must be discarded
	runner   *flightCaller // the caller that supplied the function; nil if it ran elsewhere
	panicked any
}

// finish delivers the function's result to the waiting callers, except those that joined too late. If
// the hold was lost while the function was running, the result is discarded and all callers keep
// waiting.
func (c *flightCall) finish(run flightRun) {
	time.Sleep(shortestKeep) // let the result expire even under synctest's fake clock
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	if run.panicked != nil && !c.answerLocked(run.runner, flightResult{panicked: run.panicked}) {
		panic(run.panicked)
	}
	for run.lost == nil && c.callers.Len() > 0 && c.oldest().number <= run.upTo {
		c.answerLocked(c.oldest(), run.result)
	}
	c.running = false
	c.endIfUnused()
}

// run executes the function of the longest-waiting caller while holding h, and sends the result to the
// cluster.
func (c *flightCall) run(ctx context.Context, h *hold) (run flightRun) {
	defer h.session.release(h) // a no-op if the result was stored
	c.group.mu.Lock()
	run.runner = c.oldest()
	c.running = run.runner != nil
	c.group.mu.Unlock()
	if run.runner == nil {
		return run
	}
	data, panicked, failure := c.call(run.runner, h)
	run.panicked, run.upTo = panicked, c.latestCaller()
	var err error
	if failure == nil {
		run.result = decodeFlightResult(c.once.ref, data)
		if err = h.completeOnce(ctx, data, c.group.cfg.keep); errors.Is(err, ErrLimit) {
			failure = err // share the error, or every waiter would rerun the function and hit the same limit
		}
	}
	if failure != nil {
		run.result = flightResult{err: failure}
		err = h.completeOnce(ctx, encodeFlightError(failure), shortestKeep)
	}
	switch {
	case err == nil:
	case errors.Is(err, ErrLimit), errors.Is(err, ErrForbidden), errors.Is(err, ErrClientClosed):
		run.result = flightResult{err: errors.Join(failure, err)}
	default:
		run.lost = err
	}
	return run
}

// call runs the caller's function while holding h. It uses a separate goroutine in case the function
// hangs or calls runtime.Goexit.
func (c *flightCall) call(caller *flightCaller, h *hold) (data []byte, panicked any, err error) {
	ctx, stop := h.within(detached(caller.ctx))
	defer stop()
	err = errGoexit
	patience, returned := endingAfter(ctx, hungAfter)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer returned()
		defer func() {
			if panicked = recover(); panicked != nil { // log the stack, which is lost when another goroutine re-panics
				err = fmt.Errorf("panic: %v", panicked)
				h.session.cfg.network.Logger.Error("flight function panicked", "once", h.request.ref.Name, "err", err, "stack", string(debug.Stack()))
			}
		}()
		err = h.callBack(ctx, func() (err error) {
			data, err = caller.f(ctx, h.Token())
			return err
		})
	})
	if <-patience.Done(); errors.Is(context.Cause(patience), ErrLost) {
		c.isolate(caller)
	}
	wg.Wait()
	return data, panicked, err
}
