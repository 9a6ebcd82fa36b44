package inspect

import (
	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/shell"
)

// explainContents explains channels, wait groups, onces, conds and maps.
func (e *explainer) explainContents(x *explanation, r *coordv1.ExplainObjectResponse) {
	d := r.GetDescription()
	x.addf("%s %s: %s.", capitalize(humanize.Kind(d.GetKind())), humanize.QuoteFull(d.GetName()), humanize.Condition(d))
	e.addRetries(x, d)
	for i, p := range d.GetHolders() {
		if i == maxHoldersExplained {
			x.addMoreHolders(len(d.GetHolders()) - i)
			break
		}
		hold := "runs its function"
		if d.GetKind() == coordv1.Kind_KIND_CHAN {
			hold = "has an element that it has not acknowledged yet"
		}
		x.addf("%s %s%s.", humanize.Party(p), hold, sinceText(p))
		x.addLiveness(p)
	}
	for _, s := range []coordv1.Side{coordv1.Side_SIDE_UNSPECIFIED, coordv1.Side_SIDE_SEND, coordv1.Side_SIDE_RECEIVE} {
		x.addWaiters(d, s)
	}
	if d.GetWaiting() == 0 {
		x.addf("Nobody waits.")
	}
	if t := r.GetHoldTimes(); t != nil {
		x.addHoldTimes(t)
	}
	e.addContentsAdvice(x, d)
}

// addWaiters says who waits on one side of an object.
func (x *explanation) addWaiters(d *coordv1.Description, side coordv1.Side) {
	n := 0
	var first *coordv1.Party
	for _, p := range d.GetWaiters() {
		if p.GetSide() != side {
			continue
		}
		if n++; first == nil {
			first = p
		}
	}
	if n == 0 {
		return
	}
	if d.GetKind() != coordv1.Kind_KIND_CHAN && n == len(d.GetWaiters()) {
		n = int(d.GetWaiting()) // also those that are not listed
	}
	toDo := ""
	if side != coordv1.Side_SIDE_UNSPECIFIED {
		toDo = " to " + humanize.Side(side)
	}
	x.addFirstWaiter(n, toDo, first, "")
}

// addContentsAdvice says what the user can do, or what the waiters wait for.
func (e *explainer) addContentsAdvice(x *explanation, d *coordv1.Description) {
	name := shell.Operand(d.GetName())
	kind := humanize.Kind(d.GetKind())
	switch {
	case len(d.GetHolders()) > 0 && e.unlockLine(d, d.GetHolders()[0]) != "":
		x.Command = e.unlockLine(d, d.GetHolders()[0])
		x.addf("Wait, or take the hold away, so that another client gets it: %s", x.Command)
	case len(d.GetHolders()) > 0:
		x.Command = e.revokeCommand(d.GetHolders()[0].GetSessionId())
		x.addf("Wait, or revoke the session of the holder, with all its holds, so that another client gets it: %s", x.Command)
	case d.GetState() == coordv1.ObjectState_OBJECT_STATE_GROUP_CUT:
		x.addf("A session ended before its work was done, and everyone who waits gets an error. Use another name for the next round.")
	case d.GetKind() == coordv1.Kind_KIND_CHAN && d.GetLimit() > 0 && d.GetHeld() >= d.GetLimit():
		x.addf("It is full: senders wait until a client receives.")
	case d.GetKind() == coordv1.Kind_KIND_CHAN && !d.GetStored() && d.GetWaiting() > 0:
		x.addf("The first client that gives a capacity creates it.")
	case d.GetKind() == coordv1.Kind_KIND_WAIT_GROUP && d.GetHeld() > 0:
		x.addf("Waiters go on when the count is 0.")
	case d.GetKind() == coordv1.Kind_KIND_COND && d.GetWaiting() > 0:
		x.addf("Waiters go on after a program has signalled the condition, when they have the lock again.")
	case d.GetKind() == coordv1.Kind_KIND_ONCE && d.GetDueIn() != nil:
		x.addf("It can run again when it has expired, or after you delete it: %sdelete once %s", e.CommandPrefix(), name)
	case d.GetWaiting() == 0 && d.GetStored():
		x.addf("It stays until you delete it: %sdelete %s %s", e.CommandPrefix(), kind, name)
	}
}
