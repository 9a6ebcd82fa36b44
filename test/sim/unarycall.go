package main

import (
	"fmt"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/table"
)

// A unaryCall is a call of a caller, with its state.
type unaryCall struct {
	caller       *caller
	requestID    string
	request      *request
	state        callState
	endRequested bool // the caller has cancelled the call or released its hold
	startedAt    time.Duration
	session      core.SessionID
	secret       machine.Secret
	tries        int
	changedHold  *unaryCall       // the hold that this call changes, or nil
	onAnswer     func(unaryReply) // handles the answer instead of granted and finish, unless nil
	expected     machine.Refusal  // a refusal that onAnswer handles

	// These fields belong to the hold of the call, as in streamCall.
	arms           []core.Arm
	token          core.Token
	slots          []slot
	numPermits     int64
	pendingChanges int
	endsByChange   bool
}

// start makes a call in the current session.
func (c *caller) start(call *unaryCall) {
	c.lastRequest++
	call.caller, call.startedAt, call.session, call.secret = c, c.w.now, c.session, c.secret
	if call.requestID == "" {
		call.requestID = fmt.Sprintf("%d", c.lastRequest)
	}
	c.calls = append(c.calls, call)
	c.w.tracef("caller %d starts request %s: %v", c.id, call.requestID, call.request)
	call.send()
	if chance(c.rand, 4) && call.onAnswer == nil && (call.changedHold == nil || call.request.opType == machine.OpCondWait) && call.request.opType != machine.OpAdd {
		at := upTo(c.rand, c.ttl)
		if chance(c.rand, 2) {
			at = upTo(c.rand, 3*time.Millisecond) // the End may overtake the call
		}
		c.after(at, call.end)
	}
}

func (u *unaryCall) inCurrentSession() bool { return !u.caller.dead && u.caller.session == u.session }

// send makes the call. It repeats it until it gets an answer or the call does not matter any more.
func (u *unaryCall) send() {
	if u.state != stateWaiting || u.endRequested || !u.inCurrentSession() {
		return
	}
	if u.tries++; u.tries > 1 {
		u.caller.w.coverage.hit(reachedCallAgain)
	}
	call := &machine.Call{Session: u.session, Secret: u.secret, Request: u.requestID, Op: requestOp(u.request)}
	if u.changedHold != nil {
		call.Target = u.changedHold.requestID
	}
	u.caller.send(call, u.handleAnswer)
	u.caller.after(30*time.Millisecond+upTo(u.caller.w.netRand, 300*time.Millisecond), u.send)
}

// handleAnswer handles an answer. Each repetition may get one.
func (u *unaryCall) handleAnswer(r unaryReply) {
	c := u.caller
	if c.w.trace != nil {
		c.w.tracef("caller %d request %s: %v", c.id, u.requestID, r)
	}
	switch {
	case !u.inCurrentSession() || u.endRequested || u.state == stateOver:
	case r.refusal != 0 && r.refusal != u.expected:
		u.refused(r.refusal)
	case u.onAnswer != nil:
		u.onAnswer(r)
	case r.code == core.Granted && u.state == stateHolding:
		if r.token != u.token {
			c.w.failf("twice: %v has token %d, and is granted again with token %d", u, u.token, r.token)
		}
	case r.code == core.Granted:
		u.granted(r)
	case r.code == core.Over && r.value == core.SessionRevoked:
		u.refused(machine.RefusedRevoked)
	case u.state == stateWaiting:
		u.finish(r)
	}
}

func (u *unaryCall) refused(why machine.Refusal) {
	switch why {
	case machine.RefusedOver, machine.RefusedRevoked:
		u.caller.loseSession("the cluster refuses a call")
	case machine.RefusedForgottenID:
		u.caller.loseSession("the outcome of a call is unknown")
	default:
		u.caller.w.failf("outcome: %v gets refusal %d", u, why)
	}
}

func (u *unaryCall) granted(r unaryReply) {
	c := u.caller
	if u.state != stateWaiting || u.request.opType != machine.OpWait && u.request.opType != machine.OpCondWait {
		c.w.failf("outcome: %v gets a hold that it did not wait for", u)
		return
	}
	if u.changedHold != nil {
		u.changedHold.end() // the cluster has released this hold already
	}
	u.state, u.token, u.arms = stateHolding, r.token, u.request.heldArms(&reply{arm: r.arm, data: r.data})
	u.numPermits, u.slots = u.arms[0].N, slotsOf(u.arms, r.slots)
	for _, arm := range u.arms {
		c.w.object(arm.On).recordGrant(c.w, u, arm, r.token)
	}
	hold := upTo(c.rand, c.ttl/2)
	if c.w.healed {
		hold /= 8
	}
	if len(u.arms) == 1 && chance(c.rand, 2) {
		c.after(hold/2, u.changeHold)
	}
	c.after(hold, u.end)
}

