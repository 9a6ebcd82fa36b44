package clientsession

import (
	"errors"
	"fmt"
	"slices"

	"pgregory.net/rapid"
)

// A userCall knows which events one call has got.
type userCall struct {
	call        CallID
	class       Class
	body        *callBody
	hold        *userCall
	endedBy     []*userCall // calls that end this hold if they succeed
	state       userState
	ended       bool
	finalStatus Status // of the final event
}

type userState uint8

const (
	waiting userState = iota
	holding
	recalling // holding, after the event Recalled
	holdLost  // after the event Lost
	done
)

func (w *world) start() {
	u := &userCall{body: &callBody{
		kind: bodyKind(rapid.IntRange(int(bodyLock), int(bodyGated)).Draw(w.t, "kind")),
		lock: rapid.IntRange(0, 2).Draw(w.t, "lock"),
	}}
	switch u.body.kind {
	case bodyLock, bodyTry:
		u.class = ClassWait
	case bodyRead:
		u.class = ClassRead
	default:
		u.class = ClassChange
	}
	u.call = w.session.Start(u.class, u.body)
	w.add(u)
}

// anyHold returns a call that has a hold, if there is one, and sometimes any other call.
func (w *world) anyHold() *userCall {
	if len(w.userCalls) == 0 {
		return nil
	}
	on := w.userCalls[rapid.IntRange(0, len(w.userCalls)-1).Draw(w.t, "on")]
	for _, u := range w.userCalls {
		if u.state == holding && rapid.IntRange(0, 7).Draw(w.t, "any") != 0 {
			return u
		}
	}
	return on
}

func (w *world) startOn() {
	on := w.anyHold()
	if on == nil {
		return
	}
	u := &userCall{class: ClassChange, body: &callBody{kind: bodyOnHold}, hold: on}
	if rapid.Bool().Draw(w.t, "give") {
		u.body.kind, u.body.open = bodyEndsHold, rapid.Bool().Draw(w.t, "open")
		on.endedBy = append(on.endedBy, u)
		u.call = w.session.StartEndingHold(on.call, u.body)
	} else {
		u.call = w.session.StartOnHold(on.call, u.body)
	}
	w.add(u)
}

// wasEndedByCall reports whether another call has ended the hold. With open it only looks at calls
// that have no final event yet.
func (u *userCall) wasEndedByCall(open bool) bool {
	for _, g := range u.endedBy {
		if g.body.effects > 0 && (g.state != done || !open) {
			return true
		}
	}
	return false
}

func (w *world) add(u *userCall) {
	w.userCalls = append(w.userCalls, u)
	w.byCall[u.call] = u
}

func (w *world) end() {
	if len(w.userCalls) == 0 {
		return
	}
	u := w.userCalls[len(w.userCalls)-1-rapid.IntRange(0, min(len(w.userCalls)-1, 8)).Draw(w.t, "which")]
	u.ended = true
	for _, c := range w.server.calls {
		if u.body.sameCall(c.body) && c.state == callHeld && u.state == waiting {
			w.seen["End raced a grant"]++
		}
	}
	for _, g := range u.endedBy {
		if g.state == waiting && u.state == holding && g.body.kind == bodyEndsHold {
			w.seen["End raced a call that ends the hold"]++
		}
	}
	w.session.End(u.call)
	w.endHoldOfCondWait(u)
}

func (w *world) userOf(b *callBody) *userCall {
	for _, u := range w.userCalls {
		if u.body.sameCall(b) {
			return u
		}
	}
	return nil
}

// countEvent counts the situations that the test has reached.
func (w *world) countEvent(u *userCall, o Event) {
	switch {
	case o.Status == Granted && w.session.current.revoked:
		w.seen["granted in a revoked session"]++
	case o.Status == Recalled:
		w.seen["recalled"]++
	case o.Status == Lost && u.ended:
		w.seen["End raced a revocation"]++
	case o.Status == Lost && !u.hasHold():
		w.seen["change about a lost hold"]++
	case o.Status == Lost:
		w.seen[fmt.Sprintf("lost, reason %d", o.Reason)]++
	case o.Status == Unknown:
		w.seen["unknown"]++
	case o.Status == Ended && u.body.sentIn == nil:
		w.seen["never sent, ended"]++
	case u.mayBeReleased(): // ended by a cond wait
	case o.Status == Ended && !u.ended && u.state == recalling:
		w.seen["recalled hold ended by a call"]++
	case o.Status == Ended && !u.ended && u.state == holding:
		w.seen["hold ended by a call"]++
	case o.Status == Done && u.body.kind == bodyEndsHold && u.hold.state == holdLost:
		w.seen["hold ended by a call in a lost session"]++
	case o.Status == Refused && u.body.kind == bodyEndsHold && u.hold.state == holding:
		w.seen["call that ends a hold refused"]++
	}
}

