package latch_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/latch"
)

// modelNames are the names of the objects in the random tests, in order.
var modelNames = []string{"a", "aa", "b"}

// A groupModel has a list entry for each single one that was added to a wait group. It has no
// balances and counters, and looks through the list for each question.
type groupModel struct {
	added    []addedOne
	cutShort []string // names of groups
}

type addedOne struct {
	group   string
	session core.SessionID
	since   uint64 // when the balance of the session became positive
}

func (m *groupModel) clone() groupModel {
	return groupModel{slices.Clone(m.added), slices.Clone(m.cutShort)}
}

func (m *groupModel) count(group string) (n int64) {
	for _, a := range m.added {
		if a.group == group {
			n++
		}
	}
	return n
}

func (m *groupModel) isCutShort(group string) bool { return slices.Contains(m.cutShort, group) }

func (m *groupModel) forgetCut(group string) {
	m.cutShort = slices.DeleteFunc(m.cutShort, func(name string) bool { return name == group })
}

func (m *groupModel) add(s core.SessionID, group string, n int64, now uint64) {
	if n > 0 && m.count(group) == 0 {
		m.forgetCut(group)
	}
	for _, a := range m.added {
		if a.group == group && a.session == s {
			now = a.since
		}
	}
	for range n {
		m.added = append(m.added, addedOne{group, s, now})
	}
}

// done settles one: of the session itself if possible, else of the oldest balance. It returns false
// if the counter is at zero.
func (m *groupModel) done(s core.SessionID, group string) bool {
	best := -1
	for i, a := range m.added {
		if a.group != group {
			continue
		}
		if a.session == s {
			best = i
			break
		}
		if best < 0 || a.since < m.added[best].since {
			best = i
		}
	}
	if best >= 0 {
		m.added = slices.Delete(m.added, best, best+1)
	}
	return best >= 0
}

// leave subtracts all that a session has added, and returns the groups that this cuts short.
func (m *groupModel) leave(s core.SessionID) (groups []core.Object) {
	for _, name := range modelNames {
		isOfSession := func(a addedOne) bool { return a.session == s && a.group == name }
		if slices.ContainsFunc(m.added, isOfSession) {
			m.added = slices.DeleteFunc(m.added, isOfSession)
			m.forgetCut(name)
			m.cutShort = append(m.cutShort, name)
			groups = append(groups, group(name))
		}
	}
	return groups
}

// balances returns a line for each balance of a group, in the order in which they became positive.
func (m *groupModel) balances(group string) (lines []string) {
	count, sessions := map[core.SessionID]int64{}, map[uint64]core.SessionID{}
	for _, a := range m.added {
		if a.group == group {
			count[a.session]++
			sessions[a.since] = a.session
		}
	}
	for _, since := range slices.Sorted(maps.Keys(sessions)) {
		lines = append(lines, fmt.Sprint(sessions[since], count[sessions[since]]))
	}
	return lines
}

// TestGroupsMatchModel does random operations on Groups and on the model. Their answers must be
// equal, and copies of the Groups must not change.
func TestGroupsMatchModel(t *testing.T) { rapid.Check(t, checkGroups) }

// FuzzGroups is TestGroupsMatchModel with operations that the fuzzer chooses.
func FuzzGroups(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkGroups)) }

func checkGroups(t *rapid.T) {
	r, m, now := latch.NewGroups(), groupModel{}, uint64(0)
	copied, copiedModel := r.Copy(), groupModel{}
	drawName := func(t *rapid.T) string { return rapid.SampledFrom(modelNames).Draw(t, "name") }
	drawSession := func(t *rapid.T) core.SessionID {
		return core.SessionID(rapid.IntRange(1, 3).Draw(t, "session"))
	}
	add := func(t *rapid.T) {
		now++
		s, name, n := drawSession(t), drawName(t), rapid.Int64Range(0, 4).Draw(t, "n")
		code, value := r.Add(s, group(name), n, now)
		m.add(s, name, n, now)
		if want := m.count(name); n > 0 && (code != core.Done || value != want) {
			t.Fatalf("session %v adds %d to %s: code %d, counter %d, want %d", s, n, name, code, value, want)
		}
	}
	done := func(t *rapid.T) {
		now++
		s, name, n := drawSession(t), drawName(t), rapid.Int64Range(1, 6).Draw(t, "n")
		before, want := m.clone(), core.Done
		for range n {
			if !m.done(s, name) && !m.isCutShort(name) {
				m, want = before, core.Invalid
				break
			}
		}
		code, value := r.Add(s, group(name), -n, now)
		if code != want || value != m.count(name) {
			t.Fatalf("session %v settles %d of %s: code %d, counter %d; want %d, %d", s, n, name, code, value, want, m.count(name))
		}
	}
	t.Repeat(map[string]func(*rapid.T){ // the first in the alphabet are drawn most often
		"add": add, "add again": add, "done": done, "done again": done,
		"leave": func(t *rapid.T) {
			s := drawSession(t)
			if got, want := r.Leave(s), m.leave(s); !slices.Equal(got, want) {
				t.Fatalf("the end of session %v cuts %v short, want %v", s, got, want)
			}
		},
		"delete": func(t *rapid.T) {
			name := drawName(t)
			want := core.NotFound
			switch {
			case m.count(name) > 0:
				want = core.Busy
			case m.isCutShort(name):
				want = core.Done
				m.forgetCut(name)
			}
			if code, value := r.Delete(group(name)); code != want || value != m.count(name) {
				t.Fatalf("Delete(%s) returned code %d, value %d; want %d, %d", name, code, value, want, m.count(name))
			}
		},
		"tidy": func(t *rapid.T) { r.Tidy(group(drawName(t))) },
		"copy": func(*rapid.T) { copied, copiedModel = r.Copy(), m.clone() },
		"restore": func(t *rapid.T) {
			restored := latch.NewGroups()
			if err := restored.Restore(replay(saved(t, r.Save))); err != nil {
				t.Fatal(err)
			}
			if restored.Sum() != r.Sum() {
				t.Fatal("the restored Groups have another hash")
			}
			r = restored
		},
		"": func(t *rapid.T) {
			compareGroups(t, &r, &m)
			compareGroups(t, &copied, &copiedModel)
		},
	})
}

