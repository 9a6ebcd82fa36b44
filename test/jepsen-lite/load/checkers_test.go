package load

import (
	"maps"
	"strings"
	"testing"

	"coordd.dev/test/jepsen-lite/history"
)

// A long run proves nothing about closed channels if no channel was closed. A short run may miss some cases.
func TestCoverage(t *testing.T) {
	verdicts := []Verdict{{Counts: map[string]int{"sent": 1, "closed": 0}}}
	for n, want := range map[int]string{coverageOps: "coverage", coverageOps - 1: ""} {
		got := withCoverage("x", make([]*history.Op, n), verdicts, "sent", "closed")
		if violated("x", got) != want {
			t.Errorf("%d operations: the violations are %q", n, got[1].Violations)
		}
	}
}

func TestProgress(t *testing.T) {
	check := func(ops []*history.Op) []Verdict { return []Verdict{CheckProgress(Workload{Name: "m"}, ops)} }
	checkHistories(t, "m/x", check, []historyCase{
		{"two operations in two seconds succeed", "a lock 1-2; b lock 3-4; c lock 2000000001-2000000002 fail", ""},
		{"one operation in two seconds succeeds", "a lock 1-2; b lock 3-4 fail; c lock 2000000001-2000000002 fail", "progress"},
	})
	if v := check(nil)[0]; len(v.Violations) == 0 {
		t.Error("CheckProgress found no violation in an empty history")
	}
}

func TestObserverHistories(t *testing.T) {
	const leaders = "a campaign 10-20 token=1 value=0; a1 proclaim 22-24 of=a value=1; a2 resign 30-40 of=a sure=29; " +
		"b campaign 12-45 token=2 value=0; b2 transfer 50-60 of=b sure=49; " +
		"c campaign 55-65 token=3 value=0; c2 resign 70-75 of=c sure=69; "
	checkHistories(t, "e/x", checkObservers, []historyCase{
		{"one observer sees everything, another reports what it missed",
			leaders + "o1 observe 5-21 key=o n=1 value=0; o2 observe 21-25 key=o n=1 value=1; o3 observe 25-41 key=o n=1 value=1 false; " +
				"o4 observe 41-46 key=o n=2 value=0; o5 observe 46-66 key=o n=3 value=0; p1 observe 5-21 key=p n=1 value=0; " +
				"p2 observe 21-66 key=p n=3 value=0 old=5", ""},
		{"an observer reports that it missed something when there is no leader",
			leaders + "o1 observe 5-21 key=o n=1 value=0; o2 observe 21-50 key=o n=1 value=0 false old=5; o3 observe 50-66 key=o n=3 value=0", ""},
		{"an observer misses a term after such a report",
			leaders + "d campaign 80-90 token=4 value=0; o1 observe 5-21 key=o n=1 value=0; o2 observe 21-50 key=o n=1 value=0 false old=5; " +
				"o3 observe 50-91 key=o n=4 value=0", "observers"},
		{"an observer misses a term and does not report that",
			leaders + "o1 observe 5-21 key=o n=1 value=0; o2 observe 21-66 key=o n=3 value=0", "observers"},
		{"an observer sees an earlier term again",
			leaders + "o1 observe 5-46 key=o n=2 value=0; o2 observe 46-47 key=o n=1 value=1", "observers"},
		{"an observer sees a leader again after the end of the term",
			leaders + "o1 observe 5-46 key=o n=1 value=1 false; o2 observe 46-47 key=o n=1 value=1", "observers"},
		{"an observer sees an earlier value again",
			leaders + "o1 observe 5-46 key=o n=1 value=1; o2 observe 46-47 key=o n=1 value=0", "observers"},
		{"an observer sees a value that nobody proclaimed", leaders + "o1 observe 5-46 key=o n=2 value=1", "observers"},
	})
}

