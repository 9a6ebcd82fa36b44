package replica

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

func TestWatcherIndexAgreesWithFilters(t *testing.T) {
	name, text := rapid.StringMatching(`[aé/]{1,3}`), rapid.StringMatching(`[aé/]{0,2}`)
	kinds := []core.Kind{0, core.Lock, core.Map}
	rapid.Check(t, func(t *rapid.T) {
		x := newWatcherIndex()
		var open []*Watcher
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				w := &Watcher{On: machine.Filter{Kind: rapid.SampledFrom(kinds).Draw(t, "kind"), Name: text.Draw(t, "name")}}
				if rapid.Bool().Draw(t, "by prefix") {
					w.On.Name, w.On.Prefix = "", w.On.Name
				}
				x.add(w)
				open = append(open, w)
			},
			"remove": func(*rapid.T) {
				if len(open) > 0 {
					x.remove(open[0])
					open = open[1:]
				}
			},
			"": func(t *rapid.T) {
				on := core.Object{Kind: rapid.SampledFrom(kinds[1:]).Draw(t, "kind"), Name: name.Draw(t, "name")}
				want := slices.DeleteFunc(slices.Clone(open), func(w *Watcher) bool { return !w.On.Matches(on) })
				got := slices.Collect(x.matching(on))
				if len(got) != len(want) || slices.ContainsFunc(want, func(w *Watcher) bool { return !slices.Contains(got, w) }) {
					t.Fatalf("%v has the watchers %v, want %v", on, got, want)
				}
				if len(slices.Collect(x.all())) != len(open) || len(open) == 0 && len(x.shapes) > 0 {
					t.Fatalf("the index of %d watchers is %+v", len(open), x)
				}
			},
		})
	})
}
