package limiter_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"golang.org/x/time/rate"
	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/limiter"
)

const second = core.Clock(time.Second)

var api = core.Object{Kind: core.Limiter, Name: "api"}

func tokens(n int64, perSecond float64, burst int64) core.Arm {
	return core.Arm{On: api, N: n, Rate: core.NewRate(perSecond), Limit: burst}
}

func TestAdmit(t *testing.T) {
	for name, c := range map[string]struct {
		arm   core.Arm
		code  core.Code
		value int64
	}{
		"the whole burst":     {tokens(5, 1, 5), 0, 0},
		"more than the burst": {tokens(6, 1, 5), core.Invalid, 5},
		"infinite rate":       {tokens(6, math.Inf(1), 0), 0, 0},
		"no tokens":           {tokens(0, 1, 5), core.Invalid, core.MaxTokens},
		"negative rate":       {tokens(1, -1, 5), core.Invalid, 0},
		"not a number":        {tokens(1, math.NaN(), 5), core.Invalid, 0},
		"negative burst":      {tokens(1, 1, -2), core.Invalid, 0},
		"no settings":         {tokens(1, 0, core.AnyCapacity), core.NotFound, 0},
	} {
		tab := limiter.NewTable()
		code, value := tab.Admit(c.arm)
		if _, stored := tab.Traits(api); code != c.code || value != c.value || stored != (code == 0) {
			t.Errorf("%s: code %d, value %d, stored %v; want %d, %d", name, code, value, stored, c.code, c.value)
		}
	}
}

func TestRatesMatchDespiteRounding(t *testing.T) {
	tab := limiter.NewTable()
	tab.Admit(tokens(1, 7.0/60, 1))
	for perSecond, want := range map[rate.Limit]core.Code{
		rate.Every(time.Minute / 7): 0, 7.001 / 60: core.Mismatch, 0: core.Mismatch, rate.Inf: core.Mismatch,
	} {
		if code, _ := tab.Admit(tokens(1, float64(perSecond), 1)); code != want {
			t.Errorf("rate %v: code %d, want %d", perSecond, code, want)
		}
	}
}

// Rates at both ends of float64 must neither overflow the clock nor produce tokens that are no number.
func TestExtremeRates(t *testing.T) {
	for _, perSecond := range []float64{0, math.SmallestNonzeroFloat64, 1e-12, 1e300, math.MaxFloat64} {
		tab, a := limiter.NewTable(), tokens(core.MaxTokens, perSecond, core.MaxTokens)
		for _, now := range []core.Clock{0, 1 << 62} {
			tab.SetClock(now)
			tab.Adjust(a)
			want := now
			if perSecond < 1 {
				want = core.Never
			}
			if got := tab.ReadyAt(a); got != want || tab.Check() != nil {
				t.Errorf("rate %v: ready at %d, want %d; %v", perSecond, got, want, tab.Check())
			}
		}
	}
}

// Times are rounded to nanoseconds, but the errors must not add up.
func TestNoDrift(t *testing.T) {
	tab, a := limiter.NewTable(), tokens(1, 3, 2)
	tab.Admit(a)
	var now core.Clock
	for range 30_000 + 2 {
		now = tab.ReadyAt(a)
		tab.SetClock(now)
		tab.Commit(core.ID{}, a, 0, nil)
	}
	if now != 10_000*second {
		t.Errorf("30,000 tokens at 3 a second took %v", time.Duration(now))
	}
}

// A reservation keeps its time if earlier ones are cancelled, so a new one must not get the same time.
func TestReserveAfterCancel(t *testing.T) {
	tab, a := limiter.NewTable(), tokens(1, 1, 1)
	for ticket := range uint64(3) { // at 0 s, 1 s and 2 s
		tab.Reserve(a, ticket+1, 0)
	}
	if first, again := tab.Cancel(api, 2), tab.Cancel(api, 2); first != 1 || again != 0 {
		t.Errorf("Cancel freed %d tokens, and then %d", first, again)
	}
	if _, delay := tab.Reserve(a, 4, 0); delay != int64(3*second) {
		t.Errorf("the delay is %v, want 3s", time.Duration(delay))
	}
}

// golang.org/x/time/rate is the model. Rates and times are powers of two, so that nothing is rounded.
func TestAgainstRate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rates := rapid.SampledFrom([]float64{0.5, 1, 4, 8})
		perSecond, burst := rates.Draw(t, "rate"), rapid.Int64Range(1, 6).Draw(t, "burst")
		tab, model := limiter.NewTable(), rate.NewLimiter(rate.Limit(perSecond), int(burst))
		tab.Admit(tokens(1, perSecond, burst))
		now, ticket := time.Unix(0, 0), uint64(0)
		draw := func(t *rapid.T) core.Arm {
			ticket++
			return tokens(rapid.Int64Range(1, 7).Draw(t, "n"), perSecond, burst)
		}
		t.Repeat(map[string]func(*rapid.T){
			"time passes": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(1, 40).Draw(t, "eighths")) * time.Second / 8)
				tab.SetClock(core.Clock(now.UnixNano()))
				for tab.Settle(api) {
				}
			},
			"allow": func(t *rapid.T) {
				a := draw(t)
				code, _ := tab.Admit(a)
				got := code == 0 && tab.Ready(a) == core.Ready && !tab.ReservedAhead(api, ticket)
				if got != model.AllowN(now, int(a.N)) {
					t.Fatalf("allowed: %v", got)
				}
				if got {
					tab.Commit(core.ID{}, a, 0, nil)
				}
			},
			"reserve": func(t *rapid.T) {
				a := draw(t)
				code, delay := tab.Reserve(a, ticket, 0)
				want := model.ReserveN(now, int(a.N))
				if want.OK() != (code == core.Done) || want.OK() && delay != int64(want.DelayFrom(now)) {
					t.Fatalf("code %d, delay %d; want %v, %d", code, delay, want.OK(), want.DelayFrom(now))
				}
			},
			"set the rate": func(t *rapid.T) {
				to := rates.Draw(t, "rate")
				tab.Set(draw(t), new(core.NewRate(to)), nil)
				model.SetLimitAt(now, rate.Limit(to))
			},
			"": func(t *rapid.T) {
				if got, _ := tab.Traits(api); got.Tokens != model.TokensAt(now) {
					t.Fatalf("%v tokens, want %v", got.Tokens, model.TokensAt(now))
				}
				if err := errors.Join(append(tab.Check(), tab.CheckSum())...); err != nil {
					t.Fatal(err)
				}
			},
		})
	})
}
