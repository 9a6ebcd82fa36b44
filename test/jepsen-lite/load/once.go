package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	// oncePeriod is how long all processes call the same function before they move on to the next.
	oncePeriod = 250 * time.Millisecond

	// finalFunctions is the number of functions that Final calls.
	finalFunctions = 60
)

// errOnPurpose is the error of a function that fails so that another client must run it again.
var errOnPurpose = errors.New("the function failed on purpose")

// onceWorkload calls functions that must run once. The result of a function is the ID of its run.
//
//	do     Found; Value is the result
//	run    Parent is the do; Token; LastValid; Found if the function succeeded
func onceWorkload() Workload {
	return Workload{
		Name: "once", Threads: 2,
		About: "Workers call functions that must run only once. All callers must get the result of the same run. The function must not " +
			"run twice at the same time, and not again after it succeeded.",
		Run: func(ctx context.Context, w *Worker) {
			w.repeat(ctx, func(ctx context.Context) {
				ctx, cancel := context.WithTimeout(ctx, 2*w.TTL)
				defer cancel()
				_ = w.doOnce(ctx, fmt.Sprintf("once/%d", period(oncePeriod)), w.Rand.IntN(4) == 0)
			})
		},
		Final: func(ctx context.Context, w *Worker) error {
			for last, i := period(oncePeriod), int64(0); i < finalFunctions; i++ {
				object := fmt.Sprintf("once/%d", last-i)
				if _, err := w.Client.Describe(ctx, client.KindOnce, object); errors.Is(err, client.ErrNotFound) {
					continue
				}
				if err := w.doOnce(ctx, object, false); err != nil {
					return fmt.Errorf("call a function after the run: %w", err)
				}
			}
			return nil
		},
		Check: checkOnces,
	}
}

// doOnce calls the function with the name object, which only one of the callers runs. With fail, it returns an
// error if this worker runs it.
func (w *Worker) doOnce(ctx context.Context, object string, fail bool) error {
	_, err := w.record(history.Op{Object: object, Verb: "do"}, func(o *history.Op) (err error) {
		f := client.OnceValueContext(w.Client, object, func(ctx context.Context, t client.Token) (string, error) {
			return w.runOnce(ctx, history.Op{Object: object, Verb: "run", Parent: o.ID, Token: uint64(t)}, fail)
		})
		o.Value, err = f(ctx)
		o.Found = err == nil
		return err
	})
	return err
}

func (w *Worker) runOnce(ctx context.Context, o history.Op, fail bool) (string, error) {
	run, err := w.record(o, func(o *history.Op) error {
		o.Session = w.sessionID(ctx)
		sleep(ctx, w.randomTime(4*w.Pace))
		if w.confirmSession(o); ctx.Err() != nil {
			o.LastValid = 0
		}
		if fail {
			return errOnPurpose
		}
		o.Found = true
		return nil
	})
	return string(run.ID), err
}

func checkOnces(ops []*history.Op) []Verdict {
	v := Verdict{Checker: "one result", Object: "once"}
	objects := byObject(ops)
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		runs, calls := runsAndResults(objects[object])
		v.Checked += len(runs) + len(calls)
		v.count("repeated runs", max(0, len(runs)-1))
		v.checkRuns(object, runs)
		v.checkOnceResult(object, runs, calls)
	}
	return withCoverage("once", ops, []Verdict{v}, "completed", "repeated runs")
}

// runsAndResults returns the runs of a function, and the calls that got a result.
func runsAndResults(ops []*history.Op) (runs, calls []*history.Op) {
	for _, o := range ops {
		switch {
		case o.Verb == "run":
			runs = append(runs, o)
		case o.Outcome == history.OK:
			calls = append(calls, o)
		}
	}
	return runs, calls
}

// checkRuns checks that the runs of a function follow each other in the order of their tokens, and that none
// begins while the client of an earlier one knows that it still has the right to run the function. It sorts
// the runs by token.
func (v *Verdict) checkRuns(object string, runs []*history.Op) {
	slices.SortFunc(runs, func(a, b *history.Op) int { return cmp.Compare(a.Token, b.Token) })
	for i, o := range runs {
		for _, before := range runs[:i] {
			switch {
			case o.Token == before.Token:
				v.violationf("%s and %s of %s both have token %d.", before, o, object, o.Token)
			case o.Return < before.Call:
				v.violationf("%s of %s has token %d, but ended before %s with token %d began.", o, object, o.Token, before, before.Token)
			case o.Call < before.LastValid:
				v.violationf("%s of %s began at %d, although %s was valid until %d.", o, object, o.Call, before, before.LastValid)
			}
		}
	}
}

// checkOnceResult checks that all callers got the result of the same run, that they got it after the run had
// returned, and that it was the last run. The runs must be sorted by token.
func (v *Verdict) checkOnceResult(object string, runs, calls []*history.Op) {
	if len(calls) == 0 {
		return
	}
	v.count("completed", 1)
	result := calls[0].Value
	i := slices.IndexFunc(runs, func(o *history.Op) bool { return string(o.ID) == result })
	if i < 0 || !runs[i].Found {
		v.violationf("%s of %s returned %q, which is not the result of a successful run.", calls[0], object, result)
		return
	}
	run := runs[i]
	if last := runs[len(runs)-1]; last != run {
		v.violationf("%s with token %d ran %s again after %s with token %d had succeeded.", last, last.Token, object, run, run.Token)
	}
	for _, o := range calls {
		switch {
		case o.Value != result:
			v.violationf("%s of %s returned %q, but %s returned %q.", o, object, o.Value, calls[0], result)
		case o.Return < run.Return:
			v.violationf("%s of %s returned the result of %s before that run had returned.", o, object, run)
		}
	}
}
