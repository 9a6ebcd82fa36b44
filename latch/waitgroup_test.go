package latch_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/latch"
)

func group(name string) core.Object {
	return core.Object{Kind: core.WaitGroup, Name: name}
}

func wait(name string) core.Arm { return core.Arm{On: group(name), N: 1} }

func id(n int) core.ID { return core.ID{Session: 1, Seq: core.Seq(n)} }

// invalidArms are changes that make an arm of a wait group or a once invalid.
var invalidArms = map[string]func(a *core.Arm){
	"shared":         func(a *core.Arm) { a.Shared = true },
	"to acknowledge": func(a *core.Arm) { a.Ack = true },
	"N 0":            func(a *core.Arm) { a.N = 0 },
	"N 2":            func(a *core.Arm) { a.N = 2 },
	"with a limit":   func(a *core.Arm) { a.Limit = 1 },
	"with a value":   func(a *core.Arm) { a.Value = "v" },
	"with a codec":   func(a *core.Arm) { a.Codec = "json" },
	"wrong side":     func(a *core.Arm) { a.Side = core.SideSend },
	"unknown side":   func(a *core.Arm) { a.Side = 9 },
	"wrong kind":     func(a *core.Arm) { a.On.Kind = core.Lock },
}

// invalidNames are names that no object can have.
var invalidNames = map[string]string{"no name": "", "too long name": strings.Repeat("x", core.MaxName+1)}

func TestAdmitWait(t *testing.T) {
	r := latch.NewGroups()
	check := func(name string, a core.Arm, wantCode core.Code, wantValue int64) {
		if code, value := r.Admit(a); code != wantCode || value != wantValue {
			t.Errorf("%s: Admit returned code %d, value %d; want %d, %d", name, code, value, wantCode, wantValue)
		}
		if _, exists := r.Traits(a.On); exists {
			t.Errorf("%s: Admit has created a group", name)
		}
	}
	check("wait", wait("g"), 0, 0)
	check("longest name", wait(strings.Repeat("x", core.MaxName)), 0, 0)
	for name, groupName := range invalidNames {
		check(name, wait(groupName), core.Invalid, core.MaxName)
	}
	for name, change := range invalidArms {
		a := wait("g")
		change(&a)
		check(name, a, core.Invalid, 1)
	}
	receiver := wait("g")
	receiver.Side = core.SideRecv
	check("side of receivers", receiver, core.Invalid, 1)
	if r.Exclusive(wait("g")) {
		t.Error("Exclusive is true for a wait")
	}
}

// Each case has new groups: "three" is at 3, "cut" is cut short and at 2, and "over" is cut short
// and at 0.
func TestAdd(t *testing.T) {
	for name, c := range map[string]struct {
		group core.Object
		delta int64
		code  core.Code
		value int64
	}{
		"5 to a new group":                   {group("new"), 5, core.Done, 5},
		"0 to a new group":                   {group("new"), 0, core.Done, 0},
		"-1 to a new group":                  {group("new"), -1, core.Invalid, 0},
		"the highest count to a new group":   {group("new"), latch.MaxCount, core.Done, latch.MaxCount},
		"one more to a new group":            {group("new"), latch.MaxCount + 1, core.Invalid, latch.MaxCount},
		"1":                                  {group("three"), 1, core.Done, 4},
		"0":                                  {group("three"), 0, core.Done, 3},
		"-2":                                 {group("three"), -2, core.Done, 1},
		"-3, to zero":                        {group("three"), -3, core.Done, 0},
		"-4, below zero":                     {group("three"), -4, core.Invalid, 3},
		"the lowest int64":                   {group("three"), math.MinInt64, core.Invalid, 3},
		"up to the highest count":            {group("three"), latch.MaxCount - 3, core.Done, latch.MaxCount},
		"above the highest count":            {group("three"), latch.MaxCount - 2, core.Invalid, latch.MaxCount},
		"the highest int64":                  {group("three"), math.MaxInt64, core.Invalid, latch.MaxCount},
		"1, cut short":                       {group("cut"), 1, core.Done, 3},
		"-3, below zero, cut short":          {group("cut"), -3, core.Done, 0},
		"the lowest int64, cut short":        {group("cut"), math.MinInt64, core.Done, 0},
		"-1 at zero, cut short":              {group("over"), -1, core.Done, 0},
		"0 at zero, cut short":               {group("over"), 0, core.Done, 0},
		"1 at zero, cut short: a new round":  {group("over"), 1, core.Done, 1},
		"1 to a group without a name":        {group(""), 1, core.Invalid, core.MaxName},
		"1 to an object that is not a group": {once("new"), 1, core.Invalid, 0},
	} {
		r := latch.NewGroups()
		r.Add(1, group("three"), 3, 1)
		r.Add(9, group("cut"), 7, 2)
		r.Add(2, group("cut"), 2, 3)
		r.Add(9, group("over"), 1, 4)
		r.Leave(9)
		before := r.Sum()
		if code, value := r.Add(1, c.group, c.delta, 5); code != c.code || value != c.value {
			t.Errorf("add %s: code %d, value %d; want %d, %d", name, code, value, c.code, c.value)
		}
		if (c.code != core.Done || c.delta == 0) && r.Sum() != before {
			t.Errorf("add %s: the groups have changed", name)
		}
	}
}