func compareGroups(t *rapid.T, r *latch.Groups, m *groupModel) {
	live := func(s core.SessionID) bool {
		return slices.ContainsFunc(m.added, func(a addedOne) bool { return a.session == s })
	}
	if err := errors.Join(append(r.Check(live), r.CheckSum())...); err != nil {
		t.Fatal(err)
	}
	for _, name := range modelNames {
		count, cutShort := m.count(name), m.isCutShort(name)
		traits, readiness, result := core.Properties{Held: count}, core.Ready, core.Result{Code: core.Done}
		if cutShort {
			traits.State, result.Code = core.WaitGroupCutShort, core.CutShort
		}
		if count > 0 {
			readiness = core.Blocked
		}
		if got, ok := r.Traits(group(name)); got != traits || ok != (count > 0 || cutShort) {
			t.Fatalf("the traits of %s are %+v (%v), want %+v", name, got, ok, traits)
		}
		if got := r.Ready(wait(name)); got != readiness {
			t.Fatalf("Ready(%s) is %v, want %v", name, got, readiness)
		}
		if count == 0 {
			if got := r.Commit(id(1), wait(name), 0, nil); got != result {
				t.Fatalf("a Wait for %s gets %+v, want %+v", name, got, result)
			}
		}
		var balances []string
		for s, n := range r.Balances(group(name)) {
			balances = append(balances, fmt.Sprint(s, n))
		}
		if want := m.balances(name); !slices.Equal(balances, want) {
			t.Fatalf("the balances of %s are %v, want %v", name, balances, want)
		}
	}
	compareFirst(t, r.First, group, func(name string) bool { return m.count(name) > 0 || m.isCutShort(name) })
}

// compareFirst checks the results of a First method.
func compareFirst(t *rapid.T, first func(core.Object) (core.Object, bool), object func(string) core.Object, exists func(string) bool) {
	for _, from := range append(slices.Clone(modelNames), "c") {
		i := slices.IndexFunc(modelNames, func(name string) bool { return name >= from && exists(name) })
		got, ok := first(object(from))
		if ok != (i >= 0) || ok && got != object(modelNames[i]) {
			t.Fatalf("First(%q) is %v (%v), want index %d of %v", from, got, ok, i, modelNames)
		}
	}
}

// A onceModel has the state of each once that is running or done, by name.
type onceModel map[string]onceState

type onceState struct {
	runner core.ID
	ending int64 // 0 while the function is running
	data   string
}

func (m onceModel) runs(id core.ID, obj core.Object) bool {
	state, exists := m[obj.Name]
	return exists && state.ending == 0 && state.runner == id
}

// runners yields the holds that package session would have.
func (m onceModel) runners() map[core.ID]core.Arm {
	holds := map[core.ID]core.Arm{}
	for name, state := range m {
		if state.ending == 0 {
			holds[state.runner] = run(name)
		}
	}
	return holds
}

// TestOncesMatchModel does random operations on Onces and on the model. Their answers must be
// equal, and copies of the Onces must not change.
func TestOncesMatchModel(t *testing.T) { rapid.Check(t, checkOnces) }

// FuzzOnces is TestOncesMatchModel with operations that the fuzzer chooses.
func FuzzOnces(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkOnces)) }

