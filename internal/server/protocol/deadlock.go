package protocol

import (
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// A lineageRequest is a unary request with a lineage: a list of the holds that the caller keeps while it waits
// (rule G1).
type lineageRequest interface {
	GetLineage() []*coordv1.NamedHold
	GetSite() string
}

// checkLineage rejects the same lineages as the state machine does, but with an error that explains what is wrong.
func checkLineage(action string, holds []*coordv1.NamedHold) error {
	if len(holds) > core.MaxLineage {
		return apierror.Invalid(action, fmt.Sprintf("lineage has more than %d holds", core.MaxLineage), fmt.Sprintf("include only the latest %d", core.MaxLineage))
	}
	for i, h := range holds {
		if h.GetSessionId() == 0 || h.GetSeq() == 0 {
			return apierror.Invalid(action, fmt.Sprintf("lineage[%d] lacks session_id or seq", i), "copy session_id from the lease, and seq from the response that granted the hold")
		}
		same := func(o *coordv1.NamedHold) bool {
			return o.GetSessionId() == h.GetSessionId() && o.GetSeq() == h.GetSeq()
		}
		if slices.ContainsFunc(holds[:i], same) {
			return apierror.Invalid(action, fmt.Sprintf("lineage[%d] repeats a hold", i), "list each hold only once")
		}
	}
	return nil
}

// explainDeadlock describes each waiter in the cycle, both in the message and in an error detail. If the call is a
// retry, the cycle is empty, because the state machine does not store it.
func explainDeadlock(cycle []machine.CycleWait) explanation {
	u := explanation{reason: coordv1.Reason_REASON_DEADLOCK}
	parts := []string{"the call would complete a cycle of calls that wait for each other"}
	for i := range cycle {
		parts = append(parts, cycleWaitText(&cycle[i]))
		u.details = append(u.details, EncodeCycleWait(&cycle[i]))
	}
	u.cause, u.hint = strings.Join(parts, "; "), "release what the others are waiting for, then retry"
	return u
}

func cycleWaitText(w *machine.CycleWait) string {
	text := partyName(&machine.Party{Session: w.ID.Session, Metadata: w.Metadata, Note: w.Note})
	if len(w.Holds) > 0 { // the previous waiter in the cycle wants the first hold
		text += " holds " + refText(w.Holds[0]) + " and"
	}
	text += " waits for " + refText(w.Wants)
	if w.Skipped > 0 {
		text += fmt.Sprintf("; %d more calls are waiting", w.Skipped)
	}
	return text
}

func refText(r machine.ObjectRef) string {
	switch {
	case r.On.Kind == 0:
		return "an object that you may not read"
	case r.Site == "":
		return fmt.Sprintf("%v %s", r.On.Kind, r.On.Name)
	default:
		return fmt.Sprintf("%v %s (%s)", r.On.Kind, r.On.Name, r.Site)
	}
}
