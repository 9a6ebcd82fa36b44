package admin

import (
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/rpcerror"
)

// unfinishedProcedures describes the changes that an operator has made on only some of the nodes. degraded is true
// if one of them affects or endangers clients.
func unfinishedProcedures(nodes []nodeJSON) (problems []string, degraded bool) {
	if versions := versionsOf(nodes); len(versions) > 1 {
		problems = append(problems, "the nodes are running different versions ("+strings.Join(versions, " and ")+"); finish the upgrade")
	}
	if pending := pendingUpgrade(nodes); pending != "" {
		problems = append(problems, pending)
	}
	access := accessDisagreement(nodes)
	if access != "" {
		problems = append(problems, access)
	}
	alone := bootstrapProblems(nodes)
	return append(problems, alone...), access != "" || len(alone) > 0
}

// accessDisagreement describes how the members' access control differs, or returns "".
func accessDisagreement(nodes []nodeJSON) string {
	bySetting := make(map[string][]string)
	for _, v := range nodes {
		setting := v.response.GetAccessControl()
		if rpcerror.ReasonOf(v.err) == coordv1.Reason_REASON_UNAUTHENTICATED {
			setting = "your credentials were rejected"
		}
		if setting != "" && v.member != nil {
			bySetting[setting] = append(bySetting[setting], v.label())
		}
	}
	if len(bySetting) < 2 {
		return ""
	}
	var groups []string
	for setting, names := range bySetting {
		slices.Sort(names)
		groups = append(groups, strings.Join(names, ", ")+": "+display.Sanitize(setting))
	}
	slices.Sort(groups)
	return "the nodes disagree about access control (" + strings.Join(groups, "; ") + "): give every node the same credentials file and flags"
}

// bootstrapProblems describes each member that would not rejoin the others after losing its data.
func bootstrapProblems(nodes []nodeJSON) (problems []string) {
	var peers []string
	for _, v := range nodes {
		if v.member != nil {
			peers = append(peers, strings.TrimSuffix(v.member.GetPeerAddress(), replacedMark))
		}
	}
	peers = slices.Compact(slices.Sorted(slices.Values(peers)))
	for _, v := range nodes {
		if v.member != nil && len(peers) > 1 && v.response.GetBootstrapsAlone() {
			problems = append(problems, fmt.Sprintf("%s would bootstrap a second cluster if it lost its data: "+
				"while all nodes are ready, restart it with --join %s and without --bootstrap-expect", v.label(), display.Sanitize(shell.Quote(strings.Join(peers, ",")))))
		}
	}
	return problems
}
