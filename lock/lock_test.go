package lock_test

import (
	"fmt"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/lock"
)

func mutex(name string) core.Arm {
	return core.Arm{On: core.Object{Kind: core.Lock, Name: name}, N: 1}
}

func shared(name string) core.Arm {
	a := mutex(name)
	a.Shared = true
	return a
}

func permits(name string, n, limit int64) core.Arm {
	return core.Arm{On: semaphore(name), N: n, Limit: limit}
}

func semaphore(name string) core.Object {
	return core.Object{Kind: core.Semaphore, Name: name}
}

// cond returns the arm of a wait for a condition that belongs to a lock.
func cond(name, lockName string) core.Arm {
	return core.Arm{On: core.Object{Kind: core.Cond, Name: name}, N: 1, Value: lockName}
}

// with returns a changed copy of an arm.
func with(a core.Arm, change func(*core.Arm)) core.Arm {
	change(&a)
	return a
}

func id(n int) core.ID { return core.ID{Session: 1, Seq: core.Seq(n)} }

// In this test semaphore "s" was created with limit 5 and resized to 3. "new" does not exist.
func TestAdmit(t *testing.T) {
	tab := lock.NewTable()
	if code, _ := tab.Admit(permits("s", 1, 5)); code != 0 {
		t.Fatalf("the first use of the semaphore is refused with code %d", code)
	}
	if code, n := tab.Resize(semaphore("s"), 3); code != core.Done || n != 3 {
		t.Fatalf("Resize returned code %d, limit %d", code, n)
	}
	long := strings.Repeat("x", core.MaxName)
	for name, c := range map[string]struct {
		arm   core.Arm
		code  core.Code
		value int64
	}{
		"lock":                    {mutex("x"), 0, 0},
		"read lock":               {shared("x"), 0, 0},
		"lock with N 2":           {with(mutex("x"), func(a *core.Arm) { a.N = 2 }), core.Invalid, 1},
		"lock with a limit":       {with(mutex("x"), func(a *core.Arm) { a.Limit = 1 }), core.Invalid, 1},
		"lock with a side":        {with(mutex("x"), func(a *core.Arm) { a.Side = core.SideRecv }), core.Invalid, 0},
		"lock to acknowledge":     {with(mutex("x"), func(a *core.Arm) { a.Ack = true }), core.Invalid, 0},
		"lock with a codec":       {with(mutex("x"), func(a *core.Arm) { a.Codec = "json" }), core.Invalid, 0},
		"lock with a signal":      {with(mutex("x"), func(a *core.Arm) { a.Value = "c" }), core.Invalid, 0},
		"lock without a name":     {mutex(""), core.Invalid, core.MaxName},
		"lock with too long name": {mutex(long + "x"), core.Invalid, core.MaxName},
		"unknown kind":            {with(mutex("x"), func(a *core.Arm) { a.On.Kind = 99 }), core.Invalid, 0},

		"permits with the first limit":         {permits("s", 3, 5), 0, 0},
		"permits with any limit":               {permits("s", 3, 0), 0, 0},
		"permits with another limit":           {permits("s", 3, 4), core.Mismatch, 5},
		"permits with the limit in force":      {permits("s", 3, 3), core.Mismatch, 5},
		"more permits than the limit in force": {permits("s", 4, 5), core.Invalid, 3},
		"no permits":                           {permits("s", 0, 5), core.Invalid, lock.MaxPermits},
		"negative permits":                     {permits("s", -1, 5), core.Invalid, lock.MaxPermits},
		"shared permits":                       {with(permits("s", 1, 5), func(a *core.Arm) { a.Shared = true }), core.Invalid, lock.MaxPermits},
		"permits with a value":                 {with(permits("s", 1, 5), func(a *core.Arm) { a.Value = "c" }), core.Invalid, 0},
		"negative limit":                       {permits("new", 1, -1), core.Invalid, lock.MaxPermits},
		"too high limit":                       {permits("new", 1, lock.MaxPermits+1), core.Invalid, lock.MaxPermits},
		"more permits than the own limit":      {permits("new", 2, 1), core.Invalid, 1},
		"any limit of a missing semaphore":     {permits("new", 1, 0), core.NotFound, 0},
		"highest limit":                        {permits("highest", lock.MaxPermits, lock.MaxPermits), 0, 0},

		"cond":                              {cond("c", "x"), 0, 0},
		"cond with the name of its lock":    {cond("x", "x"), 0, 0},
		"cond with the longest names":       {cond(long, long), 0, 0},
		"cond without a name":               {cond("", "x"), core.Invalid, core.MaxName},
		"cond with too long name":           {cond(long+"x", "x"), core.Invalid, core.MaxName},
		"cond without a lock":               {cond("c", ""), core.Invalid, core.MaxName},
		"cond whose lock has a line break":  {cond("c", "a\nb"), core.Invalid, core.MaxName},
		"cond whose lock has too long name": {cond("c", long+"x"), core.Invalid, core.MaxName},
		"cond with N 0":                     {with(cond("c", "x"), func(a *core.Arm) { a.N = 0 }), core.Invalid, 1},
		"cond with N 2":                     {with(cond("c", "x"), func(a *core.Arm) { a.N = 2 }), core.Invalid, 1},
		"cond with a limit":                 {with(cond("c", "x"), func(a *core.Arm) { a.Limit = 1 }), core.Invalid, 1},
		"shared cond":                       {with(cond("c", "x"), func(a *core.Arm) { a.Shared = true }), core.Invalid, 1},
		"cond with a side":                  {with(cond("c", "x"), func(a *core.Arm) { a.Side = core.SideSend }), core.Invalid, 0},
		"cond to acknowledge":               {with(cond("c", "x"), func(a *core.Arm) { a.Ack = true }), core.Invalid, 0},
		"cond with a codec":                 {with(cond("c", "x"), func(a *core.Arm) { a.Codec = "json" }), core.Invalid, 0},
	} {
		before := tab.Sum()
		if code, value := tab.Admit(c.arm); code != c.code || value != c.value {
			t.Errorf("%s: Admit returned code %d, value %d; want %d, %d", name, code, value, c.code, c.value)
		}
		if created := tab.Sum() != before; created != (name == "highest limit") {
			t.Errorf("%s: Admit has created a semaphore: %v", name, created)
		}
	}
}