// A session settles its own balance first, and then those of others in the order in which they
// became positive. The last Add does not matter for this order.
func TestDoneSettlesOwnThenOldestBalance(t *testing.T) {
	for _, c := range []struct {
		session core.SessionID
		n       int64
		want    string // the balances that are left, as session:balance
	}{
		{3, 1, "[1:4 2:2 3:1]"},
		{3, 2, "[1:4 2:2]"},
		{3, 3, "[1:3 2:2]"},
		{3, 7, "[2:1]"},
		{2, 3, "[1:3 3:2]"},
		{1, 5, "[2:1 3:2]"},
		{9, 5, "[2:1 3:2]"},
		{2, 8, "[]"},
	} {
		r := latch.NewGroups()
		r.Add(4, group("g"), 1, 1) // settled at once: session 4 has no balance any more
		r.Add(4, group("g"), -1, 2)
		r.Add(1, group("g"), 2, 3)
		r.Add(2, group("g"), 2, 4)
		r.Add(3, group("g"), 2, 5)
		r.Add(1, group("g"), 2, 6)
		if code, _ := r.Add(c.session, group("g"), -c.n, 7); code != core.Done {
			t.Errorf("session %d settles %d: code %d", c.session, c.n, code)
		}
		got := []string{}
		for s, n := range r.Balances(group("g")) {
			got = append(got, fmt.Sprintf("%d:%d", uint64(s), n))
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("after session %d has settled %d, the balances are %v, want %s", c.session, c.n, got, c.want)
		}
	}
}

// At MaxGroups, existing balances can still grow. A new round of a group that is cut short is
// possible too, because its balance takes the place of the mark that the group is cut short.
func TestMaxGroups(t *testing.T) {
	if testing.Short() {
		t.Skip("creates a million balances")
	}
	r := latch.NewGroups()
	order := uint64(0)
	addOne := func(s core.SessionID, group core.Object) (core.Code, int64) {
		order++
		return r.Add(s, group, 1, order)
	}
	addOne(1, group("cut"))
	addOne(2, group("cut"))
	addOne(3, group("over"))
	r.Leave(1)
	r.Leave(3)
	for n := range latch.MaxGroups - 3 {
		if code, _ := addOne(core.SessionID(n+10), group("full")); code != core.Done {
			t.Fatalf("balance %d: code %d", n, code)
		}
	}
	for name, c := range map[string]struct {
		session core.SessionID
		group   core.Object
		want    core.Code
	}{
		"new group":   {1, group("new"), core.Limit},
		"new balance": {1, group("full"), core.Limit},
		"new balance in a group that is cut short": {1, group("cut"), core.Limit},
		"existing balance":                         {10, group("full"), core.Done},
		"existing balance in a group cut short":    {2, group("cut"), core.Done},
		"new round of a group that was cut short":  {1, group("over"), core.Done},
	} {
		if code, n := addOne(c.session, c.group); code != c.want || code == core.Limit && n != latch.MaxGroups {
			t.Errorf("%s: code %d, value %d; want code %d", name, code, n, c.want)
		}
	}
	if faults := r.Check(func(core.SessionID) bool { return true }); len(faults) != 0 {
		t.Error(faults)
	}
	if code, _ := r.Add(1, group("full"), 1-latch.MaxGroups, order); code != core.Invalid {
		t.Errorf("settling more than the counter: code %d", code)
	}
	if code, n := r.Add(1, group("full"), 3-latch.MaxGroups, order); code != core.Done || n != 1 {
		t.Errorf("settling all balances but one: code %d, counter %d", code, n)
	}
	if code, _ := addOne(1, group("new")); code != core.Done {
		t.Errorf("new group below MaxGroups: code %d", code)
	}
}

