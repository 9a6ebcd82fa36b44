package console

import (
	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// maxDiagnosed limits how many notices about an object's holders appear on its page.
const maxDiagnosed = 3

// A finding is a notice at the top of an object's page, with an optional link.
type finding struct {
	Level string // a CSS class: danger, warning or info
	Text  string
	More  link
}

// diagnose returns the notices to show on an object's page. The contention graph may be nil. The wait
// graph is not used, because it comes from the leader and the console must work even when there is no
// leader.
func (v *view) diagnose(x *coordv1.ExplainObjectResponse, graph *coordv1.GetContentionResponse) []finding {
	if d := x.GetDescription(); !display.Exists(d) {
		return []finding{{Level: "info", Text: "This " + display.Kind(d.GetKind()) + " has no holders, waiters or stored state."}}
	}
	names := func(r []*coordv1.Ref) string { return objectText(r[0].GetKind(), r[0].GetName()) }
	return v.notices(display.Diagnose(x, display.Graphs{Contention: graph, Names: names}))
}

// notices converts the findings that need attention into notices for the page, and drops the others.
func (v *view) notices(findings []display.Finding) (all []finding) {
	holders := 0
	for _, f := range findings {
		var more link
		switch next := f.WaitsFor; {
		case next != nil:
			more = link{"See that " + display.Kind(next.GetKind()), v.objectURL(next.GetKind(), next.GetName())}
		case f.Severity == display.Detail, f.Holder != nil && holders == maxDiagnosed:
			continue
		case f.Cycle != 0:
			more = link{"See the cycle", v.scope.url("graph")}
		case f.Holder != nil:
			more, holders = v.clientLink(f.Holder.GetSessionId(), f.Holder.GetWho()), holders+1
		}
		all = append(all, finding{levelOf(f.Severity), f.Text, more})
	}
	return all
}

// levelOf returns the CSS class of a notice.
func levelOf(s display.Severity) string {
	switch s {
	case display.Danger:
		return "danger"
	case display.Warning:
		return "warning"
	default:
		return "info"
	}
}