func TestResize(t *testing.T) {
	tab := lock.NewTable()
	for name, c := range map[string]struct {
		obj   core.Object
		limit int64
		want  core.Code
	}{
		"lock":                        {mutex("x").On, 1, core.Invalid},
		"no name":                     {semaphore(""), 1, core.Invalid},
		"limit 0":                     {semaphore("s"), 0, core.Invalid},
		"negative limit":              {semaphore("s"), -1, core.Invalid},
		"too high limit":              {semaphore("s"), lock.MaxPermits + 1, core.Invalid},
		"highest limit":               {semaphore("highest"), lock.MaxPermits, core.Done},
		"missing semaphore":           {semaphore("new"), 7, core.Done},
		"semaphore named like a lock": {semaphore("x"), 7, core.Done},
	} {
		if code, _ := tab.Resize(c.obj, c.limit); code != c.want {
			t.Errorf("%s: Resize returned code %d, want %d", name, code, c.want)
		}
	}
	if s, _ := tab.Semaphore(semaphore("new")); s != (lock.Semaphore{Stored: 7, Limit: 7}) {
		t.Errorf("the semaphore that Resize created is %+v", s)
	}
}

func TestExclusive(t *testing.T) {
	for arm, want := range map[core.Arm]bool{
		mutex("x"): true, shared("x"): false, permits("x", 1, 1): false, cond("c", "x"): false,
	} {
		if got := lock.Exclusive(arm); got != want {
			t.Errorf("Exclusive(%+v) is %v", arm, got)
		}
	}
}

