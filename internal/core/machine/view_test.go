package machine_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
	"coordd.dev/internal/testenv"
)

// In random histories, the searches of a view find what the commands List, Describe and Sessions show.
func TestViewAgainstModel(t *testing.T) {
	reached := map[string]int{}
	for seed := range uint64(testenv.Size(3, 12)) {
		r := rand.New(rand.NewPCG(seed, 25))
		h := newHistory(t, r.IntN, map[string]int{})
		h.focus = focus(seed % uint64(onKeys+1))
		h.run(0)
		for range 15 {
			for range 4 {
				h.step()
			}
			hash := h.machine.Hash()
			all := h.machine.ListObjects(&machine.List{Max: 1_000}).Objects
			for range 5 {
				compareSearch(t, h, all, reached)
			}
			compareWaiters(t, h, all)
			compareSessions(t, h)
			if h.machine.Hash() != hash || t.Failed() {
				t.Fatalf("seed %d, entry %d: the hash was %x and is %x", seed, h.index, hash, h.machine.Hash())
			}
		}
	}
	if testing.Short() {
		return // there are too few histories for all states
	}
	for _, state := range []string{"both sorts on a page", "later page", "of a session", "with a text"} {
		if reached[state] == 0 {
			t.Errorf("no search has reached the state %q", state)
		}
	}
}

func drawSearch(h *history, all []machine.Summary) (s query.ObjectSearch, text string) {
	s.Page = machine.Page{Offset: int64(h.intn(2) * h.intn(5)), Limit: int64(1 + h.intn(2)*h.intn(20))}
	if len(all) == 0 {
		return s, ""
	}
	like := all[h.intn(len(all))]
	if h.intn(3) == 0 {
		s.Kind = like.On.Kind
	}
	if h.intn(3) == 0 {
		s.Prefix = like.On.Name[:1+h.intn(len(like.On.Name))]
	}
	if h.intn(3) == 0 {
		text = strings.ToUpper(like.On.Name[h.intn(len(like.On.Name)):])
	}
	if h.intn(3) == 0 && like.Holder != nil {
		s.Session = like.Holder.Session
	}
	if h.intn(3) == 0 {
		s.Hidden = []core.Kind{core.Limiter}
	}
	s.Contains = query.NewSubstring(text)
	return s, text
}

// modelSearch returns all objects that match a search. The order of equal waits is left open.
func modelSearch(m *machine.Machine, all []machine.Summary, s *query.ObjectSearch, text string) (found []query.FoundObject) {
	for _, o := range all {
		d := m.Describe(o.On)
		own := func(p machine.Party) bool { return s.Session != 0 && p.Session == s.Session }
		holds, waits := slices.ContainsFunc(d.Holders, own), slices.ContainsFunc(d.Waiters, own)
		if s.Kind != 0 && o.On.Kind != s.Kind || slices.Contains(s.Hidden, o.On.Kind) || s.Session != 0 && !holds && !waits ||
			!strings.HasPrefix(o.On.Name, s.Prefix) || !strings.Contains(strings.ToUpper(o.On.Name), text) {
			continue
		}
		f := query.FoundObject{Summary: o, SessionHolds: holds, SessionWaits: waits}
		if len(d.Holders) > 1 {
			f.Holder = &d.Holders[0]
		}
		for _, w := range d.Waiters {
			f.LongestWait = max(f.LongestWait, w.Age)
		}
		found = append(found, f)
	}
	slices.SortStableFunc(found, byWaits(m))
	return found
}

// byWaits orders objects with waiters first, then those with only receivers, then the rest.
func byWaits(m *machine.Machine) func(a, b query.FoundObject) int {
	rank := func(o query.FoundObject) int64 {
		if slices.ContainsFunc(m.Describe(o.On).Waiters, func(p machine.Party) bool { return o.On.Kind != core.Channel || p.Side != core.SideRecv }) {
			return 2
		}
		return min(o.Waiting, 1)
	}
	return func(a, b query.FoundObject) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(b.LongestWait, a.LongestWait))
	}
}

func pageOf[T any](all []T, p machine.Page) []T {
	return all[min(int(p.Offset), len(all)):min(int(p.Offset+p.Limit), len(all))]
}

// foundText formats objects without the slots of their holders.
func foundText(found []query.FoundObject) string {
	var b strings.Builder
	for _, o := range found {
		var holder machine.Party
		if o.Holder != nil {
			holder = *o.Holder
		}
		o.Holder, holder.Slots = nil, nil
		fmt.Fprintln(&b, o, holder)
	}
	return b.String()
}

