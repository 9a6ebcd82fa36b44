package client

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// The callers of a key come and go, so their shared wait has no lineage. A caller that has holds declares them in a wait
// of its own, which lets the cluster find deadlocks. These constants keep such waits rare, since each gets the result too.
const (
	declareAfter = 100 * time.Millisecond
	maxDeclaring = 8 // callers of one key
)

// A flightCall gets results for the callers of a key. Its goroutine exits with the client, or when nobody waits and no
// function runs.
//
// A result is already old when it arrives. It is valid only for callers that are known to have joined before the cluster
// decided it; the call asks again for the others.
type flightCall struct {
	group     *flightGroup
	key       string
	once      *Once
	cancel    context.CancelFunc
	declaring chan struct{} // a semaphore of maxDeclaring
	joins     chan struct{} // see notify

	// Guarded by group.mu.
	callers list.List // of *flightCaller, the oldest first
	joined  uint64    // the number of the latest caller
	running bool      // a function has begun, and the cluster has not answered its result
}

// join adds a caller to the call for a key, which it starts if there is none.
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

// detached returns a context with the values of ctx for work that may outlast its caller.
func detached(ctx context.Context) context.Context {
	return ContextWithoutLineage(context.WithoutCancel(ctx))
}

// await returns the result for a caller, which is an error if the caller gives up.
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
			if !c.running { // Shutdown waits for a function, so its callers can have the result
				c.answerLocked(caller, flightResult{err: opError(op, ErrClientClosed)})
			}
			c.group.mu.Unlock()
		}
	}
}

// declareHolds tells the cluster that the holds in ctx wait for the run, and answers the caller if that is a deadlock.
func (c *flightCall) declareHolds(ctx context.Context, caller *flightCaller) {
	sleep(ctx, declareAfter)
	select {
	case c.declaring <- struct{}{}:
		defer func() { <-c.declaring }()
	case <-ctx.Done():
		return
	}
	if err := waitForEvent(ctx, c.once.OnDone()); errors.Is(err, ErrDeadlock) {
		c.answer(caller, flightResult{err: err})
	}
}

// answer gives a caller its result, unless it has one.
func (c *flightCall) answer(caller *flightCaller, r flightResult) {
	c.group.mu.Lock()
	defer c.group.mu.Unlock()
	c.answerLocked(caller, r)
}

// answerLocked also reports whether the caller was still waiting.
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

// endIfUnused removes a call that has neither callers nor a running function. group.mu is held.
func (c *flightCall) endIfUnused() {
	if c.callers.Len() == 0 && !c.running && c.group.calls[c.key] == c {
		delete(c.group.calls, c.key)
		c.cancel()
	}
}

// oldest returns the caller that has waited longest, or nil. group.mu is held.
func (c *flightCall) oldest() (caller *flightCaller) {
	if e := c.callers.Front(); e != nil {
		caller, _ = e.Value.(*flightCaller)
	}
	return caller
}

// serve asks the cluster until there is a result. ctx ends when the call is removed.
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
				c.group.session.conn.pause(ctx, b, run.lost)
			}
		}
	}
}

// ask waits for a result or for the run. It returns the number of the latest caller for which a result is valid.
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

// admitCallers raises upTo for callers that join during a wait, until ctx is cancelled. Answers arrive in log order, so
// if a later call is answered first, the wait was still undecided when that call began.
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

// A flightRun says how a run of a function has ended.
type flightRun struct {
	result   flightResult
	upTo     uint64        // the number of the latest caller that gets the result
	lost     error         // if it is set, the result does not count
	runner   *flightCaller // whose function it was; nil if it ran elsewhere
	panicked any
}

// finish answers the callers. After a lost run they keep waiting.
func (c *flightCall) finish(run flightRun) {
	time.Sleep(shortestKeep) // in virtual time, the next call would still find the result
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

// run calls the function of the oldest caller under h, and sends its result to the cluster.
func (c *flightCall) run(ctx context.Context, h *hold) (run flightRun) {
	defer h.session.release(h) // unless the result has ended it
	c.group.mu.Lock()
	run.runner = c.oldest()
	c.running = run.runner != nil
	c.group.mu.Unlock()
	if run.runner == nil {
		return run
	}
	data, panicked, failure := run.runner.call(h)
	run.panicked, run.upTo = panicked, c.latestCaller()
	var err error
	if failure == nil {
		run.result = decodeFlightResult(c.once.ref, data)
		if err = h.completeOnce(ctx, data, coordv1.OnceEnd_ONCE_END_RETURNED, c.group.cfg.keep); errors.Is(err, ErrLimit) {
			failure = err // or each process that waits would run its function in vain
		}
	}
	if failure != nil {
		run.result = flightResult{err: failure}
		err = h.completeOnce(ctx, encodeFlightError(failure), coordv1.OnceEnd_ONCE_END_RETURNED, shortestKeep)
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

// call calls the function of the caller under h. It does so in a goroutine, which runtime.Goexit may end.
func (caller *flightCaller) call(h *hold) (data []byte, panicked any, err error) {
	ctx, stop := h.within(detached(caller.ctx))
	defer stop()
	err = errGoexit
	var wg sync.WaitGroup
	wg.Go(func() {
		defer func() {
			if panicked = recover(); panicked != nil { // it continues in another goroutine, without this stack
				err = fmt.Errorf("panic: %v", panicked)
				h.session.cfg.network.logger.Error("the function of a flight panicked", "once", h.request.ref.Name, "err", err, "stack", string(debug.Stack()))
			}
		}()
		err = h.session.callBack(func() (err error) {
			data, err = caller.f(ctx, h.Token())
			return err
		})
	})
	wg.Wait()
	return data, panicked, err
}