// A semaphore can be deleted when none of its permits are held. Then its next use may name another
// limit.
func TestDelete(t *testing.T) {
	tab := lock.NewTable()
	tab.Admit(permits("s", 1, 2))
	tab.Commit(id(1), permits("s", 2, 2), 0, nil)
	tab.Commit(id(2), mutex("s"), 0, nil)
	for _, c := range []struct {
		name  string
		obj   core.Object
		code  core.Code
		value int64
	}{
		{"semaphore with two permits held", semaphore("s"), core.Busy, 2},
		{"lock that is held", mutex("s").On, core.Invalid, 0},
		{"lock", mutex("x").On, core.Invalid, 0},
		{"cond", cond("s", "").On, core.Invalid, 0},
		{"missing semaphore", semaphore("none"), core.NotFound, 0},
	} {
		if code, value := tab.Delete(c.obj); code != c.code || value != c.value {
			t.Errorf("%s: Delete returned code %d, value %d; want %d, %d", c.name, code, value, c.code, c.value)
		}
	}
	tab.Release(id(1), permits("s", 2, 0), 2)
	tab.Tidy(semaphore("s"))
	tab.Tidy(mutex("s").On)
	if traits, exists := tab.Traits(semaphore("s")); !exists || traits != (core.Properties{Limit: 2}) {
		t.Errorf("Tidy has changed an idle semaphore to %+v", traits)
	}
	if code, _ := tab.Delete(semaphore("s")); code != core.Done {
		t.Errorf("deleting an idle semaphore returned code %d", code)
	}
	if code, _ := tab.Delete(semaphore("s")); code != core.NotFound {
		t.Errorf("deleting it again returned code %d", code)
	}
	if code, _ := tab.Admit(permits("s", 1, 0)); code != core.NotFound {
		t.Errorf("after the deletion, a request for any limit got code %d", code)
	}
	if code, _ := tab.Admit(permits("s", 3, 3)); code != 0 {
		t.Errorf("after the deletion, a request with another limit got code %d", code)
	}
}

// A client that asks again for a hold that it has gets the result of Commit again.
func TestHeldRepeatsCommit(t *testing.T) {
	tab := lock.NewTable()
	tab.Admit(permits("s", 1, 2))
	for n, a := range []core.Arm{mutex("x"), shared("y"), permits("s", 1, 2), lock.Signalled(cond("c", "z"))} {
		committed, held := tab.Commit(id(n), a, 0, nil), tab.Held(id(n), a)
		if committed != held || committed != (core.Result{Code: core.Granted}) {
			t.Errorf("%+v: Commit returned %+v, and then Held %+v", a, committed, held)
		}
	}
}

func TestCondIsNeverReady(t *testing.T) {
	tab := lock.NewTable()
	if tab.Ready(cond("c", "x")) != core.Blocked {
		t.Error("a wait for a condition is ready while its lock is free")
	}
	tab.Commit(id(1), mutex("x"), 0, nil)
	if tab.Ready(cond("c", "x")) != core.Blocked {
		t.Error("a wait for a condition is ready while its lock is held")
	}
	tab.Release(id(1), mutex("x"), 1)
	if tab.Ready(cond("c", "x")) != core.Blocked {
		t.Error("a wait for a condition is ready after its lock was released")
	}
}

// A waiter that was woken waits for the lock. Only one that took a Signal remembers the condition.
func TestWokenWaiterWaitsForLock(t *testing.T) {
	tab := lock.NewTable()
	signalled, woken := lock.Signalled(cond("c", "x")), lock.Woken(cond("c", "x"))
	if woken != mutex("x") {
		t.Errorf("after a Broadcast the waiter waits for %+v", woken)
	}
	if from, ok := lock.TookSignal(signalled); !ok || from != cond("c", "x").On || signalled.On != mutex("x").On {
		t.Errorf("after a Signal the waiter waits for %+v, and its signal is from %v (%v)", signalled, from, ok)
	}
	candidate := core.Arm{On: core.Object{Kind: core.Election, Name: "e"}, N: 1, Value: "me"}
	for _, a := range []core.Arm{woken, mutex("x"), cond("c", "x"), permits("s", 1, 1), candidate} {
		if from, ok := lock.TookSignal(a); ok || from != (core.Object{}) {
			t.Errorf("TookSignal(%+v) returned %v", a, from)
		}
	}
	if tab.Ready(signalled) != core.Ready || !lock.Exclusive(signalled) {
		t.Error("a signalled waiter does not get the free lock exclusively")
	}
	tab.Commit(id(1), signalled, 0, nil)
	if tab.Ready(woken) != core.Blocked || tab.Ready(signalled) != core.Blocked {
		t.Error("a second waiter that was woken gets the lock while the first one holds it")
	}
	tab.Release(id(1), signalled, 1)
}