func TestUpdateHistories(t *testing.T) {
	const (
		complete = "w1 write 10-11 token=1 n=1; w2 write 20-21 token=2 n=2 old=w1; w3 write 25- token=3 old=w2; " +
			"w4 write 30-31 token=4 n=4 old=w3; w5 write 35-36 token=2 fail old=w1 stale; f final 90-91 value=w4"
		late = "w1 write 10-11 token=1 n=1; w2 write 20-21 token=3 n=2 old=w1; w3 write 30-31 token=2 n=3 old=w1; " +
			"f final 90-91 value=w3"
	)
	fenced := func(ops []*history.Op) []Verdict { return checkUpdates(ops, true) }
	checkHistories(t, "r/x", fenced, []historyCase{
		{"each client reads the last update", complete, ""},
		{"a late write replaces an update", late, "updates"},
		{"the last update is lost", "w1 write 10-11 token=1 n=1; w2 write 20-21 token=2 n=2 old=w1; f final 90-91 value=w1", "updates"},
		{"the last value was written by nobody", "w1 write 10-11 token=1 n=1; f final 90-91 value=w9", "updates"},
		{"nobody reads the last value", "w1 write 10-11 token=1 n=1", "updates"},
	})
	// Without fencing tokens, the checker counts lost updates, but does not report them as violations.
	for ops, want := range map[string]map[string]int{
		complete: {CountUpdates: 3, CountLostUpdates: 0, CountLateWrites: 1},
		late:     {CountUpdates: 3, CountLostUpdates: 1, CountLateWrites: 0},
	} {
		v := checkUpdates(parseHistory(t, "r/x", ops), false)[0]
		if !maps.Equal(v.Counts, want) || len(v.Violations) > 0 {
			t.Errorf("without fencing, checkUpdates counted %v, want %v; violations: %q", v.Counts, want, v.Violations)
		}
	}
}

func TestMapHistories(t *testing.T) {
	checkHistories(t, "map/0", checkMaps, []historyCase{
		{"a load returns the stored value", "a store 1-2 key=k; b load 3-4 key=k value=a", ""},
		{"a value gets lost", "a store 1-2 key=k; b load 3-4 key=k false", "linearizable"},
		{"a load returns an old value", "a store 1-2 key=k; b store 3-4 key=k; c load 5-6 key=k value=a", "linearizable"},
		{"listings follow the changes", "a store 1-2 key=k; b listed 3-4 key=k; c delete 5-6 key=k; d listed 7-8 key=k false", ""},
		{"a listing lacks a new entry", "a store 1-2 key=k; b listed 3-4 key=k false", "linearizable"},
		{"a listing shows a deleted entry", "a store 1-2 key=k; b delete 3-4 key=k; c listed 5-6 key=k", "linearizable"},
		{"two stores at the same time may have any order", "a store 1-4 key=k; b store 3-6 key=k; c load 7-8 key=k value=a", ""},
		{"a value is missing in the range after the run", "a store 1-2 key=k; b store 3-4 key=l; c range 5-6 +l=b@3", "linearizable"},
		{"the range after the run has all values", "a store 1-2 key=k; b store 3-4 key=l; c range 5-6 +l=b@3 +k=a@2", ""},
		{"a value is swapped", "a store 1-2 key=k; b cas 3-4 key=k old=a; c load 5-6 key=k value=b", ""},
		{"a compare-and-swap succeeds although another value was expected", "a store 1-2 key=k; b cas 3-4 key=k old=x", "linearizable"},
		{"a compare-and-swap fails although the value was expected", "a store 1-2 key=k; b cas 3-4 key=k old=a false", "linearizable"},
		{"a compare-and-swap fails because another value was expected",
			"a store 1-2 key=k; b cas 3-4 key=k old=x false; c load 5-6 key=k value=a", ""},
		{"two compare-and-swaps replace the same value", "a store 1-2 key=k; b cas 3-9 key=k old=a; c cas 4-9 key=k old=a", "linearizable"},
		{"two operations delete the same value",
			"a store 1-2 key=k; b cad 3-9 key=k old=a; c loadanddelete 4-9 key=k old=a", "linearizable"},
		{"a load-or-store returns the present value", "a store 1-2 key=k; b loadorstore 3-4 key=k old=a; c load 5-6 key=k value=a", ""},
		{"a load-or-store stores although there is a value", "a store 1-2 key=k; b loadorstore 3-4 key=k false", "linearizable"},
		{"clear removes a value", "a store 1-2 key=k; b clear 3-4; c load 5-6 key=k false", ""},
		{"a value is still there after clear", "a store 1-2 key=k; b clear 3-4; c load 5-6 key=k value=a", "linearizable"},
		{"a store with an unknown outcome takes effect later",
			"a store 1-2 key=k info; b load 3-4 key=k false; c load 5-6 key=k value=a", ""},
		{"a store takes effect again after a newer value",
			"a store 1- key=k; b load 3-4 key=k value=a; d store 5-6 key=k; c load 7-8 key=k value=a", "linearizable"},
		{"a delete with an unknown outcome takes effect later",
			"a store 1-2 key=k; d delete 1- key=k; b load 3-4 key=k value=a; c load 5-6 key=k false", ""},
		{"a store fails, but its value is there", "a store 1-2 key=k fail; b load 3-4 key=k value=a", "linearizable"},
		{"a stale read returns an old value of its revision",
			"a store 1-2 key=k; b store 3-4 key=k; s stale 5-6 key=k n=1 value=a; c range 7-8 +k=b@2", ""},
		{"a stale read returns a value that is written later", "s stale 1-2 key=k n=1 value=a; a store 5-6 key=k", "stale reads"},
		{"a stale read returns a value that nobody wrote", "s stale 1-2 key=k n=1 value=a", "stale reads"},
		{"a stale read returns an older value than that of its revision",
			"a store 1-2 key=k; b store 3-4 key=k; s stale 5-6 key=k n=7 value=a; c range 7-8 +k=b@2", "stale reads"},
		{"a stale read returns the value of a store with an unknown outcome that took effect later",
			"a store 1-2 key=k info; b store 3-4 key=k; c range 5-6 +k=b@2; s stale 7-8 key=k n=3 value=a", ""},
		{"a stale read returns a newer value than that of its revision",
			"b store 3-4 key=k; s stale 5-6 key=k n=1 value=b; c range 7-8 +k=b@2", "stale reads"},
		{"stale reads return an old value again after a newer one",
			"a store 1-2 key=k; b store 3-4 key=k; s stale 5-6 key=k n=2 value=a; u stale 5-6 key=k n=3 value=b; " +
				"v stale 5-6 key=k n=4 value=a", "stale reads"},
	})
}