// changeHold does the same as streamCall.changeHold.
func (u *unaryCall) changeHold() {
	if !u.isBelieved() {
		return
	}
	body := generator{u.caller.w, u.caller.rand, u.caller.ttl}.change(u.arms[0], u.numPermits, u.slots)
	if body == nil {
		return
	}
	u.pendingChanges++
	switch {
	case endsHold(body.opType):
		u.endsByChange = true
		u.dropHold()
	case body.opType == machine.OpRelease, body.opType == machine.OpReleaseSlots:
		u.numPermits--
		u.slots = keptSlots(u.slots, u.numPermits, body.slots)
	}
	u.caller.start(&unaryCall{request: body, changedHold: u})
}

func (u *unaryCall) finish(r unaryReply) {
	if why := u.whyImpossible(r); why != "" {
		u.caller.w.failf("outcome: %s: %v: %v", why, u, r)
		return
	}
	u.close()
	if r.code == core.Done {
		u.recordResult(r)
	}
	switch {
	case u.changedHold == nil:
	case r.code == core.Done:
		if u.changedHold.pendingChanges--; endsHold(u.request.opType) {
			u.changedHold.end() // the cluster has released this hold already
		}
	default:
		u.changedHold.pendingChanges = 1 << 20 // the client no longer knows what it holds
		u.changedHold.end()
	}
}

// recordResult handles the result of a call that is done and has no hold.
func (u *unaryCall) recordResult(r unaryReply) {
	c := u.caller
	switch u.request.opType {
	case machine.OpWait:
		if arm := u.request.wait.Arms[r.arm]; arm.On.Kind == core.Channel && arm.Side == core.SideRecv {
			c.w.recordReceived(r.data, u.session, u)
		}
	case machine.OpAck:
		c.w.recordReceived(u.changedHold.arms[0].Value, u.session, u)
	case machine.OpAdd:
		if u.request.n < 0 || u.onAnswer != nil {
			return
		}
		s := c.session
		c.unsettledAdds++
		c.after(upTo(c.rand, c.ttl/2), func() {
			if c.unsettledAdds--; c.session == s {
				c.settle(u.request.on, u.request.n)
			}
		})
	default:
	}
}

func (c *caller) settle(on core.Object, n int64) {
	if c.leaving {
		return
	}
	done := &unaryCall{request: &request{opType: machine.OpAdd, on: on, n: -n}}
	done.onAnswer = func(r unaryReply) {
		if done.close(); r.code == core.Invalid && r.value > 0 {
			c.settle(on, r.value) // other sessions have settled a part
		}
	}
	c.start(done)
}

// whyImpossible returns why an answer is impossible, or "" if it is possible.
func (u *unaryCall) whyImpossible(r unaryReply) string {
	logged, done := u.caller.w.history.results[u.logID()]
	notStored := u.request.opType == machine.OpMap && u.request.mapOp.Verb == table.Range
	switch {
	case done && !notStored && r.code != core.Done:
		return "the call was done"
	case !done && !notStored && r.code == core.Done:
		return "the call was not done"
	case done && !notStored && (logged.value != r.value || logged.data != r.data):
		return fmt.Sprintf("the first answer was %+v", logged)
	case r.code == core.Over && !notStored:
		return "the caller did not end the call"
	case r.code == core.Busy && !u.request.mayBeBusy():
		return "the call is willing to wait"
	case r.code == core.NotFound && u.changedHold != nil && u.request.opType != machine.OpTransfer && !u.changedHold.endRequested &&
		!u.changedHold.endsByChange && !u.caller.w.history.isTakenAway(u.changedHold):
		return "the hold that the call changes exists"
	case r.code == core.TimedOut && !u.request.wait.FailFast && int64(u.caller.w.now-u.startedAt)*106/100 < u.request.wait.TimeLimit:
		return "the time limit has not passed"
	}
	return ""
}

// close records that the call has ended. The caller then makes another one.
func (u *unaryCall) close() {
	c := u.caller
	u.state = stateOver
	c.calls = slices.DeleteFunc(c.calls, func(other *unaryCall) bool { return other == u })
	if u.changedHold == nil && u.onAnswer == nil {
		c.numCalls--
		c.after(upTo(c.rand, c.ttl/4), c.startNext)
	}
}

// end cancels the call or releases its hold. It repeats this until it gets an answer.
func (u *unaryCall) end() {
	if u.endRequested || u.state != stateWaiting && u.state != stateHolding || !u.inCurrentSession() {
		return
	}
	if u.isBelieved() {
		u.caller.w.checkBelieved(u)
	}
	u.caller.w.tracef("caller %d ends %s", u.caller.id, u.requestID)
	u.endRequested = true
	u.dropHold()
	u.sendEnd()
}

func (u *unaryCall) sendEnd() {
	if !u.inCurrentSession() || u.state == stateOver {
		return
	}
	call := &machine.Call{Session: u.session, Secret: u.secret, Request: u.requestID, Op: machine.Op{Type: machine.OpEnd}}
	call.Op.Unused = u.state == stateWaiting && u.caller.w.usesScheduling()
	u.caller.send(call, func(r unaryReply) {
		switch {
		case !u.inCurrentSession() || u.state == stateOver:
		case r.refusal != 0:
			u.refused(r.refusal)
		default:
			u.close()
		}
	})
	u.caller.after(30*time.Millisecond+upTo(u.caller.w.netRand, 300*time.Millisecond), u.sendEnd)
}

