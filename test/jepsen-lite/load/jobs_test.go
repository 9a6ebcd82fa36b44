package load

import (
	"testing"
	"time"

	"coordd.dev/test/jepsen-lite/history"
)

// inMillis lets a checker read histories whose times and delays are milliseconds.
func inMillis(check func([]*history.Op) []Verdict) func([]*history.Op) []Verdict {
	const ms = int64(time.Millisecond)
	return func(ops []*history.Op) []Verdict {
		for _, o := range ops {
			o.Call, o.LastValid = o.Call*ms, o.LastValid*ms
			if o.Return != history.Never {
				o.Return *= ms
			}
			if o.Verb == "send" {
				o.N *= ms
			}
		}
		return check(ops)
	}
}

// The burst is 5, and a token takes 50 ms.
func TestLimiterHistories(t *testing.T) {
	const burst = "a wait 0-1 n=3; b allow 1-2 n=2; "
	checkHistories(t, "limiter/x", inMillis(checkLimiters), []historyCase{
		{"the burst and then the rate", burst + "c wait 2-50 n=1; d reserve 3-150 n=2; e adjust 150-300 n=3", ""},
		{"a clock that is 5% fast", burst + "c wait 2-143 n=3", ""},
		{"a clock that is 6% fast", burst + "c wait 2-141 n=3", "rate"},
		{"more than the burst", burst + "c allow 2-3 n=1", "rate"},
		{"delayed answers arrive together", "a wait 0-900 n=3; b wait 0-900 n=3; c wait 899-901 n=3", ""},
		{"calls without tokens", burst + "c allow 2-3 n=1 fail; d wait 2-3 n=1 info; e wait 2- n=1; f cancel 2-3 n=1; g setlimit 2-3 n=20", ""},
		{"an idle bucket overflows", burst + "c wait 9000-9001 n=3; d wait 9001-9002 n=3", "rate"},
		{"a reservation and a waiter get the same tokens", burst + "c reserve 2-100 n=2; d wait 3-100 n=2", "rate"},
		{"a debt is forgotten", burst + "c adjust 2-50 n=3", "rate"},
		{"a change of the rate fills the bucket", burst + "c setlimit 2-3 n=19; d wait 3-4 n=3", "rate"},
		{"another limiter has its own tokens", burst + "c wait 2-3 n=3 on=limiter/y", ""},
	})
}

func TestSlotHistories(t *testing.T) {
	const (
		held    = "a acquire 1-2 n=2 slots=0,3; a2 unlock 50-51 of=a sure=49; b2 unlock 30-31 of=b sure=29; "
		partial = held + "a1 release 10-11 of=a sure=9 slots=0; "
	)
	checkHistories(t, "slots/x", checkSlots, []historyCase{
		{"different slots", held + "b acquire 3-4 n=2 slots=1,2", ""},
		{"a slot is held twice", held + "b acquire 3-4 n=2 slots=1,3", "exclusion of slots"},
		{"a released slot is granted again", partial + "b acquire 3-10 n=1 slots=0", ""},
		{"a slot is granted before its release", partial + "b acquire 3-8 n=1 slots=0", "exclusion of slots"},
		{"a release frees the wrong slot", partial + "b acquire 3-12 n=1 slots=3", "exclusion of slots"},
		{"a paused client learns of a grant that it has lost", held + "c acquire 0-20 n=1 slots=0; c2 unlock 21-22 of=c info", ""},
		{"an old slot stays after a shrink", held + "r resize 3-4 n=3; b acquire 5-6 n=1 slots=1", ""},
		{"a new slot is above the limit", "r resize 1-2 n=3; a acquire 3-4 n=1 slots=3", "slot numbers"},
		{"a grant may have come before the shrink", "r resize 2-3 n=3; a acquire 1-4 n=1 slots=3", ""},
		{"a resize may have succeeded", "r resize 1- n=6; a acquire 3-4 n=1 slots=5", ""},
		{"no slots", "a acquire 1-2 n=1", "slot numbers"},
		{"a negative slot", "a acquire 1-2 n=1 slots=-1", "slot numbers"},
		{"two permits share a slot", "a acquire 1-2 n=2 slots=1,1", "slot numbers"},
		{"slots descend", "a acquire 1-2 n=2 slots=1,0", "slot numbers"},
	})
}