// Check compares the Table with the holds in package session.
func TestCheckFindsDifferentHolds(t *testing.T) {
	tab := lock.NewTable()
	tab.Admit(permits("s", 1, 3))
	tab.Commit(id(1), permits("s", 2, 3), 0, nil)
	holds := func(n int64) func(core.ID, core.Object, int64) bool {
		return func(by core.ID, obj core.Object, held int64) bool {
			return by == id(1) && obj == semaphore("s") && held == n
		}
	}
	if faults := tab.Check(holds(2), 1); len(faults) != 0 {
		t.Errorf("Check found faults in equal holds: %v", faults)
	}
	if faults := tab.Check(holds(1), 1); len(faults) != 1 {
		t.Errorf("the hold has one permit fewer, but Check found %v", faults)
	}
	if faults := tab.Check(holds(2), 2); len(faults) != 1 {
		t.Errorf("there is a hold more, but Check found %v", faults)
	}
}

func TestMaxHeld(t *testing.T) {
	if testing.Short() {
		t.Skip("creates a million holds")
	}
	tab := lock.NewTable()
	ok := tab.Rehold(lock.MaxHeld, func(yield func(core.ID, core.Arm) bool) {
		for n := 0; n < lock.MaxHeld && yield(id(n), shared("x")); n++ {
		}
	})
	ledger := quota.NewLedger() // as the machine does after a snapshot
	tab.SetLedger(ledger)
	ledger.Recount(tab.Charges)
	if code, n := tab.Admit(mutex("y")); !ok || code != core.Limit || n != lock.MaxHeld {
		t.Errorf("at MaxHeld, Admit of a lock returned code %d, value %d", code, n)
	}
	if code, _ := tab.Admit(cond("c", "y")); code != 0 {
		t.Errorf("at MaxHeld, Admit of a cond returned code %d; its caller releases a lock", code)
	}
	tab.Release(id(7), shared("x"), 1)
	if code, _ := tab.Admit(mutex("y")); code != 0 {
		t.Errorf("below MaxHeld, Admit returned code %d", code)
	}
	tab.Commit(id(7), mutex("y"), 0, nil)
	if code, _ := tab.Admit(mutex("z")); code != core.Limit {
		t.Errorf("at MaxHeld again, Admit returned code %d", code)
	}
}

func TestSemaphoreQuota(t *testing.T) {
	if testing.Short() {
		t.Skip("creates a million semaphores")
	}
	tab := lock.NewTable()
	for n := range quota.CountShare {
		tab.Resize(semaphore(fmt.Sprint(n)), 1)
	}
	if code, n := tab.Admit(permits("x", 1, 1)); code != core.Limit || n != quota.CountShare {
		t.Errorf("Admit of a new semaphore returned code %d, value %d", code, n)
	}
	if code, n := tab.Resize(semaphore("x"), 1); code != core.Limit || n != quota.CountShare {
		t.Errorf("Resize of a new semaphore returned code %d, value %d", code, n)
	}
	if code, _ := tab.Admit(permits("7", 1, 1)); code != 0 {
		t.Errorf("Admit of an existing semaphore returned code %d", code)
	}
}

// Each of these calls would be a bug in the machine, which must not go on with a damaged state.
func TestBrokenInvariantPanics(t *testing.T) {
	for name, broken := range map[string]func(tab *lock.Table){
		"commit twice":                 func(tab *lock.Table) { tab.Commit(id(1), mutex("x"), 0, nil) },
		"release by another call":      func(tab *lock.Table) { tab.Release(id(2), mutex("x"), 1) },
		"release more than is held":    func(tab *lock.Table) { tab.Release(id(1), mutex("x"), 2) },
		"permits of no semaphore":      func(tab *lock.Table) { tab.Commit(id(1), permits("s", 1, 1), 0, nil) },
		"signal to a waiter of a lock": func(*lock.Table) { lock.Signalled(mutex("x")) },
		"wake a waiter of a lock":      func(*lock.Table) { lock.Woken(mutex("x")) },
	} {
		t.Run(name, func(t *testing.T) {
			tab := lock.NewTable()
			tab.Commit(id(1), mutex("x"), 0, nil)
			defer func() {
				if recover() == nil {
					t.Error("the call did not panic")
				}
			}()
			broken(&tab)
		})
	}
}
