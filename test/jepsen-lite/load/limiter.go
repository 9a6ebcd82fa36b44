package load

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	limiterRate  = 20 // tokens a second; the workers ask for many times as much
	limiterBurst = 5

	// changingLimiter is set to rates up to limiterRate. No such change may add tokens.
	changingLimiter = "limiter/changing"

	// longestWindow keeps the time of checkRate linear in the length of the run.
	longestWindow = time.Minute
)

// limiterWorkload takes tokens in all ways. Each of these operations returns when its caller may use N tokens:
//
//	allow, wait   no other fields
//	reserve       includes the delay of the reservation
//	adjust        takes N-1 tokens with Adjust, and then waits for one more, so that the debt is paid
//
// The others take nothing:
//
//	cancel        reserves tokens and cancels the reservation
//	setlimit      N is the new rate
func limiterWorkload() Workload {
	return Workload{
		Name: "limiter", Threads: 2,
		About: "Workers take tokens of a limiter with Allow, Wait, Reserve and Adjust, cancel reservations, and change the rate. In " +
			"no period may they get more than the burst and what the rate adds on a clock that is 5% fast.",
		Check: checkLimiters,
	}.withObjects(client.KindLimiter, []string{"limiter/fixed", changingLimiter}, func(ctx context.Context, w *Worker, object string) {
		w.useLimiter(ctx, object)
	})
}

func (w *Worker) useLimiter(ctx context.Context, object string) {
	l := w.Client.Limiter(object, limiterRate, limiterBurst)
	verb, n, call := "wait", 1+w.Rand.IntN(3), l.WaitN
	switch choice := w.Rand.IntN(16); {
	case choice < 3:
		verb, call = "allow", l.AllowContext
	case choice < 6:
		verb, call = "reserve", func(ctx context.Context, n int) error {
			r, err := l.ReserveContext(ctx, n)
			if err == nil {
				sleep(ctx, r.Delay())
			}
			return cmp.Or(err, ctx.Err())
		}
	case choice == 6:
		verb, call = "cancel", func(ctx context.Context, n int) error {
			r, err := l.ReserveContext(ctx, n)
			r.Cancel()
			return err
		}
	case choice == 7:
		verb, call = "adjust", func(ctx context.Context, n int) error { return cmp.Or(l.Adjust(ctx, n-1), l.Wait(ctx)) }
	case choice == 8 && object == changingLimiter:
		verb, n = "setlimit", limiterRate-w.Rand.IntN(2)
		call = func(ctx context.Context, n int) error { return l.SetLimitContext(ctx, client.Limit(n)) }
	case choice < 12:
		short, cancel := w.waitContext(ctx)
		defer cancel()
		ctx = short
	}
	_, _ = w.recordCautiously(history.Op{Object: object, Verb: verb, N: int64(n)}, func(*history.Op) error { return call(ctx, n) })
}

func checkLimiters(ops []*history.Op) []Verdict {
	objects := byObject(ops)
	var verdicts []Verdict
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		v := Verdict{Checker: "rate", Object: object}
		var grants []*history.Op
		for _, o := range objects[object] {
			switch {
			case o.Verb == "allow" && o.Outcome == history.Failed:
				v.count("refusals", 1)
			case o.Verb != "cancel" && o.Verb != "setlimit" && o.Outcome == history.OK:
				grants = append(grants, o)
				v.count("tokens", int(o.N))
			}
		}
		v.checkRate(grants)
		verdicts = append(verdicts, v)
	}
	return withCoverage("limiter", ops, verdicts, "tokens", "refusals")
}

// checkRate checks each window from the call of one grant to the return of another. It counts only the grants
// that lie completely within the window, because answers that a fault has delayed may all arrive at once.
func (v *Verdict) checkRate(grants []*history.Op) {
	v.Checked = len(grants)
	byReturn := slices.SortedFunc(slices.Values(grants), func(a, b *history.Op) int { return cmp.Compare(a.Return, b.Return) })
	for _, first := range grants {
		for byReturn[0].Return < first.Call {
			byReturn = byReturn[1:]
		}
		tokens := int64(0)
		for _, last := range byReturn {
			window := time.Duration(last.Return - first.Call)
			if window > longestWindow {
				break
			}
			if last.Call >= first.Call {
				tokens += last.N
			}
			if most := limiterBurst + limiterRate*FastestClock*window.Seconds(); float64(tokens) > most {
				v.violationf("%s gave %d tokens in the %v from %s to %s, but its rate and burst allow %.1f.", v.Object, tokens, window, first, last, most)
				break
			}
		}
	}
}