// The minimum hold is 100 ms.
func TestMinHoldHistories(t *testing.T) {
	const first = "a lock 0-1 token=1; a2 unlock 5-6 of=a sure=4; "
	checkHistories(t, "minhold/x", inMillis(checkMinHolds), []historyCase{
		{"a clock that is 5% fast", first + "b lock 2-96 token=2; c lock 3-191 token=3", ""},
		{"the lock is free too early", first + "b lock 2-94 token=2", "minimum hold"},
		{"the time counts from the call of a waiter", first + "b lock 2-100 token=2; c lock 3-150 token=3", "minimum hold"},
		{"a close frees the lock", "a lock 0-1 token=1; a2 close 5-6 of=a sure=4; b trylock 7-8 token=2", "minimum hold"},
		{"a late answer", "a lock 0-99 token=1; b lock 2-100 token=2", ""},
		{"a cancelled call has no minimum", "a lock 0-1 info; b lock 2-3 token=2", ""},
		{"the end of the minimum frees a lock that is in use",
			"a lock 0-1 token=1; a2 unlock 200-201 of=a sure=199; b lock 2-100 token=2; b2 unlock 110-111 of=b sure=109", "exclusion"},
	})
}

// A result is kept for 150 ms.
func TestExpiryHistories(t *testing.T) {
	const first = "a dokept 0-101 value=r; r run 1-100 token=1 sure=99; "
	checkHistories(t, "expiry/x", inMillis(checkExpiry), []historyCase{
		{"a clock that is 5% fast", first + "b dokept 200-201; c dokept 240-251 value=s; s run 243-250 token=2", ""},
		{"the time counts from the beginning of the run", first + "s run 160-170 token=2", "expiry"},
		{"a result that was never stored", "r run 1-100 token=1 sure=99; b dokept 2-111 value=s; s run 101-110 token=2", ""},
		{"a handle keeps its result too long", first + "s run 250-260 token=2; b dokept 251-252", "expiry"},
		{"a late answer", first + "s run 250-260 token=2; b dokept 200-900", ""},
		{"the result of a failed run", "a dokept 0-3; r run 1-2 token=1 fail", "expiry"},
		{"a result before the end of its run", first + "b dokept 5-6", "expiry"},
		{"a result without a run", "a dokept 0-3", "expiry"},
		{"two runs at a time", "r run 1-100 token=1 sure=99; s run 50-60 token=2", "expiry"},
	})
}

