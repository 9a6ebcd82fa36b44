package client_test

import (
	"context"
	"errors"
	"go/ast"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// This sweep interrupts every call in sweptCalls in several ways, at each step of the call. Afterwards the
// result must be truthful, and the client must not hold, wait for or count anything behind the caller's back.

// A sweptCall describes a call that has been prepared in a scene.
type sweptCall struct {
	do func(ctx context.Context) error

	// block makes the call wait until grant is called. It is nil if the call never waits.
	block func() (grant func())

	// wake lets a call that always waits continue. It must be idempotent, and can be nil.
	wake func()

	// tookEffect reports whether the cluster has executed the call. It is nil if there is no lasting effect.
	tookEffect func() bool

	// check makes further checks of the result, and can be nil.
	check func(err error)

	callsBack bool // the call runs interruptedScene.callback
	releases  bool // the call must release its hold, even if its context is done
	local     bool // the call succeeds on a closed client

	stopTime time.Duration // how long an interrupted call waits for the work that it has cancelled
}

type callStep string

const (
	beforeRequest callStep = "before the request"
	inFlight      callStep = "in flight"
	unanswered    callStep = "committed but unanswered"
	whileWaiting  callStep = "while waiting"
	atGrant       callStep = "at the grant"
	inCallback    callStep = "in the callback"
)

func (c sweptCall) steps() []callStep {
	steps := []callStep{beforeRequest, inFlight, unanswered}
	if c.block != nil {
		steps = append(steps, whileWaiting, atGrant)
	}
	if c.callsBack {
		steps = append(steps, inCallback)
	}
	return steps
}

// An interruption is something that can happen to a call.
type interruption struct {
	name      string
	interrupt func(x *interruptedScene)
	errors    []error       // an error must match one of them
	outage    time.Duration // how long the connection stays interrupted afterwards
	cancels   bool          // it cancels the call's context
	closes    bool          // it closes the client
}

func interruptions() []interruption {
	const brief, long = 100 * time.Millisecond, 6 * time.Second // the client waits 5 s for an outcome
	cancel := func(x *interruptedScene) { x.cancel() }
	cancelled := []error{context.Canceled}
	lost := []error{client.ErrLost, client.ErrUnknown, client.ErrCutShort, client.ErrUnavailable}
	closed := []error{client.ErrClientClosed, client.ErrLost}
	closeClient := func(x *interruptedScene) { go func() { x.must(x.c.Close()) }() }
	all := []interruption{
		{"cancellation", cancel, cancelled, brief, true, false},
		{"lost session", func(x *interruptedScene) { x.expire() }, lost, brief, false, false},
		{"revocation", func(x *interruptedScene) { x.revokeSession(false) }, lost, brief, false, false},
		{"Close", closeClient, closed, brief, false, true},
		// The quick tests stop here.
		{"cancellation in an outage", cancel, append(cancelled, client.ErrUnknown), long, true, false},
		{"immediate revocation", func(x *interruptedScene) { x.revokeSession(true) }, lost, brief, false, false},
		{"Close in an outage", closeClient, append(closed, client.ErrUnknown, client.ErrUnavailable), 11 * time.Second, false, true},
	}
	return all[:testenv.Size(4, len(all))]
}

func TestSweepInterruptions(t *testing.T) {
	calls, hasStep := sweptCalls(), map[callStep][]string{}
	onStage(t, func(s *stage) {
		for _, name := range slices.Sorted(maps.Keys(calls)) {
			s.start(name, func(base *scene) {
				for _, at := range calls[name](&interruptedScene{scene: base}).steps() {
					hasStep[at] = append(hasStep[at], name)
				}
			})
			s.running.Wait()
		}
	})
	for _, how := range interruptions() {
		for _, at := range slices.Sorted(maps.Keys(hasStep)) {
			t.Run(how.name+"/"+string(at), func(t *testing.T) {
				onStage(t, func(s *stage) {
					for _, name := range hasStep[at] {
						s.start(name, func(base *scene) {
							x := &interruptedScene{scene: base, how: how, at: at}
							x.play(calls[name](x))
						})
					}
				})
			})
		}
	}
}

func TestSweepHasEveryCall(t *testing.T) {
	covered := []string{ // these only inspect or derive a context, or do not take one
		"ContextWithHold", "ContextWithLineage", "ContextWithToken", "ContextWithoutLineage", "LineageFrom", "TokenFrom", "WithDialer",
	}
	for name := range sweptCalls() {
		name, _, _ = strings.Cut(name, " ")
		covered = append(covered, name)
	}
	for _, name := range exportedFuncs(t, func(f *ast.FuncType) bool { return slices.Contains(identifiers(f.Params), "Context") }) {
		if !slices.Contains(covered, name) {
			t.Errorf("%s takes a context; add it to sweptCalls", name)
		}
	}
}

// An interruptedScene is a scene with one interrupted call.
type interruptedScene struct {
	*scene
	how    interruption
	at     callStep
	cancel context.CancelFunc // cancels the call's context

	kept      []func()     // release what the caller knows that it holds
	callbacks atomic.Int32 // calls of callback
}

// keep arranges to release a hold after the call has returned.
func (x *interruptedScene) keep(release func(context.Context) error) {
	x.kept = append(x.kept, func() { _ = release(context.Background()) }) // the hold might be lost
}

// callback is the function that the call runs. It always succeeds.
func (x *interruptedScene) callback() error {
	if x.callbacks.Add(1) == 1 && x.at == inCallback {
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

func (x *interruptedScene) play(call sweptCall) {
	grant, wake := func() {}, func() {}
	if x.at == whileWaiting || x.at == atGrant {
		grant = call.block()
	}
	if call.wake != nil {
		wake = call.wake
	}
	result := x.interruptCall(call, grant, wake)
	time.Sleep(max(x.how.outage, call.stopTime))
	if x.at == whileWaiting && (x.how.cancels || x.how.closes) && len(result) == 0 {
		x.errorf("the call is still waiting")
	}
	x.reconnect()
	if x.at == whileWaiting {
		grant()
	}
	time.Sleep(time.Second)
	wake()
	select {
	case err := <-result:
		for _, release := range x.kept {
			release()
		}
		time.Sleep(5 * time.Second) // for a new session
		x.checkResult(call, err)
		x.checkNothingLeft()
	case <-time.After(5 * time.Minute):
		x.errorf("the call does not return")
	}
	x.cancel()
}

// interruptCall starts the call, and interrupts it at the scene's step.
func (x *interruptedScene) interruptCall(call sweptCall, grant, wake func()) <-chan error {
	var ctx context.Context
	ctx, x.cancel = context.WithCancel(context.Background())
	result := make(chan error, 1)
	start := func() {
		go func() { result <- call.do(ctx) }()
		settle()
	}
	switch x.at {
	case beforeRequest:
		defer start()
	case inFlight:
		x.writes.shut()
		start()
	case unanswered:
		x.reads.shut()
		start()
		wake()
	case whileWaiting:
		start()
	case atGrant:
		start()
		x.disconnect()
		grant()
	case inCallback:
		start()
		x.writes.shut()
	}
	settle()
	x.how.interrupt(x)
	settle()
	return result
}

func (x *interruptedScene) checkResult(call sweptCall, err error) {
	if err != nil && !slices.ContainsFunc(x.how.errors, func(want error) bool { return errors.Is(err, want) }) {
		x.errorf("unexpected error: %v", err)
	}
	if call.tookEffect != nil && !errors.Is(err, client.ErrUnknown) && call.tookEffect() != (err == nil) {
		x.errorf("the call returned %v, but took effect: %v", err, err != nil)
	}
	if call.callsBack && err == nil && x.callbacks.Load() == 0 {
		x.errorf("the call succeeded without running its function")
	}
	switch early := x.at == beforeRequest || x.at == whileWaiting; {
	case !early:
	case x.how.cancels && call.releases:
		if err != nil {
			x.errorf("a release with a cancelled context failed: %v", err)
		}
	case x.how.cancels || x.how.closes && !call.local:
		if err == nil || errors.Is(err, client.ErrUnknown) || x.callbacks.Load() > 0 {
			x.errorf("the call returned %v after %d callbacks, want a definite error and none", err, x.callbacks.Load())
		}
	}
	if call.check != nil {
		call.check(err)
	}
}

// checkNothingLeft checks that the client has no holds, waiters or calls, and that it still works.
func (x *interruptedScene) checkNothingLeft() {
	d := x.describe()
	if slices.ContainsFunc(append(d.Holders, d.Waiters...), func(h client.Holder) bool { return h.Name == x.name }) {
		x.errorf("the client still holds or waits for the %v", x.kind)
	}
	if x.c.Session().Context().Err() != nil && errors.Is(x.c.Ping(context.Background()), client.ErrClientClosed) {
		return
	}
	if n := x.c.Calls(); n != 0 {
		x.errorf("the client still has %d calls", n)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	x.must(x.c.Shutdown(ctx)) // fails if the client still counts a hold or a task
}