// An outage leaves many calls with an unknown outcome. The search for an order must still end.
func TestMapHistoryWithManyUnknownOutcomes(t *testing.T) {
	var ops strings.Builder
	for i := range 40 {
		ops.WriteString(string(rune('A'+i)) + " store 1- key=k; ")
	}
	ops.WriteString("a1 store 1-2 key=k; b1 load 3-4 key=k value=a1; c1 delete 5- key=k; d1 load 7-8 key=k false")
	if v := checkMaps(parseHistory(t, "map/0", ops.String()))[0]; len(v.Violations) > 0 {
		t.Errorf("the checker found violations: %q", v.Violations)
	}
}

func TestWaitGroupHistories(t *testing.T) {
	// The session s is valid until after the operations of a case.
	const alive = "; x add 90-91 n=1 session=s sure=90; y done 92-93 of=x session=s sure=92"
	checkHistories(t, "group/0", checkWaitGroups, []historyCase{
		{"everything is done before the wait", "a add 1-2 n=1 session=s sure=1; d done 3-4 of=a session=s sure=3; w wait 5-6" + alive, ""},
		{"a Done comes during the wait", "a add 1-2 n=1 session=s sure=1; w wait 3-9; d done 5-10 of=a session=s sure=5" + alive, ""},
		{"a wait returns before the Done", "a add 1-2 n=1 session=s sure=1; w wait 5-6; d done 7-8 of=a session=s sure=7" + alive, "waits"},
		{"a wait returns before the second Done",
			"a add 1-2 n=2 session=s sure=1; d done 3-4 of=a session=s sure=3; w wait 5-6" + alive, "waits"},
		{"an Add comes during the wait", "w wait 1-6; a add 2-3 n=1 session=s sure=2" + alive, ""},
		{"an Add with an unknown outcome does not count", "a add 1-2 n=1 session=s sure=1 info; w wait 5-6" + alive, ""},
		{"a wait is cut short although all sessions are valid", "a add 1-2 n=1 session=s sure=1; w wait 5-6 cut_short" + alive, "waits"},
		{"a wait is cut short because a session ended", "a add 1-2 n=1 session=dead sure=1; w wait 5-6 cut_short", ""},
		{"a wait is cut short because a session ended during the Add", "a add 1-2 n=1; w wait 5-6 cut_short" + alive, ""},
		{"a wait does not report that it was cut short", "a add 1-2 n=1 session=dead sure=1; w wait 5-6", "waits"},
		{"a wait is not cut short if another session added something since",
			"a add 1-2 n=1 session=dead sure=1; b add 3-4 n=1 session=s sure=3; d done 4-5 of=b; w wait 6-7" + alive, ""},
		{"an Add with an unknown outcome may come after the end of another session",
			"b add 1-2 n=1 session=s sure=1 info; a add 3-4 n=1 session=dead sure=3; d done 5-6 of=b session=s sure=9; w wait 7-8", ""},
		{"an ended session does not explain a missing Done of another",
			"a add 1-2 n=1 session=dead sure=1; b add 1-2 n=1 session=s sure=1; c add 3-4 n=1 session=s sure=3; " +
				"w wait 6-7" + alive, "waits"},
		{"a Done is refused although the counter is above 0",
			"a add 1-2 n=1 session=s sure=1; d done 3-4 of=a false; w wait 5-" + alive, "waits"},
		{"a Done is refused after the session had ended", "a add 1-2 n=1 session=dead sure=1; d done 3-4 of=a false", ""},
	})
}