// check compares an event with the ones before it. closed says that the client was closed.
func (u *userCall) check(o Event, closed bool) error {
	ok := false
	switch o.Status {
	case Granted:
		ok = u.state == waiting && !u.ended && u.class == ClassWait && u.mayBeGranted(o)
		u.state = holding
		return unless(ok, "the call did not wait")
	case Recalled:
		ok = u.state == holding && !u.ended
		u.state = recalling
		return unless(ok, "the call had no hold")
	case Lost:
		if u.hasHold() {
			ok = (u.state == holding || u.state == recalling) && (!u.ended || o.Reason == ReasonRevoked) && o.Reason != 0
			u.state = holdLost
			return unless(ok, "the call had no hold")
		}
		ok = u.body.effects == 0 && (u.hold.state != holding || u.hold.ended || u.hold.mayBeReleased()) && (u.body.kind != bodyCondWait || u.condWaitNeverSent())
	case Done:
		ok = u.class == ClassChange && u.body.effects == 1 || u.class == ClassRead && !u.ended
		if u.body.kind == bodyEndsHold {
			ok = ok && (u.hold.state == done || u.hold.state == holdLost || u.hold.ended || u.hold.mayBeReleased()) // the hold gets its event first
		}
	case Refused:
		ok = u.body.effects == 0 && (u.class == ClassChange || !u.ended)
	case Ended:
		ok = (u.ended || closed || u.wasEndedByCall(true) || u.mayBeReleased()) && u.body.effects == 0
	case Unknown:
		ok = u.class == ClassChange
	default:
	}
	ok = ok && u.state != done
	u.state, u.finalStatus = done, o.Status
	return unless(ok, "the call cannot have this result")
}

// unless returns an error with the text, unless ok is true.
func unless(ok bool, text string) error {
	if ok {
		return nil
	}
	return errors.New(text)
}

// startCondWait begins a cond wait, mostly with a hold. A user gives up each hold only once.
func (w *world) startCondWait() {
	on := w.anyHold()
	if on == nil || slices.ContainsFunc(on.endedBy, func(g *userCall) bool { return g.body.kind == bodyCondWait }) {
		return
	}
	b := &callBody{kind: bodyCondWait, lock: on.body.lock}
	b.refused = rapid.IntRange(0, 7).Draw(w.t, "full") == 0
	b.lockWait = &callBody{kind: bodyLock, lock: b.lock}
	u := &userCall{class: ClassWait, body: b, hold: on}
	on.endedBy = append(on.endedBy, u)
	u.call = w.session.StartCondWait(on.call, b, b.lockWait)
	w.add(u)
}

// endHoldOfCondWait ends the hold that a cond wait was to give up. A user who cancels such a wait,
// or whose wait is refused, does not know whether the cluster has released the hold.
func (w *world) endHoldOfCondWait(u *userCall) {
	if u.body.kind == bodyCondWait {
		u.hold.ended = true
		w.session.End(u.hold.call)
		w.endHoldOfCondWait(u.hold) // it may come from a cond wait as well
	}
}

// gated reports whether the call waits until its body is opened.
func (b *callBody) gated() bool { return b.kind == bodyGated || b.kind == bodyCondWait }

// sameCall reports whether both bodies belong to the same call: a cond wait can become a wait for
// the lock, which has another body.
func (b *callBody) sameCall(other *callBody) bool {
	return b == other || b != nil && other != nil && (b.lockWait == other || other.lockWait == b)
}

// hasHold reports whether the next event of u is about a hold that u has, and not about the start
// of the call.
func (u *userCall) hasHold() bool {
	return u.hold == nil || u.body.kind == bodyCondWait && u.state != waiting
}

// mayBeReleased reports whether the hold may have ended because of a cond wait: the server has
// released it, or has answered the wait with NoResult, after which the session releases the hold.
// The user must not rely on the hold in both cases.
func (u *userCall) mayBeReleased() bool {
	for _, g := range u.endedBy {
		if g.body.released || g.body.kind == bodyCondWait && g.body.noResult {
			return true
		}
	}
	return false
}

// hasCondWait reports whether a cond wait that gives up the hold is still outstanding.
func (u *userCall) hasCondWait() bool {
	for _, g := range u.endedBy {
		if g.body.kind == bodyCondWait && g.state == waiting {
			return true
		}
	}
	return false
}

// mayBeGranted checks the event Granted of a cond wait: the user has learned before that the old hold
// has ended. This does not apply if the cond wait has become a wait for the lock.
func (u *userCall) mayBeGranted(o Event) bool {
	if u.body.kind != bodyCondWait || o.Body == any(u.body.lockWait) {
		return true
	}
	return u.body.released && (u.hold.ended || u.hold.state != holding && u.hold.state != recalling)
}

// condWaitNeverSent checks the event Lost of a cond wait: the hold was lost before the server got
// the call.
func (u *userCall) condWaitNeverSent() bool {
	return u.body.sentIn == nil && u.body.lockWait.sentIn == nil
}

// countCondWait counts the situations that a cond wait has reached.
func (w *world) countCondWait(u *userCall, o Event) {
	switch {
	case o.Status == Granted && o.Body == any(u.body):
		w.seen["cond wait granted"]++
	case o.Status == Granted && u.body.released:
		w.seen["hold released, cond wait granted in the next session"]++
	case o.Status == Granted && u.body.sentIn != nil:
		w.seen["cond wait became a lock wait, its hold kept"]++
	case o.Status == Granted:
		w.seen["hold lost before a cond wait released it"]++
	case o.Status == Lost && !u.hasHold():
		w.seen["cond wait with a lost hold"]++
	case o.Status == Ended && u.state == waiting && u.body.released:
		w.seen["cond wait canceled, its hold released"]++
	case o.Status == Refused:
		w.seen["cond wait refused"]++
	}
}
