package load

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	flightKey    = "hot"
	flightObject = "flight/" + flightKey

	failedRun = "failed on purpose: " // begins the error of a function; the ID of the run follows
	gaveUp    = "the caller gave up"
)

// flightWorkload calls one key of a Flight from sessions with different leases, so that the same fault ends some
// of them and only interrupts others. One or two goroutines share a handle, and each calls it once.
//
//	share   a call of Do. Key names the handle, and is its note. Value is the run whose result it got, and Found says
//	        that this was no error. LastValid is set if the session has lasted through the call
//	run     Key; Token; LastValid; Found if it returns a value. The keys of Entries are the handles that waited for it
//	        in the cluster. It fails if its context has reported a loss
func flightWorkload() Workload {
	return Workload{
		Name: "flight", Threads: 1,
		About: "Workers ask a Flight for the same key. Only one function may run at a time. All who wait for it must get its value " +
			"or its error, even if they are partitioned when it returns. If it loses its session, nobody may get its result.",
		Run: func(ctx context.Context, w *Worker) {
			var callers sync.WaitGroup
			for _, ttl := range w.leases() {
				caller := w.fork()
				callers.Go(func() {
					caller.repeat(ctx, func(ctx context.Context) {
						var err error
						if caller.Client, err = w.Client.NewSession(ctx, client.WithTTL(ttl)); err == nil {
							defer caller.Client.Close()
							caller.repeat(ctx, caller.callFlight)
						}
					})
				})
			}
			callers.Wait()
		},
		Final: func(ctx context.Context, w *Worker) error {
			for ctx.Err() == nil {
				if h := w.newFlightHandle(ctx); h != nil {
					return h.do(ctx)
				}
			}
			return fmt.Errorf("call %s: %w", flightObject, ctx.Err())
		},
		Check: checkFlight,
	}
}

func (w *Worker) callFlight(ctx context.Context) {
	h := w.newFlightHandle(ctx)
	if h == nil {
		return
	}
	var calls sync.WaitGroup
	for i := range 1 + w.Rand.IntN(2) {
		if i > 0 && w.Rand.IntN(2) == 0 { // it joins a call that the cluster may have answered
			sleep(ctx, w.randomTime(24*w.Pace))
		}
		patience := time.Hour
		if w.Rand.IntN(8) == 0 {
			patience = w.randomTime(8 * w.Pace)
		}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			_ = h.do(ctx) // the history has the error
		})
	}
	calls.Wait()
}

// A flightHandle is a Flight with the function that its callers pass.
type flightHandle struct {
	name    string
	flight  *client.Flight[string]
	client  *client.Client
	history *history.Recorder
	witness *client.Hold // is valid while the session is in which the handle was made
	takes   time.Duration
	fails   bool
}

// newFlightHandle returns nil if the worker has no valid session.
func (w *Worker) newFlightHandle(ctx context.Context) *flightHandle {
	if w.sessionID(ctx) == "" {
		return nil
	}
	name := fmt.Sprintf("%x", w.Rand.Uint64())
	return &flightHandle{
		name: name, flight: client.NewFlight[string](w.Client, "flight", client.WithNote(name)), client: w.Client,
		history: w.History, witness: w.sessionLock, takes: w.randomTime(12 * w.Pace), fails: w.Rand.IntN(3) == 0,
	}
}

// do returns nil if the call has got the result of a run, even if that is an error.
func (h *flightHandle) do(ctx context.Context) error {
	o := h.history.Call(history.Op{Object: flightObject, Verb: "share", Key: h.name})
	value, err := h.flight.Do(ctx, flightKey, h.run)
	o.Value, o.Found, o.LastValid = value, err == nil, timeIfValid(h.witness)
	outcome := history.OK
	if err != nil {
		if _, run, ok := strings.Cut(err.Error(), failedRun); ok {
			o.Value, err = run, nil
		} else if outcome = history.Failed; ctx.Err() != nil {
			err = fmt.Errorf("%s: %w", gaveUp, err)
		}
	}
	h.history.Return(o, outcome, err)
	return err
}

func (h *flightHandle) run(ctx context.Context, t client.Token) (string, error) {
	o := h.history.Call(history.Op{Object: flightObject, Verb: "run", Key: h.name, Token: uint64(t), Found: !h.fails})
	o.LastValid = keep(ctx, h.witness, h.takes/2)
	if d, err := h.client.Describe(ctx, client.KindOnce, flightObject); err == nil && len(d.Holders) == 1 && d.Holders[0].Token == t {
		for _, waiter := range d.Waiters {
			o.Entries = append(o.Entries, history.Pair{Key: waiter.Note})
		}
	}
	o.LastValid = max(o.LastValid, keep(ctx, h.witness, h.takes/2))
	if cause := context.Cause(ctx); errors.Is(cause, client.ErrLost) {
		h.history.Return(o, history.Failed, cause)
	} else {
		h.history.Return(o, history.OK, nil)
	}
	if h.fails {
		return "", errors.New(failedRun + string(o.ID))
	}
	return string(o.ID), nil
}