func TestOnceHistories(t *testing.T) {
	checkHistories(t, "once/0", checkOnces, []historyCase{
		{"all callers get the result of one run",
			"a do 1-6 value=r; r run 2-3 of=a token=1 sure=3; b do 1-7 value=r; c do 8-9 value=r", ""},
		{"callers get different results", "a do 1-6 value=r; r run 2-3 of=a token=1 sure=3; b do 1-7 value=s", "one result"},
		{"callers get a result that no run returned", "a do 1-6 value=s; r run 2-3 of=a token=1 sure=3", "one result"},
		{"callers get the result of a failed run", "a do 1-6 value=r; r run 2-3 of=a token=1 sure=3 fail", "one result"},
		{"a caller gets the result before the run returned",
			"a do 1-6 value=r; r run 2-5 of=a token=1 sure=3; b do 1-4 value=r", "one result"},
		{"a function runs again after it failed",
			"a do 1-4 fail; r run 2-3 of=a token=1 fail; b do 1-7 value=s; s run 5-6 of=b token=2", ""},
		{"a function runs again after its client was killed",
			"a do 1-; r run 2- of=a token=1; b do 1-7 value=s; s run 5-6 of=b token=2 sure=6", ""},
		{"a function runs again because its client lost the session",
			"a do 1-8 value=s; r run 2-7 of=a token=1 sure=3; b do 1-7 value=s; s run 5-6 of=b token=2 sure=6", ""},
		{"a function runs twice at the same time",
			"a do 1-8 value=s; r run 2-7 of=a token=1 sure=6; b do 1-7 value=s; s run 5-6 of=b token=2 sure=6", "one result"},
		{"a function runs again after it succeeded",
			"a do 1-4 value=r; r run 2-3 of=a token=1; b do 1-9 fail; s run 6-7 of=b token=2 fail", "one result"},
		{"the second run has a lower token",
			"a do 1-4 fail; r run 2-3 of=a token=2 fail; b do 1-7 value=s; s run 5-6 of=b token=1", "one result"},
		{"two runs have the same token",
			"a do 1-4 fail; r run 2-3 of=a token=2 fail; b do 1-7 value=s; s run 5-6 of=b token=2", "one result"},
		{"a client is killed after the function succeeded", "a do 1-; r run 2-3 of=a token=1; b do 5-6 value=r", ""},
		{"no client could run the function", "a do 1-2 fail; b do 1-2 info", ""},
	})
}

