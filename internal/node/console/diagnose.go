package console

import (
	"fmt"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// This file says why the waiters of an object do not proceed.

// maxDiagnosed is how many holders get findings of their own.
const maxDiagnosed = 3

// A finding is a sentence at the top of an object's page, with a link to more.
type finding struct {
	Level string // a class of the stylesheet: danger, warning or info
	Text  string
	More  link
}

func findingf(level, format string, args ...any) finding {
	return finding{Level: level, Text: fmt.Sprintf(format, args...)}
}

// diagnose returns what is remarkable about an object. graph may be nil.
func (v *view) diagnose(x *coordv1.ExplainObjectResponse, graph *coordv1.GetContentionResponse) []finding {
	d := x.GetDescription()
	if !humanize.Exists(d) {
		return []finding{findingf("info", "Nobody holds or waits for this %s, and it has stored nothing.", humanize.Kind(d.GetKind()))}
	}
	findings := v.diagnoseChains(d, graph)
	found := 0
	for _, p := range d.GetHolders() {
		if f, ok := diagnoseHolder(p, x); ok && found < maxDiagnosed {
			findings = append(findings, f)
			found++
		}
	}
	if text := whyWaiting(d); text != "" {
		findings = append(findings, findingf("info", "%s", text))
	}
	return findings
}

// diagnoseChains says whether an object is in a deadlock, and what its holders wait for themselves.
func (v *view) diagnoseChains(d *coordv1.Description, graph *coordv1.GetContentionResponse) []finding {
	object := int32(slices.IndexFunc(graph.GetObjects(), func(o *coordv1.ContendedObject) bool {
		return o.GetKind() == d.GetKind() && o.GetName() == d.GetName()
	}))
	var findings []finding
	if slices.ContainsFunc(graph.GetEdges(), func(e *coordv1.ContentionEdge) bool { return e.GetObject() == object && e.GetCycle() != 0 }) {
		findings = append(findings, finding{"danger", "This is part of a deadlock: clients wait for each other in a cycle.", link{"See the cycle", v.scope.url("graph")}})
	}
	for _, hold := range graph.GetEdges() {
		if !hold.GetHolds() || hold.GetObject() != object {
			continue
		}
		for _, wait := range graph.GetEdges() {
			if wait.GetHolds() || wait.GetClient() != hold.GetClient() || wait.GetObject() == object ||
				wait.GetFor().AsDuration() < time.Second || len(findings) == maxDiagnosed { // short waits are normal
				continue
			}
			who, next := graph.GetClients()[hold.GetClient()], graph.GetObjects()[wait.GetObject()]
			f := findingf("warning", "The holder %s has itself waited %s for",
				shorten(humanize.Client(who.GetSessionId(), who.GetWho(), "")), humanize.Duration(wait.GetFor().AsDuration()))
			f.More = link{objectText(next.GetKind(), next.GetName()), v.objectURL(next.GetKind(), next.GetName())}
			findings = append(findings, f)
		}
	}
	return findings
}

// diagnoseHolder returns the most important thing to know about a holder, if there is any.
func diagnoseHolder(p *coordv1.Party, x *coordv1.ExplainObjectResponse) (f finding, ok bool) {
	who, times := shorten(humanize.Client(p.GetSessionId(), p.GetWho(), "")), x.GetHoldTimes()
	held, renewed := p.GetFor().AsDuration(), p.GetRenewed().AsDuration()
	switch {
	case p.GetDelayed() != nil:
		return findingf("info", "%s has let go, but its lock-delay or minimum hold keeps others out for another %s.", who, humanize.Duration(p.GetDelayed().AsDuration())), true
	case p.GetRevoked():
		return findingf("warning", "An operator has revoked the hold of %s, which has not given it back yet.", who), true
	case p.GetPolling():
		return findingf("info", "It is reserved for %s, which gets it with its next try.", who), true
	case !humanize.HasLease(p):
		return findingf("warning", "The key of %s has no TTL. If that client is gone, only an operator can free the lock.", who), true
	case humanize.MayBeDead(p):
		return findingf("warning", "%s may be dead: its last renewal was %s ago. Without another one, its hold ends in %s.",
			who, humanize.Duration(renewed), humanize.Duration(humanize.LeaseLeft(p))), true
	case times != nil && held > time.Second && held > 2*times.GetLongest().AsDuration() && x.GetDescription().GetWaiting() > 0:
		return findingf("warning", "%s has held it for %s, far longer than any recent hold. The expected waits count from its release.", who, humanize.Duration(held)), true
	}
	return finding{}, false
}

// whyWaiting says what the waiters of an object wait for, if that is not simply a holder.
func whyWaiting(d *coordv1.Description) string {
	if len(d.GetWaiters()) == 0 {
		return ""
	}
	switch kind := d.GetKind(); {
	case kind == coordv1.Kind_KIND_CHAN && d.GetWaiters()[0].GetSide() == coordv1.Side_SIDE_SEND:
		return "Senders wait until the channel has room, or somebody receives."
	case kind == coordv1.Kind_KIND_CHAN:
		return "Receivers wait for an element."
	case kind == coordv1.Kind_KIND_LIMITER && d.GetBucket().GetRate() == 0:
		return "The rate is 0, so the bucket does not refill."
	case kind == coordv1.Kind_KIND_LIMITER:
		return "Calls wait until the bucket has refilled."
	case kind == coordv1.Kind_KIND_WAIT_GROUP:
		return "Calls wait until the counter is 0."
	case kind == coordv1.Kind_KIND_COND:
		return "Calls wait for a signal."
	case len(d.GetHolders()) == 0:
		return "Nobody holds it. The first waiter also waits for something else, as LockAll does, and the others do not overtake it."
	}
	return ""
}
