package load

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	onceKeep = 150 * time.Millisecond

	// expiryPeriod is how long all processes call the same function before they move on to the next.
	expiryPeriod = 10 * time.Second
)

// expiryWorkload calls functions whose results expire.
//
//	dokept   Value is the ID of its own run, if the cluster has certainly stored that result
//	run      see onceWorkload
func expiryWorkload() Workload {
	return Workload{
		Name: "expiry", Threads: 1,
		About: "Workers call a function whose result the cluster keeps for a short time. The function must not run again before " +
			"that time has passed, and nobody may get the old result after it has begun to run again.",
		Run: func(ctx context.Context, w *Worker) {
			once := &expiringOnce{w: w}
			w.repeat(ctx, func(ctx context.Context) {
				ctx, cancel := context.WithTimeout(ctx, 2*w.TTL)
				defer cancel()
				once.do(ctx, fmt.Sprintf("expiry/%d", period(expiryPeriod)))
			})
		},
		Final: awaitExpiry,
		Check: checkExpiry,
	}
}

// An expiringOnce keeps the handle of a once between calls, because the handle remembers the result too.
type expiringOnce struct {
	w      *Worker
	object string
	once   *client.Once
}

func (e *expiringOnce) do(ctx context.Context, object string) *history.Op {
	w := e.w
	if e.object != object {
		e.object, e.once = object, w.Client.Once(object, client.WithKeep(onceKeep))
	}
	done, _ := w.record(history.Op{Object: object, Verb: "dokept", Session: w.sessionID(ctx)}, func(o *history.Op) error {
		err := e.once.DoContext(ctx, func(ctx context.Context, t client.Token) (err error) {
			o.Value, err = w.runOnce(ctx, history.Op{Object: object, Verb: "run", Parent: o.ID, Token: uint64(t)}, w.Rand.IntN(4) == 0)
			return err
		})
		// After the loss of its session, a call may succeed because another caller has completed the once.
		if w.confirmSession(o); err != nil || o.Session == "" {
			o.Value = ""
		}
		return err
	})
	return done
}

// awaitExpiry calls the latest function until this worker has completed it twice.
func awaitExpiry(ctx context.Context, w *Worker) error {
	once, object := &expiringOnce{w: w}, fmt.Sprintf("expiry/%d", period(expiryPeriod))
	for completed := 0; completed < 2; sleep(ctx, w.Pace) {
		if ctx.Err() != nil {
			return fmt.Errorf("wait until the result of %s expires: %w", object, context.Cause(ctx))
		}
		if once.do(ctx, object).Value != "" {
			completed++
		}
	}
	return nil
}

func checkExpiry(ops []*history.Op) []Verdict {
	v := Verdict{Checker: "expiry", Object: "expiry"}
	objects := byObject(ops)
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		runs, calls := runsAndResults(objects[object])
		v.Checked += len(runs) + len(calls)
		v.checkRuns(object, runs)
		v.checkKeptResults(runs, calls)
	}
	return withCoverage("expiry", ops, []Verdict{v}, "expired results")
}

// checkKeptResults checks that each stored result lasted for onceKeep, and that no call relied on a result
// after the next run had begun. The runs must be sorted by token.
func (v *Verdict) checkKeptResults(runs, calls []*history.Op) {
	for _, o := range calls {
		explained := false
		for i, run := range runs {
			next := &history.Op{Call: history.Never}
			if i+1 < len(runs) {
				next = runs[i+1]
			}
			explained = explained || run.Found && run.Return <= o.Return && o.Call <= next.Call
			if o.Value != string(run.ID) || next.Call == history.Never {
				continue
			}
			v.count("expired results", 1)
			if next.Call < earliestEnd(run.Return, onceKeep) {
				v.violationf("%s of %s began %v after %s, whose result must be kept for %v.", next, o.Object, time.Duration(next.Call-run.Return), run, onceKeep)
			}
		}
		if !explained {
			v.violationf("%s found %s done, but the cluster cannot have had a result during that call.", o, o.Object)
		}
	}
}