func TestCondHistories(t *testing.T) {
	// Most waits are w. It gives up the hold a with token 1 at time 3. Then b has token 2 from time 5 on.
	const begin = "a lock 1-2 token=1; b lock 4-5 token=2; u unlock 8-9 of=b sure=8; "
	checkHistories(t, "cond/a", condWorkload().Check, []historyCase{
		{"a wait returns after a signal", begin + "w wait 3-10 of=a sure=2 token=3 session=s n=99; s signal 6-7 of=b token=2 sure=7", ""},
		{"a wait returns without a signal", begin + "w wait 3-10 of=a sure=2 token=3 session=s n=99", "signals"},
		{"a signal with an unknown outcome takes effect later", begin + "s signal 1-2 info; w wait 3-10 of=a sure=2 token=3 session=s n=99", ""},
		{"a wait gets the signal of another wait that was given up",
			begin + "v wait 1-9 fail of=a; s signal 6-7 of=b token=2 sure=7; d unlock 7-8 of=b sure=7; c lock 8-9 token=3; " +
				"w wait 9-12 of=c sure=9 token=4 session=s n=99", ""},
		{"a wait returns because the session was lost", begin + "w wait 3-10 of=a sure=2 token=3 n=99", ""},
		{"a wait is given up", begin + "w wait 3-20 fail of=a sure=2 session=s n=19", ""},
		{"a wait misses a broadcast",
			begin + "w wait 3-20 fail of=a sure=2 session=s n=19; s broadcast 6-7 of=b token=2 sure=7; c lock 10-11 token=3", "signals"},
		{"a later lock overtakes a wait after a broadcast",
			begin + "w wait 3-20 of=a sure=2 token=4 session=s n=99; s broadcast 6-7 of=b token=2 sure=7; c lock 10-11 token=3; " +
				"d unlock 12-13 of=c sure=12", "signals"},
		{"a lock that was asked for before the broadcast comes first",
			begin + "w wait 3-20 of=a sure=2 token=4 session=s n=99; s broadcast 6-7 of=b token=2 sure=7; c lock 6-11 token=3; " +
				"d unlock 12-13 of=c sure=12", ""},
		{"a broadcast comes after the wait was given up",
			begin + "w wait 3-20 fail of=a sure=2 session=s n=5; s broadcast 6-7 of=b token=2 sure=7; c lock 10-11 token=3", ""},
		{"a broadcast comes, but the wait had failed at once",
			begin + "w wait 3-4 fail of=a session=s n=19; s broadcast 6-7 of=b token=2 sure=7; c lock 10-11 token=3", ""},
		{"a wait misses a signal",
			begin + "w wait 3-20 fail of=a sure=2 session=s n=19; s signal 6-7 of=b token=2 sure=7; c lock 10-11 token=3", "signals"},
		{"a signal is for another wait that began before",
			"x lock 0-1 token=1; v wait 1- of=x; a lock 1-2 token=2; b lock 4-5 token=3; u unlock 8-9 of=b sure=8; " +
				"w wait 3-20 fail of=a sure=2 session=s n=19; s signal 6-7 of=b token=3 sure=7; c lock 10-11 token=4", ""},
		{"a signal may be for an earlier wait that was given up",
			"x lock 0-1 token=1; v wait 1-2 fail of=x; a lock 2-3 token=2; b lock 4-5 token=3; u unlock 8-9 of=b sure=8; " +
				"w wait 3-20 fail of=a sure=2 session=s n=19; s signal 6-7 of=b token=3 sure=7; c lock 10-11 token=4", ""},
		{"a wait misses the second of two signals",
			"x lock 0-1 token=1; v wait 1- of=x; a lock 1-2 token=2; b lock 4-5 token=3; u unlock 8-9 of=b sure=8; " +
				"w wait 3-20 fail of=a sure=2 session=s n=19; s signal 6-7 of=b token=3 sure=7; t signal 7-8 of=b token=3 sure=8; " +
				"c lock 10-11 token=4", "signals"},
		{"a client signals after it lost the lock",
			begin + "w wait 3-20 fail of=a sure=2 session=s n=19; s signal 6-7 of=b token=2; c lock 10-11 token=3", ""},
		{"a wait returns while another client holds the lock",
			begin + "w wait 3-7 of=a sure=2 token=3 session=s n=99; s signal 6-7 of=b token=2 sure=7; " +
				"x unlock 8-9 of=w sure=8", "exclusion, linearizable holds"},
		{"a wait does not release the lock",
			"a lock 1-2 token=1; w wait 6- of=a sure=5; b lock 3-4 token=2; u unlock 8-9 of=b sure=8", "exclusion, linearizable holds"},
	})
}