// The number of balances of a session is limited, also after a snapshot was restored.
func TestMaxShares(t *testing.T) {
	original := latch.NewGroups()
	order := uint64(0)
	add := func(r *latch.Groups, s core.SessionID, name string, n int64) (core.Code, int64) {
		order++
		return r.Add(s, group(name), n, order)
	}
	add(&original, 2, "cut", 1)
	original.Leave(2)
	for n := range latch.MaxShares {
		if code, _ := add(&original, 1, fmt.Sprint("g", n), 1); code != core.Done {
			t.Fatalf("balance %d: code %d", n, code)
		}
	}
	restored := latch.NewGroups()
	if err := restored.Restore(replay(saved(t, original.Save))); err != nil {
		t.Fatal(err)
	}
	for _, r := range []*latch.Groups{&original, &restored} {
		for name, c := range map[string]struct {
			session core.SessionID
			group   string
			code    core.Code
			value   int64
		}{
			"new balance":                    {1, "new", core.Limit, latch.MaxShares},
			"new round of a group cut short": {1, "cut", core.Limit, latch.MaxShares},
			"existing balance":               {1, "g0", core.Done, 2},
			"new balance of another session": {2, "g1", core.Done, 2},
		} {
			if code, value := add(r, c.session, c.group, 1); code != c.code || value != c.value {
				t.Errorf("%s: code %d, value %d; want %d, %d", name, code, value, c.code, c.value)
			}
		}
		if traits, _ := r.Traits(group("cut")); traits.State != core.WaitGroupCutShort {
			t.Error("a refused Add has begun a new round")
		}
		add(r, 1, "g0", -2)
		if code, _ := add(r, 1, "new", 1); code != core.Done {
			t.Errorf("new balance after another was settled: code %d", code)
		}
		if got := len(r.Leave(1)); got != latch.MaxShares {
			t.Errorf("the end of the session has cut %d groups short, want %d", got, latch.MaxShares)
		}
		if code, _ := add(r, 1, "newer", 1); code != core.Done {
			t.Errorf("new balance after all have gone: code %d", code)
		}
		if faults := r.Check(func(core.SessionID) bool { return true }); len(faults) != 0 {
			t.Error(faults)
		}
	}
}

// Each of these calls would be a bug in the machine, which must not go on with a damaged state.
func TestBrokenGroupsPanic(t *testing.T) {
	for name, broken := range map[string]func(r *latch.Groups){
		"two balances of one order":      func(r *latch.Groups) { r.Add(2, group("g"), 1, 1) },
		"commit a wait above zero":       func(r *latch.Groups) { r.Commit(id(1), wait("g"), 0, nil) },
		"release a wait group":           func(r *latch.Groups) { r.Release(id(1), wait("g"), 1) },
		"ask for a hold of a wait group": func(r *latch.Groups) { r.Held(id(1), wait("g")) },
	} {
		t.Run(name, func(t *testing.T) {
			r := latch.NewGroups()
			r.Add(1, group("g"), 1, 1)
			mustPanic(t, func() { broken(&r) })
		})
	}
}

func mustPanic(t *testing.T, broken func()) {
	t.Helper()
	defer func() {
		if recover() == nil {
			t.Error("the call did not panic")
		}
	}()
	broken()
}
