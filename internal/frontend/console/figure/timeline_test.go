package figure

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestTimeline(t *testing.T) {
	fragment := drawn(t)(Timeline(object(5, 4*time.Second, 20*time.Second, 2, 1), sampleLinks))
	contains(t, fragment, "Has held for 20s", "Has waited for 10s", ", released 20s ago", "(its lease expired)", ">now<", ">15s ago<",
		`aria-label="1 current hold of 20s, 2 past holds of up to `, `href="/session?id=1"`)
	if crosses := strings.Count(fragment, "figure-cross"); crosses != 2 {
		t.Errorf("%d crosses, want one for the lost hold and one in the legend", crosses)
	}
}

func TestLongQueueLeavesLanesToThePast(t *testing.T) {
	r := object(1, time.Second, time.Minute, 1, 100)
	r.History[0].Who = who("earlier")
	lanes := timelineLanes(r, Links{})
	if len(lanes) != maxLanes+1 || !strings.HasPrefix(lanes[0].Client, "earlier") || lanes[maxLanes].Client != "90 other clients" {
		t.Errorf("%d lanes from %q to %q", len(lanes), lanes[0].Client, lanes[len(lanes)-1].Client)
	}
}

func TestShortHoldsStayVisibleBesideLongOne(t *testing.T) {
	var bars []*bar
	for _, l := range timelineLanes(object(30, 2*time.Millisecond, time.Hour, 3, 8), Links{}) {
		bars = append(bars, l.Bars...)
	}
	scale := newTimeScale(bars)
	for _, b := range bars {
		if width := scale.x(b.to) - scale.x(b.from); width < 1 {
			t.Errorf("%q is %.2f%% wide", b.Title, width)
		}
	}
}

func TestTimeScaleKeepsOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	anyLength := func() time.Duration { return time.Duration(math.Pow(10, 14*rng.Float64())) }
	for range 2000 {
		var bars []*bar
		var age time.Duration
		for range 1 + rng.IntN(8) {
			b := &bar{Kind: pastHold, to: age + time.Duration(rng.IntN(2))*anyLength()}
			b.from = b.to + anyLength()
			bars, age = append(bars, b), b.from
		}
		scale, right := newTimeScale(bars), 100.0
		for _, b := range bars {
			for _, x := range []float64{scale.x(b.to), scale.x(b.from)} {
				if !(x >= 0 && x <= right+1e-9) {
					t.Fatalf("%+v: %v follows %v", scale, x, right)
				}
				right = x
			}
		}
	}
}