func TestSelectHistories(t *testing.T) {
	checkHistories(t, "select/buffered/0", checkSelects, []historyCase{
		{"a select sends, and the element arrives", "a select 1-2 arms=send,lock:select/lock arm=1; b recv 3-4 value=a/1", ""},
		{"a select sends, but the element gets lost", "a select 1-2 arms=send,lock:select/lock arm=1", "exactly once"},
		{"a select gets the lock and sends nothing",
			"a select 1-2 arms=send,lock:select/lock arm=2 token=1; u unlock 5-6 of=a/2 sure=5 on=select/lock", ""},
		{"a select gets the lock, but also sends",
			"a select 1-2 arms=send,lock:select/lock arm=2 token=1; b recv 3-4 value=a/1; " +
				"u unlock 5-6 of=a/2 sure=5 on=select/lock", "exactly once, one case"},
		{"a select fails, but sends", "a select 1-2 arms=send,lock:select/lock fail; b recv 3-4 value=a/1", "exactly once"},
		{"a select with an unknown outcome may have sent", "a select 1-2 arms=send,lock:select/lock info; b recv 3-4 value=a/1", ""},
		{"a select with an unknown outcome sends twice",
			"a select 1-2 arms=send,send info; b recv 3-4 value=a/1; c recv 3-4 value=a/2", "exactly once, one case"},
		{"a select receives", "s send 1-2; a select 3-4 arms=recv,send arm=1 value=s", ""},
		{"a select receives, but also sends",
			"s send 1-2; a select 3-4 arms=recv,send arm=1 value=s; b recv 5-6 value=a/2", "exactly once, one case"},
		{"a select with an unknown outcome may have received", "s send 1-2; a select 3- arms=recv,lock:select/lock", ""},
		{"a select with an unknown outcome cannot have received if it sent",
			"s send 1-2; a select 3- arms=recv,send; b recv 5-6 value=a/2", "exactly once, linearizable"},
		{"a select chooses the default because the channel is empty",
			"a select 3-4 arms=recv,default arm=2; s send 5-6; b recv 7-8 value=s", ""},
		{"a select chooses the default although the channel has an element",
			"s send 1-2; a select 3-4 arms=recv,default arm=2; b recv 7-8 value=s", "empty channels, linearizable"},
		{"two selects get the lock at the same time",
			"a select 1-2 arms=lock:select/lock arm=1 token=1; b select 3-4 arms=lock:select/lock arm=1 token=2; " +
				"u unlock 5-6 of=a/1 sure=5 on=select/lock; " +
				"v unlock 7-8 of=b/1 sure=7 on=select/lock", "exclusion of select/lock, linearizable holds of select/lock"},
	})
}

func TestWatchHistories(t *testing.T) {
	const stored = "a store 1-2 key=k; b store 3-4 key=k; c store 5-6 key=l; "
	checkHistories(t, "watch/all", checkWatches, []historyCase{
		{"two watches return the same changes", stored + "w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5; v watch 7-9 n=2 +k=b@4 +l=c@5", ""},
		{"a watch misses a change", stored + "w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5; v watch 7-9 n=2 +l=c@5", "changes"},
		{"a watch returns changes in the wrong order", stored + "w watch 1-9 n=1 +k=b@4 +k=a@2 +l=c@5", "changes"},
		{"a watch returns a change twice", stored + "w watch 1-9 n=1 +k=a@2 +k=a@2 +k=b@4 +l=c@5", "changes"},
		{"a watch returns a change from before its revision", stored + "w watch 1-9 n=1 +k=a@2; v watch 7-9 n=2 +k=a@2 +k=b@4", "changes"},
		{"two watches return different changes for a revision",
			stored + "w watch 1-9 n=1 +k=a@2 +k=b@4; v watch 7-9 n=2 +k=a@4", "changes"},
		{"all watches miss a change",
			"a store 1-2 key=k; b store 5-6 key=k; c store 9-10 key=l; w watch 1-3 n=1 +k=a@2; v watch 4-12 n=2 +l=c@5", "changes"},
		{"a watch ends before the last change", stored + "w watch 1-9 n=1 +k=a@2 +k=b@4", ""},
		{"a watch begins with the present entries",
			stored + "w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5; v watch 7-9 n=0 +k=b@4 +l=c@5 +=@7", ""},
		{"a watch begins with an old entry",
			stored + "w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5; v watch 7-9 n=0 +k=a@2 +l=c@5 +=@7", "changes"},
		{"a watch begins without an entry that exists",
			stored + "w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5; v watch 7-9 n=0 +k=b@4 +=@5", "changes"},
		{"an entry may have been deleted since the last known change",
			stored + "w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5; v watch 7-9 n=0 +k=b@4 +=@7", ""},
		{"a deleted entry is missing",
			stored + "d delete 7-8 key=l; w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5 +l=c@-6; v watch 7-9 n=0 +k=b@4 +=@7", ""},
		{"a watch begins with a deleted entry",
			stored + "d delete 7-8 key=l; w watch 1-9 n=1 +k=a@2 +k=b@4 +l=c@5 +l=c@-6; v watch 7-9 n=0 +k=b@4 +l=c@5 +=@7", "changes"},
		{"all watches miss the last change of a key",
			"a store 1-2 key=k; b store 5-6 key=k; w watch 1-3 n=1 +k=a@2; v watch 7-9 n=2 +m=x@8; " +
				"u watch 10-11 n=0 +k=a@2 +m=x@8 +=@8", "changes"},
		{"a missing change may have been replaced by the next one",
			stored + "w watch 1-5 n=1 +k=a@2 +k=b@4; u watch 10-11 n=0 +k=b@4 +=@8", ""},
	})
}
