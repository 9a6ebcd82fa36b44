package inspect

import (
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// addAdvice suggests what to do about an object's first holder.
func (e *explainer) addAdvice(x *explanation, d *coordv1.Description, findings []display.Finding) {
	p := d.GetHolders()[0]
	blocked := slices.IndexFunc(findings, func(f display.Finding) bool {
		return f.WaitsFor != nil && grantedInTurn(f.WaitsFor.GetKind()) && f.Holder.GetSessionId() == p.GetSessionId()
	})
	switch unlock := e.unlockLine(d, p); {
	case p.GetDelayed() != nil && unlock != "":
		x.Command = unlock + " --now"
		x.addf("Wait %s, or skip the delay if you are sure that it is no longer needed: %s", display.Duration(p.GetDelayed().AsDuration()), x.Command)
	case p.GetDelayed() != nil:
		x.addf("Wait %s.", display.Duration(p.GetDelayed().AsDuration()))
	case p.GetRedis():
		e.addKeyAdvice(x, p)
	case d.GetKind() == coordv1.Kind_KIND_SEMAPHORE && d.GetHeld() < d.GetLimit() && d.GetWaiting() == 0 && x.PartOf == "":
		x.addf("You can acquire %s immediately.", display.Plural(int(d.GetLimit()-d.GetHeld()), "permit"))
	case unlock != "" && p.GetRevoked():
		x.Command = unlock + " --now"
		x.addf("Wait for the client to release it, or end the hold immediately, even if the holder is still writing: %s", x.Command)
	case blocked >= 0 && !display.MayBeDead(p):
		next := findings[blocked].WaitsFor
		x.addf("Find out what is blocking the holder: %sexplain %s %s", e.CommandPrefix(), display.Kind(next.GetKind()), shell.Operand(next.GetName()))
	case unlock != "":
		x.Command = unlock
		x.addf("Wait, or revoke the hold: %s", x.Command)
		x.addf("The holder is then told to stop, and loses its session if it does not. Add --now to end the hold immediately, even if the holder is still writing.")
	default:
		x.Command = e.revokeCommand(p.GetSessionId())
		x.addf("Wait, or revoke the holder's session and all its holds: %s", x.Command)
		x.addf("The holder is then told to stop, and can keep the hold only until its lease expires. Add --now to end the hold immediately, even if the holder is still writing.")
	}
}

// addUnheldAdvice suggests what to do with an object that has no holder.
func (e *explainer) addUnheldAdvice(x *explanation, d *coordv1.Description) {
	switch name := shell.Operand(d.GetName()); {
	case d.GetWaiting() > 0, d.GetKind() == coordv1.Kind_KIND_WAIT_GROUP && d.GetHeld() > 0: // still in use
	case grantedInTurn(d.GetKind()):
		x.addf("It is available now.")
	case d.GetKind() == coordv1.Kind_KIND_ONCE && d.GetDueIn() != nil:
		x.addf("The function can run again after its result expires. To delete the result now, run: %sdelete once %s", e.CommandPrefix(), name)
	case d.GetStored():
		x.addf("The object is kept until it is deleted. To delete it, run: %sdelete %s %s", e.CommandPrefix(), display.Kind(d.GetKind()), name)
	}
}
