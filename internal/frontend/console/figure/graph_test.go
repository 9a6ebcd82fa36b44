package figure

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

// checkLayout checks that the boxes are apart and inside the drawing, and that no arrow can cross one: between
// its two nodes there is only the row of labels, in which it has its own place.
func checkLayout(t *testing.T, g *graph) {
	t.Helper()
	width, height := g.layOut()
	boxes := g.boxes()
	for i, a := range boxes {
		if a.x-a.width/2 < 0 || a.x+a.width/2 > width || a.y < 0 || a.y+a.height > height {
			t.Fatalf("%+v is outside of %d x %d", *a, width, height)
		}
		for _, b := range boxes[:i] {
			if 2*max(a.x-b.x, b.x-a.x) < a.width+b.width && a.y < b.y+b.height && b.y < a.y+a.height {
				t.Fatalf("%+v overlaps %+v", *a, *b)
			}
		}
	}
	for _, e := range g.edges {
		upper, lower := e.ends()
		if 2*max(e.upperX-upper.x, upper.x-e.upperX) > upper.width || 2*max(e.lowerX-lower.x, lower.x-e.lowerX) > lower.width {
			t.Fatalf("the arrow from %s to %s misses a node", e.from.Title, e.to.Title)
		}
		for _, band := range [][2]int{{upper.y + upper.height, e.label.y}, {e.labelRowEnd, lower.y}} {
			if band[1]-band[0] < minEdgeDrop || slices.ContainsFunc(boxes, func(b *box) bool { return b.y < band[1] && band[0] < b.y+b.height }) {
				t.Fatalf("the arrow from %s to %s has no free room at y = %v", e.from.Title, e.to.Title, band)
			}
		}
	}
}

func TestLayoutOfRandomGraphs(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := randomContention(rng, 1+rng.IntN(30), 1+rng.IntN(40), 1+rng.IntN(80))
		objects := 0
		for _, p := range contentionParts(r, Links{}) {
			checkLayout(t, &p.graph)
			objects += len(p.Objects)
		}
		if objects != len(r.Objects) {
			t.Fatalf("seed %d: the parts have %d of %d objects", seed, objects, len(r.Objects))
		}
	}
}

func TestChainPointsDownwards(t *testing.T) {
	p := contentionParts(contention("c holds y", "b waits y", "b holds x", "a waits x", "d waits x", "e waits y"), Links{})[0]
	checkLayout(t, &p.graph)
	for _, e := range p.edges {
		if e.from.y >= e.to.y {
			t.Errorf("the arrow from %s to %s points upwards", e.from.Title, e.to.Title)
		}
	}
}

func TestCycleIsClockwiseRing(t *testing.T) {
	for waits := 1; waits <= 32; waits++ {
		g, _ := refusedCycle(refusedDeadlock(waits).Waits, Links{})
		checkLayout(t, g)
		for i, down := range g.edges[:waits] {
			up := g.edges[2*waits-1-i]
			if down.from.y >= down.to.y || up.from.y <= up.to.y || up.label.y != down.label.y || up.label.x >= down.label.x {
				t.Fatalf("%d waits: step %d does not go down on the right and up on the left", waits, i)
			}
		}
	}
}

func TestLayoutStaysAsTimePasses(t *testing.T) {
	geometry := regexp.MustCompile(` (id|d|transform|width|height)="[^"]*"`)
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := randomContention(rng, 10, 20, 25)
		before := geometry.FindAllString(drawn(t)(Contention(r, sampleLinks)), -1)

		// The server orders by age, so the order changes too.
		slices.Reverse(r.Objects)
		slices.Reverse(r.Clients)
		slices.Reverse(r.Edges)
		for _, e := range r.Edges {
			e.Object, e.Client = int32(len(r.Objects))-1-e.Object, int32(len(r.Clients))-1-e.Client
			e.For = durationpb.New(time.Duration(rng.Int64N(int64(100 * time.Hour))))
		}
		if after := geometry.FindAllString(drawn(t)(Contention(r, sampleLinks)), -1); len(after) == 0 || !slices.Equal(before, after) {
			t.Fatalf("seed %d: the layout has changed", seed)
		}
	}
}

func TestContention(t *testing.T) {
	figures := strings.Split(drawn(t)(Contention(typicalContention(), sampleLinks)), "<figure ")[1:]
	if len(figures) != 3 {
		t.Fatalf("%d figures, want 3", len(figures))
	}
	contains(t, figures[0], `figure-graph deadlock"`, ">Deadlock<", "lock orders/42 and lock stock/7", `href="/object?name=orders%2F42"`,
		"billing-1 pid 1133 (billing)</a> has held it for 2m31s, as part of the deadlock.", "web-1 pid 985 (web)</a> has waited for 1m39s.")
	contains(t, figures[2], ">and 9,997 more<", "It has 9,997 more waiting calls.")
	if rest := strings.ToLower(figures[1] + figures[2]); strings.Contains(rest, "deadlock") || strings.Contains(rest, "figure-cycle") {
		t.Error("a part without a cycle is marked")
	}
}

func TestRefused(t *testing.T) {
	r := refusedDeadlock(4)
	r.Waits[1].Wants, r.Waits[2].Holds[0] = &coordv1.Ref{}, &coordv1.Ref{}
	r.Waits[2].Skipped = 5
	r.Waits[0].Holds = nil
	contains(t, drawn(t)(Refused(r, Links{})), ">Refused<", ">transfer.go:41</tspan>", ">transfer.go:47</tspan>",
		"an object that you do not have permission to read", "continues through 5 more calls")

	g, _ := refusedCycle(r.Waits, Links{})
	checkLayout(t, g)
	var verbs []string
	for _, e := range g.edges {
		verbs = append(verbs, e.Verb)
	}
	want := "was refused, held by, waited for, blocked by, waited for, blocked by, waited for, blocked by, waited for, goes first to"
	if got := strings.Join(verbs, ", "); got != want {
		t.Errorf("the arrows say %s, want %s", got, want)
	}
}

func TestShorten(t *testing.T) {
	for text, want := range map[string]string{
		"orders/42":                         "orders/42",
		"tenants/example/orders/2026/00042": "tenan…26/00042",
		"東京都千代田区丸の内一丁目":                     "東京都…内一丁目",
	} {
		if got := shorten(text, nameSize, 120); got != want {
			t.Errorf("shorten(%q) = %q, want %q", text, got, want)
		}
	}
	for _, letter := range []string{"i", "W", "界", "🔒", "\u0301"} {
		for n := range 100 {
			if got := shorten(strings.Repeat(letter, n), nameSize, 120); textWidth(got, nameSize) > 120 {
				t.Fatalf("%q is too wide", got)
			}
		}
	}
}