func (u *unaryCall) isBelieved() bool {
	return u.state == stateHolding && !u.endRequested && !u.endsByChange && u.inCurrentSession() &&
		u.caller.now() < u.caller.deadline && !u.caller.w.history.isTakenAway(u)
}

func (u *unaryCall) excludesOthers() bool { return u.isBelieved() }

func (u *unaryCall) dropHold() {
	for _, arm := range u.arms {
		u.caller.w.object(arm.On).dropHold(u)
	}
}

func (u *unaryCall) share(on core.Object) core.Arm { return armOn(u.arms, u.numPermits, on) }

// logID returns an ID with seq 0 if the log has not answered the call.
func (u *unaryCall) logID() core.ID {
	return core.ID{Session: u.session, Seq: u.caller.w.history.seqs[requestName{u.session, u.requestID}]}
}

func (u *unaryCall) permits() (int64, bool) { return u.numPermits, u.pendingChanges == 0 }

func (u *unaryCall) String() string {
	return fmt.Sprintf("request %s of caller %d, session %d (%v)", u.requestID, u.caller.id, u.session, u.request)
}

// reuseForgottenID makes so many calls that the cluster forgets the first one. After that, a call with the
// same request id is refused or counts as a new call. The model checks that the latter does not happen too early.
func (c *caller) reuseForgottenID() {
	if c.session == 0 {
		return
	}
	on := core.Object{Kind: core.Lock, Name: fmt.Sprintf("own%d-%d", c.id, c.session)}
	wait := &request{opType: machine.OpWait, wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{{On: on, N: 1}}}}
	const name = "reused"
	var first core.Token
	lock := func(then func(core.Token)) {
		call := &unaryCall{requestID: name, request: wait, expected: machine.RefusedForgottenID}
		call.onAnswer = func(r unaryReply) {
			switch call.close(); {
			case r.code == core.Granted:
				then(r.token)
			case first != 0 && r.refusal != 0:
				c.w.coverage.hit(reachedForgottenRefused)
			case r.code == core.Over && r.value == core.SessionRevoked:
			case first != 0 && (r.code == core.Over || r.code == core.Done):
				// A late message of the forgotten call arrived first, and took the request id.
			case r.code == core.Revoked && c.w.history.isTakenAway(call): // rule A9
			default:
				c.w.failf("request: %v should get the lock, and gets %v", call, r)
			}
		}
		c.start(call)
	}
	lock(func(token core.Token) {
		first = token
		c.endAndRepeat(name, func() {
			c.noops(session.MaxEndedRequests, func() {
				lock(func(again core.Token) {
					c.w.coverage.hit(reachedForgotten)
					if again <= first {
						c.w.failf("request: request %s gets token %d as a new call, but had token %d before", name, again, first)
					}
					c.endAndRepeat(name, func() {})
				})
			})
		})
	})
}

// endAndRepeat ends a call and then repeats it: the cluster must answer that it is over, or that the
// repetition is a different call.
func (c *caller) endAndRepeat(name string, then func()) {
	repeated := &unaryCall{requestID: name, request: &request{opType: machine.OpNoop}, expected: machine.RefusedReusedID}
	repeated.onAnswer = func(r unaryReply) {
		switch repeated.close(); {
		case r.code == core.Over, r.refusal != 0:
			then()
		case r.code == core.Revoked && c.w.history.isTakenAway(repeated): // rule A9
		case r.code == core.Granted:
			// A replaced leader that lags behind answers with the grant, which it applies only now. The
			// model checks that the log has this grant.
		default:
			c.w.failf("request: request %s has ended, but a retry gets %v", name, r)
		}
	}
	done := false
	var send func()
	s := c.session
	send = func() {
		if done || c.session != s {
			return
		}
		end := &machine.Call{Session: s, Secret: c.secret, Request: name, Op: machine.Op{Type: machine.OpEnd}}
		c.send(end, func(r unaryReply) {
			if !done && c.session == s && r.refusal == 0 {
				done = true
				c.start(repeated)
			}
		})
		c.after(100*time.Millisecond, send)
	}
	send()
}

// noops makes n calls that change nothing, some of them at the same time.
func (c *caller) noops(n int, then func()) {
	answered, sent := 0, 0
	var more func()
	more = func() {
		if sent == n {
			return
		}
		sent++
		call := &unaryCall{requestID: fmt.Sprintf("noop-%d", sent), request: &request{opType: machine.OpNoop}}
		call.onAnswer = func(r unaryReply) {
			if call.close(); r.code != core.Done {
				c.w.failf("request: %v gets %v", call, r)
			}
			if answered++; answered == n {
				then()
			}
			more()
		}
		c.start(call)
	}
	for range 16 {
		more()
	}
}