// A job has three attempts, with pauses of 100 ms and 200 ms.
func TestQueueHistories(t *testing.T) {
	const (
		received = "j send 0-1; a recvack 2-3 value=j n=1 token=1; "
		once     = received + "a2 fail 10-11 of=a sure=10 false; "
		twice    = once + "b recvack 12-106 value=j n=2 token=2; b2 nack 110-111 of=b sure=110; "
		third    = twice + "c recvack 112-301 value=j n=3 token=3; "
		dead     = third + "c2 fail 310-311 of=c sure=310; "
		rejected = received + "a2 reject 10-11 of=a sure=10; "
		next     = "d recvack 900-901 value=j token=9 "
		drained  = "z drained 990-991"
	)
	checkHistories(t, "q/x", inMillis(checkQueues), []historyCase{
		{"a job dies and is acknowledged there", dead + next + "n=1 +q/x=c2@3; d2 ack 902-903 of=d; " + drained, ""},
		{"a job is rejected", rejected + next + "n=1 +q/x=a2@1", ""},
		{"a rejection may have succeeded", received + "a2 reject 10- of=a; " + next + "n=1 +q/x=a2@1", ""},
		{"receivers die before they record their attempts", "j send 0-1; " + next + "n=1 +q/x=died@3", ""},
		{"an unresponsive receiver dies", "j send 0-1; a recvack 2-3 value=j n=1 token=1 overdue; " + next + "n=1", ""},
		{"a delay on a clock that is 5% fast", "j send 0-50 n=100; a recvack 2-96 value=j n=1 token=1", ""},
		{"a send and an acknowledgement with unknown outcome", received + "a2 ack 4- of=a; k send 5-; " + drained, ""},

		{"a job comes early", "j send 0-1 n=100; a recvack 2-94 value=j n=1 token=1", "deliveries"},
		{"a job that nobody sent", next + "n=1", "deliveries"},
		{"a job whose send failed", "j send 0-1 fail; " + next + "n=1", "deliveries"},
		{"a job returns after its acknowledgement", received + "a2 ack 4-5 of=a; " + next + "n=2", "deliveries"},
		{"a token is used again", once + next + "n=2 token=1", "deliveries"},
		{"a job dies while a worker has it", third + "c2 nack 950-951 of=c sure=950; " + next + "n=1 +q/x=died@3", "deliveries"},

		{"a fourth attempt", third + next + "n=4", "attempts"},
		{"Fail reports the first attempt as the last", received + "a2 fail 10-11 of=a", "attempts"},
		{"Fail does not report the last attempt", third + "c2 fail 310-311 of=c false", "attempts"},

		{"a crash does not count", received + next + "n=1", "retries"},
		{"a late failure does not count", "j send 0-1; a recvack 2-3 value=j n=1 token=1 overdue; a2 nack 4-5 of=a; " + next + "n=1", "retries"},
		{"the backoff is too short", once + "b recvack 12-104 value=j n=2 token=2", "retries"},
		{"the backoff does not double", twice + "c recvack 112-220 value=j n=3 token=3", "retries"},
		{"a rejected job returns", rejected + next + "n=2", "retries"},
		{"a dead letter stays in the queue", "j send 0-1; a recvack 2-400 value=j n=1 token=1 +q/x=died@3; " + next + "n=3", "retries"},

		{"a job dies too early", twice + next + "n=1 +q/x=died@2", "dead letters"},
		{"the reason of an earlier attempt", dead + next + "n=1 +q/x=a2@3", "dead letters"},
		{"no reason", third + next + "n=1 +q/x=@3", ReasonsChecker},
		{"the wrong channel", dead + next + "n=1 +q/y=c2@3", "dead letters"},
		{"the wrong number of attempts", rejected + next + "n=1 +q/x=a2@3", "dead letters"},

		{"a delayed job is lost", "j send 0-1 n=100; " + drained, "no job lost"},
		{"a dead letter is lost", dead + drained, "no job lost"},
		{"a failed acknowledgement removes the job", received + "a2 ack 4-5 of=a fail; " + drained, "no job lost"},
	})
	checkHistories(t, redrivenQueue, inMillis(checkQueues), []historyCase{
		{"a redriven job begins again", dead + "r redrive 400-401 n=1; " + next + "n=1", ""},
		{"a redriven job keeps its attempts", dead + "r redrive 400-401 n=1; " + next + "n=4", "attempts"},
		{"a redrive loses a job", dead + "r redrive 400-401 n=1; " + drained, "no job lost"},
	})
}

// Nodes report a placeholder for a reason that they did not store. It is a missing reason, and not a wrong one.
func TestPlaceholderIsNoReason(t *testing.T) {
	const placeholder = "the reason was not stored, because the cluster was full"
	for reason, want := range map[string]bool{placeholder: false, "(omitted)": false, "c3.552": true} {
		if got := hasReason(history.Pair{Value: reason}); got != want {
			t.Errorf("hasReason(%q) = %t", reason, got)
		}
	}
}