func checkOnces(t *rapid.T) {
	r, m, lastID := latch.NewOnces(), onceModel{}, 0
	copied, copiedModel := r.Copy(), onceModel{}
	drawName := func(t *rapid.T) string { return rapid.SampledFrom(modelNames).Draw(t, "name") }
	t.Repeat(map[string]func(*rapid.T){ // the first in the alphabet are drawn most often
		"call": func(t *rapid.T) {
			name := drawName(t)
			state, exists := m[name]
			if exists && state.ending == 0 {
				return // the call would wait, which compareOnces checks
			}
			lastID++
			want := core.Result{Code: core.Done, Value: state.ending, Data: state.data}
			if !exists {
				want = core.Result{Code: core.Granted}
				m[name] = onceState{runner: id(lastID)}
			}
			if got := r.Commit(id(lastID), run(name), 0, nil); got != want {
				t.Fatalf("a call of %s gets %+v, want %+v", name, got, want)
			}
		},
		"complete": func(t *rapid.T) {
			name := drawName(t)
			by := id(rapid.IntRange(max(lastID-3, 0), lastID).Draw(t, "id"))
			data := rapid.SampledFrom([]string{"", "v", "value"}).Draw(t, "data")
			ending := rapid.SampledFrom([]int64{latch.Returned, latch.Panicked}).Draw(t, "ending")
			want := core.NotFound
			if m.runs(by, once(name)) {
				want = core.Done
				m[name] = onceState{ending: ending, data: data}
			}
			if code, _ := r.Complete(by, once(name), data, ending); code != want {
				t.Fatalf("%v completes %s: code %d, want %d", by, name, code, want)
			}
		},
		"release": func(t *rapid.T) {
			name := drawName(t)
			if state, exists := m[name]; exists && state.ending == 0 {
				r.Release(state.runner, run(name), 1)
				delete(m, name)
			}
		},
		"delete": func(t *rapid.T) {
			name, want := drawName(t), core.NotFound
			switch state, exists := m[name]; {
			case exists && state.ending == 0:
				want = core.Busy
			case exists:
				want = core.Done
				delete(m, name)
			}
			if code, _ := r.Delete(once(name)); code != want {
				t.Fatalf("Delete(%s) returned code %d, want %d", name, code, want)
			}
		},
		"tidy": func(t *rapid.T) { r.Tidy(once(drawName(t))) },
		"copy": func(*rapid.T) { copied, copiedModel = r.Copy(), maps.Clone(m) },
		"restore": func(t *rapid.T) {
			restored := latch.NewOnces()
			if err := restored.Restore(replay(saved(t, r.Save))); err != nil {
				t.Fatal(err)
			}
			if holds := m.runners(); !restored.Rehold(len(holds), maps.All(holds)) {
				t.Fatal("Rehold says that a once has two runners, or a runner and a result")
			}
			if restored.Sum() != r.Sum() {
				t.Fatal("the restored Onces have another hash")
			}
			r = restored
		},
		"": func(t *rapid.T) {
			compareOnces(t, &r, m)
			compareOnces(t, &copied, copiedModel)
		},
	})
}

func compareOnces(t *rapid.T, r *latch.Onces, m onceModel) {
	if err := errors.Join(append(r.Check(m.runs, len(m.runners())), r.CheckSum())...); err != nil {
		t.Fatal(err)
	}
	for _, name := range modelNames {
		compareOnce(t, r, m, name)
	}
	compareFirst(t, r.First, once, func(name string) bool { _, exists := m[name]; return exists })
}

func compareOnce(t *rapid.T, r *latch.Onces, m onceModel, name string) {
	state, exists := m[name]
	readyToRun, readyForResult := core.Ready, core.Blocked
	var traits core.Properties
	switch {
	case exists && state.ending == 0:
		readyToRun = core.Blocked
	case exists:
		readyForResult = core.Ready
		traits = core.Properties{Bytes: int64(len(state.data)), State: core.OnceDone}
		if state.ending == latch.Panicked {
			traits.State = core.OncePanicked
		}
		want := core.Result{Code: core.Done, Value: state.ending, Data: state.data}
		if got := r.Commit(id(0), getResult(name), 0, nil); got != want {
			t.Fatalf("a call that waits for the result of %s gets %+v, want %+v", name, got, want)
		}
	}
	if got := r.Ready(run(name)); got != readyToRun {
		t.Fatalf("a call that runs %s: Ready is %v, want %v", name, got, readyToRun)
	}
	if got := r.Ready(getResult(name)); got != readyForResult {
		t.Fatalf("a call that waits for the result of %s: Ready is %v, want %v", name, got, readyForResult)
	}
	if got, ok := r.Traits(once(name)); got != traits || ok != exists {
		t.Fatalf("the traits of %s are %+v (%v), want %+v", name, got, ok, traits)
	}
	if got, ok := r.Runner(once(name)); got != state.runner || ok != (exists && state.ending == 0) {
		t.Fatalf("the runner of %s is %v (%v), want %v", name, got, ok, state.runner)
	}
	if code, value := r.Admit(run(name)); code != 0 || value != 0 {
		t.Fatalf("Admit of a call of %s returned code %d, value %d", name, code, value)
	}
}
