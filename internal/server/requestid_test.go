package server_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/testenv"
)

const reusedID = "this request_id belongs to a different call"

// Every method that can wait or acquire a hold accepts a retry, and rejects its ID for another object.
func TestReusedRequestID(t *testing.T) {
	type call struct{ setup, text string }
	runEach(t, map[string]call{
		"lock":       {text: `Lock names:%q`},
		"locks":      {text: `Lock names:"z" names:%q`},
		"semaphore":  {text: `Acquire name:%q limit:1`},
		"election":   {text: `Campaign name:%q`},
		"once":       {text: `Begin name:%q`},
		"select":     {text: `Select arms{kind:KIND_CHAN name:"c" side:SIDE_RECEIVE} arms{kind:KIND_LOCK name:%q}`},
		"lock all":   {text: `LockAll arms{kind:KIND_ELECTION name:"e"} arms{kind:KIND_LOCK name:%q}`},
		"send":       {text: `Send name:%q capacity:0`},
		"receive":    {`Send name:"x" capacity:1`, `Receive name:%q capacity:1 acknowledge:true`},
		"wait group": {`Add name:"x" delta:1`, `Wait name:%q`},
		"limiter":    {`TakeTokens name:"x" bucket{rate:1 burst:1}`, `TakeTokens name:%q bucket{rate:1 burst:1}`},
		"cond":       {`Lock request_id:"l" names:"l"`, `AwaitSignal name:%q hold:"l" lock:"l"`},
	}, func(t *testing.T, c call) {
		n := startLeader(t)
		s := newScript(t, n.conn)
		if c.setup != "" {
			s.do(c.setup)
		}
		for _, id := range []string{"first", "second"} { // the second call waits behind the first
			format := c.text + ` request_id:"` + id + `"`
			s.park(fmt.Sprintf(format, "x"))
			before, retry := n.replica.State().Counts, s.start(fmt.Sprintf(format, "x"))
			s.refused(fmt.Sprintf(format, "y"), "INVALID", reusedID)
			s.refused(`Signal name:"x" request_id:"`+id+`"`, "INVALID", reusedID)
			synctest.Wait()
			n.wantCounts(before.Holds, before.Waiters)
			if before.Waiters > 0 {
				if len(retry) > 0 {
					t.Errorf("the retry stopped waiting: %v", <-retry)
				}
				break
			}
			if err := <-retry; err != nil {
				t.Errorf("retry: %v", err)
			}
		}
	})
}

// A completed call's ID does not report success for other names, counts or data. Options may differ in a retry.
func TestReusedIDOfCompletedCall(t *testing.T) {
	type calls struct{ first, retry, other string }
	const send, acquire = `Send capacity:9 `, `Acquire name:"s" limit:4 `
	runEach(t, map[string]calls{
		"channel": {send + `name:"a"`, send + `name:"a" try:true`, send + `name:"b"`},
		"element": {send + `name:"a" element:"1" delay{seconds:9}`, send + `name:"a" element:"1" delay{seconds:8}`, send + `name:"a" element:"2"`},
		"batch":   {`SendAll name:"a" capacity:9 elements:"1"`, `SendAll name:"a" capacity:9 elements:"1"`, `SendAll name:"a" capacity:9 elements:["1", "2"]`},
		"permits": {acquire + `count:1 note:"n"`, acquire + `count:1 wait_limit{seconds:1} site:"a.py:1"`, acquire + `count:4`},
		"mode":    {`Lock names:"a" shared:true`, `Lock names:"a" shared:true try:true`, `Lock names:"a"`},
		"value":   {`Campaign name:"a" value:"1"`, `Campaign name:"a" value:"1"`, `Campaign name:"a" value:"2"`},
		"delta":   {`Add name:"a" delta:1`, `Add name:"a" delta:1`, `Add name:"a" delta:-1`},
		"method":  {`Add name:"a" delta:1`, `Add name:"a" delta:1`, `Signal name:"a"`},
		"map": {`Update op{name:"m" verb:MAP_VERB_STORE key:"k" value:"1"}`, `Update op{name:"m" verb:MAP_VERB_STORE key:"k" value:"1"}`,
			`Update op{name:"m" verb:MAP_VERB_STORE key:"k" value:"2"}`},
	}, func(t *testing.T, c calls) {
		n := startLeader(t)
		s := newScript(t, n.conn)
		s.do(c.first + ` request_id:"1"`)
		s.refused(c.other+` request_id:"1"`, "INVALID", reusedID)
		s.do(c.retry + ` request_id:"1"`)
	})
}

// A retry is not executed again after its result has been discarded, even if it was cancelled in between.
func TestRetryInBusySession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		s := newScript(t, n.conn)
		const add = `Add request_id:"payment" name:"g" delta:1`
		s.do(add)
		for range 2 * session.MaxEndedRequests {
			s.do(`Signal name:"c"`)
		}
		s.refused(add, "CALL_OVER", "no longer has its result")
		s.do(`CancelCall request_id:"payment"`)
		s.refused(add, "CALL_OVER", "no longer has its result")
		s.want(`Add name:"g" delta:0`, `count:1`)
	})
}

// The client of a revoked session is not given a lock before it learns of the revocation.
func TestRevokedWaiterIsNotGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeader(t)
		holder, revoked := newScript(t, n.conn), newScript(t, n.conn)
		holder.do(`Lock request_id:"1" names:"x"`)
		revoked.do(`Lock names:"own"`)
		waiting := revoked.start(`Lock request_id:"w" names:"x"`)
		synctest.Wait()
		_, err := coordv1.NewSessionServiceClient(n.conn).RevokeSession(t.Context(), &coordv1.RevokeSessionRequest{SessionId: revoked.lease.GetSessionId()})
		testenv.Must(t, err)
		holder.do(`Unlock request_id:"1"`)
		wantReason(t, <-waiting, coordv1.Reason_REASON_SESSION_OVER)
		revoked.refused(`Lock request_id:"w" names:"x"`, "SESSION_OVER", "revoked")
		revoked.refused(`Lock names:"x"`, "SESSION_OVER", "revoked")
		revoked.do(`Send name:"results" capacity:1`) // it can still finish its work
		n.wantCounts(1, 0)
	})
}

// Outcomes are routed by request ID, so the first call's grant also reaches the second caller.
func TestConcurrentCallsWithOneRequestID(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		unblock := n.engine.block()
		first, second := s.start(`Lock request_id:"1" names:"x"`), s.start(`Lock request_id:"1" names:"y"`)
		unblock()
		if err := <-first; err != nil {
			n.t.Error(err)
		}
		wantReason(n.t, <-second, coordv1.Reason_REASON_INVALID)
	})
}

// A full node replaces the op of a retry if the original is not committed yet. That must not look like a reused ID.
func TestRetryOfUncommittedCallAtCapacity(t *testing.T) {
	runScript(t, func(n *node, s *script) {
		send := fmt.Sprintf(`Send request_id:"1" name:"c" capacity:0 element:%q`, strings.Repeat("v", 60_000))
		n.setCapacity(capacity.Disk, 100_000, 0)
		unblock := n.engine.block()
		s.park(send)
		retry := s.start(send)
		unblock()
		wantReason(n.t, <-retry, coordv1.Reason_REASON_NO_LEADER)
		s.refused(send+" try:true", "BUSY", "")
	})
}