func compareSearch(t *testing.T, h *history, all []machine.Summary, reached map[string]int) {
	t.Helper()
	if slices.ContainsFunc(all, func(s machine.Summary) bool { return s.Waiting > 100 || s.Holders == 100 }) {
		return // Describe does not show them all
	}
	s, text := drawSearch(h, all)
	view := h.machine.View(0)
	page, everything := query.SearchObjects(view, &s), s
	everything.Page = machine.Page{Limit: 1_000}
	got := query.SearchObjects(view, &everything).Objects
	if want := pageOf(got, s.Page); foundText(page.Objects) != foundText(want) {
		t.Errorf("%+v: the page is\n%swant this part of the whole list:\n%s", s, foundText(page.Objects), foundText(want))
	}
	compareWaits := byWaits(h.machine)
	if !slices.IsSortedFunc(got, compareWaits) {
		t.Errorf("%+v: the longest wait does not come first: %+v", s, got)
	}
	want := modelSearch(h.machine, all, &s, text)
	contended := len(slices.DeleteFunc(slices.Clone(want), func(o query.FoundObject) bool { return o.Waiting == 0 }))
	if page.Total != int64(len(want)) || page.Contended != int64(contended) || len(got) != len(want) {
		t.Fatalf("%+v: %d objects, a total of %d with %d contended; want %d with %d", s, len(got), page.Total, page.Contended, len(want), contended)
	}
	slices.SortFunc(got[:contended], func(a, b query.FoundObject) int { return cmp.Or(compareWaits(a, b), a.On.Compare(b.On)) })
	if foundText(got) != foundText(want) {
		t.Errorf("%+v: found\n%swant\n%s", s, foundText(got), foundText(want))
	}
	for state, is := range map[string]bool{
		"both sorts on a page": s.Offset < int64(contended) && len(page.Objects) > contended,
		"later page":           s.Offset > int64(contended), "of a session": s.Session != 0, "with a text": text != "",
	} {
		if is && len(page.Objects) > 0 {
			reached[state]++
		}
	}
}

func compareWaiters(t *testing.T, h *history, all []machine.Summary) {
	t.Helper()
	view := h.machine.View(0)
	for _, o := range all {
		page := machine.Page{Offset: int64(h.intn(3)), Limit: int64(1 + h.intn(5))}
		want := pageOf(h.machine.Describe(o.On).Waiters, page)
		if got := view.Waiters(o.On, page).Waiters; fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("the waiters of %v on page %v are %+v, want %+v", o.On, page, got, want)
		}
	}
}

func compareSessions(t *testing.T, h *history) {
	t.Helper()
	want := h.machine.View(0).Sessions().Sessions
	page := machine.Page{Offset: int64(h.intn(3)), Limit: int64(1 + h.intn(5))}
	var matches func(core.SessionID, string) bool
	if h.intn(2) == 0 {
		matches = func(id core.SessionID, metadata string) bool { return id%2 == 0 || metadata == "host-1" }
		want = slices.DeleteFunc(want, func(s machine.SessionInfo) bool { return !matches(s.ID, s.Metadata) })
	}
	got, total := query.SearchSessions(h.machine.View(0), page, matches)
	if !slices.Equal(got, pageOf(want, page)) || total != int64(len(want)) {
		t.Errorf("page %v of %d sessions is %+v, want that of %+v", page, total, got, want)
	}
}

// A view includes the time since the last entry, but ends nothing. Later entries do not change it.
func TestViewIsAhead(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	delayed := lockOp("delayed")
	delayed.Wait.LockDelay = minute
	r.frame(s, lockOp("x"))
	r.frame(s+1, lockOp("x"))
	r.frame(r.open(1, machine.MinTTL), delayed)
	r.apply(machine.MinTTL)
	soon, late := r.machine.View(10*ms), r.machine.View(2*minute)
	r.frame(s, endOp(1))

	text := func(v machine.View) string {
		found := query.SearchObjects(v, &query.ObjectSearch{Page: machine.Page{Limit: 2}}).Objects
		session, _ := v.Session(s)
		return fmt.Sprint(found[0].LongestWait/ms, found[0].Holder.Age/ms, session.Remaining/ms,
			found[1].Holder.LockDelayLeft, v.Describe(found[1].On).Holders[0].LockDelayLeft)
	}
	if got, want := text(soon), "510 510 59490 59990000000 59990000000"; got != want {
		t.Errorf("after 10 ms the wait, the hold, the lease and the lock-delay are %s, want %s", got, want)
	}
	if got, want := text(late), "120500 120500 0 1 1"; got != want {
		t.Errorf("after 2 min the wait, the hold, the lease and the lock-delay are %s, want %s", got, want)
	}
}
