package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// States of a cluster.
const (
	stateOK       = "ok"
	stateDegraded = "degraded" // the cluster works, but needs an operator's attention
	stateDown     = "down"     // no node is ready
)

// diagnose summarizes the cluster's health in one sentence, and suggests a fix for each problem. The nodes argument
// contains the nodes of one cluster, and any endpoints at which no node was found.
func diagnose(nodes []nodeJSON) (result statusJSON) {
	nodes = mergeEndpoints(nodes)
	var voters, answering, working, ready, members int
	leader, degraded := "", false
	for i := range nodes {
		v := &nodes[i]
		warnings := display.NodeWarnings(v.label(), v.response)
		degraded = degraded || v.isDown() || v.hasExpiredCertificate() || len(warnings) > 0
		if v.Ready {
			ready++
		}
		if v.Role == display.Leader {
			leader = v.label()
		}
		if v.member != nil {
			members++
		}
		if v.member.GetVoter() {
			voters++
			if v.response != nil || v.heardByLeader {
				answering++
			}
			if v.Ready || v.heardByLeader {
				working++
			}
		}
		if problem := v.problem(); problem != "" {
			result.Problems = append(result.Problems, problem)
		}
		result.Problems = append(result.Problems, warnings...)
	}
	unfinished, affectsClients := unfinishedProcedures(nodes)
	result.Problems, degraded = append(result.Problems, unfinished...), degraded || affectsClients
	count := fmt.Sprintf("%d of %s", ready, display.Plural(max(members, ready), "node"))
	spare := working - (voters/2 + 1) // number of further voter failures that the cluster can tolerate
	switch {
	case ready == 0 && voters > 0 && answering < voters/2+1:
		result.State = stateDown
		result.Summary = fmt.Sprintf("the cluster needs %d of its %s, but %d %s responding", voters/2+1, display.Plural(voters, "voter"), answering, display.IsAre(answering))
		result.Problems = append(result.Problems, `member replace needs a majority: if most nodes have lost their data, see "Recover from quorum loss" in docs/recovery.md`)
	case ready == 0:
		result.State, result.Summary = stateDown, "no node is ready"
	case degraded:
		result.State, result.Summary = stateDegraded, count+" "+display.IsAre(ready)+" ready"+leads(leader)
		if voters > 1 && spare <= 0 {
			result.Summary += "; if one more node fails, the cluster stops"
		}
	default:
		result.State, result.Summary = stateOK, count+" "+display.IsAre(ready)+" ready"+leads(leader)
	}
	return result
}

// mergeEndpoints merges the entries that refer to the same node. The merged entry lists all of the node's endpoints.
func mergeEndpoints(nodes []nodeJSON) (merged []nodeJSON) {
	for _, v := range nodes {
		same := func(n nodeJSON) bool {
			return v.response != nil && n.response != nil && v.NodeID == n.NodeID && v.response.GetProcessId() == n.response.GetProcessId()
		}
		if i := slices.IndexFunc(merged, same); i >= 0 {
			merged[i].Endpoint += "," + v.Endpoint
			continue
		}
		merged = append(merged, v)
	}
	return merged
}

// isDown reports whether a member is not ready or is unreachable.
func (v *nodeJSON) isDown() bool {
	return v.response != nil && !v.Ready || v.response == nil && v.member != nil && !v.heardByLeader
}

func leads(leader string) string {
	if leader == "" {
		return ""
	}
	return ", " + leader + " leads"
}

// label returns a node's name, falling back to its ID and then its endpoint.
func (v *nodeJSON) label() string { return display.Quote(cmp.Or(v.Node, v.NodeID, v.Endpoint)) }

// problem returns what is wrong with a node and what to do, or "".
func (v *nodeJSON) problem() string {
	switch {
	case v.hasExpiredCertificate():
		return v.label() + " has a certificate that has expired or is not valid yet: renew its --cert-file, or check this machine's clock"
	case v.response == nil && v.member == nil:
		return v.Endpoint + " does not point to a cluster member: check the endpoints, or start coordd there"
	case v.response == nil && v.heardByLeader:
		return fmt.Sprintf("%s is up, but this machine cannot reach it (%s heard from it %s ago): check the network, the node's --advertise-client and your connection flags",
			v.label(), display.Quote(v.HeardBy), v.HeardAgo)
	case v.response == nil && v.HeardAgo != "":
		return fmt.Sprintf("%s is not responding, although %s heard from it %s ago: check that coordd is running there and is reachable from this machine",
			v.label(), display.Quote(v.HeardBy), v.HeardAgo)
	case v.response == nil:
		return fmt.Sprintf("%s is not responding: start coordd there, and check its log if it exits. If its data is lost, run: coordctl member replace %s NEW-PEER-ADDRESS",
			v.label(), shell.Operand(v.NodeID))
	case !v.Ready && v.member == nil:
		return v.label() + " is not ready: " + v.NotReady + "; its log says what to do"
	case !v.Ready:
		return v.label() + " is not ready: " + v.NotReady
	case v.member != nil && !v.member.GetVoter():
		return v.label() + " is not a voter yet: it will be promoted once it catches up"
	}
	return ""
}

// versionsOf returns the versions that the nodes run.
func versionsOf(nodes []nodeJSON) (versions []string) {
	for _, v := range nodes {
		if v.response != nil && !slices.Contains(versions, display.Quote(v.Version)) {
			versions = append(versions, display.Quote(v.Version))
		}
	}
	slices.Sort(versions)
	return versions
}

// text returns the diagnosis in human-readable form.
func (s *statusJSON) text() string {
	var b strings.Builder
	if s.Time != "" {
		b.WriteString(s.Time + "  ")
	}
	b.WriteString(strings.ToUpper(s.State) + ": " + s.Summary + "\n")
	for _, p := range s.Problems {
		b.WriteString("  " + p + "\n")
	}
	for _, w := range s.Warnings {
		b.WriteString("  " + display.Sanitize(w) + "\n")
	}
	return b.String()
}

// statusTables writes the tables of the nodes, their logs and their issuers.
func statusTables(t *app.Table, nodes []nodeJSON) {
	nodes = mergeEndpoints(nodes)
	slices.SortStableFunc(nodes, func(a, b nodeJSON) int { return cmp.Compare(a.label(), b.label()) })
	t.Row("NAME", "ROLE", "SESSIONS", "HOLDS", "WAITERS", "VERSION", "ENDPOINT", "READY")
	for _, v := range nodes {
		if v.response == nil {
			t.Row(v.label(), "-", "-", "-", "-", "-", cmp.Or(v.Endpoint, "-"), v.readyText())
			continue
		}
		t.Row(v.label(), v.Role, fmt.Sprint(v.Sessions), fmt.Sprint(v.Holds), fmt.Sprint(v.Waiters), display.Quote(v.Version), v.Endpoint, v.readyText())
	}
	logTable(t, nodes)
	issuerTable(t, nodes)
}

func (v *nodeJSON) readyText() string {
	switch {
	case v.response == nil && v.HeardAgo != "" && !v.isRefused() && !v.hasExpiredCertificate():
		return "unknown: " + v.Error
	case v.response == nil:
		return "no: " + v.Error
	case !v.Ready:
		return "no: " + v.NotReady
	}
	return "yes"
}

// logTable writes the table of logs. It includes the member IDs and peer addresses that other commands
// accept.
func logTable(t *app.Table, nodes []nodeJSON) {
	onEtcd := slices.ContainsFunc(nodes, func(v nodeJSON) bool { return v.Log != nil && (v.Log.EtcdLeader != "" || v.Log.EtcdUsed > 0) })
	heads := []string{"NAME", "MEMBER", "PEER", "VOTER", "ENGINE", "TERM", "APPLIED", "BEHIND", "LOG", "SNAPSHOT", "SIZE"}
	if onEtcd {
		heads = append(heads, "ETCD LEADER", "ETCD MEMBER", "ETCD SPACE")
	}
	t.Row()
	t.Row(heads...)
	for _, v := range nodes {
		if v.response == nil && v.member == nil {
			continue
		}
		cells := append([]string{v.label()}, memberCells(v.NodeID, v.member)...)
		if v.Log == nil {
			cells = append(cells, display.QuoteOrDash(v.Engine), cmp.Or(v.Term, "-"), cmp.Or(v.Applied, "-"), "-", "-", "-", "-")
		} else {
			cells = append(cells, v.Engine, v.Term, v.Applied, v.Log.Behind, v.Log.First+"-"+v.Log.Last, v.Log.Snapshot, display.Size(v.Log.Bytes))
		}
		if onEtcd && v.Log != nil {
			cells = append(cells, display.QuoteOrDash(v.Log.EtcdLeader), display.QuoteOrDash(v.Log.EtcdMember), v.Log.etcdSpace())
		}
		t.Row(cells...)
	}
}

func memberCells(id string, m *coordv1.Member) []string {
	if m == nil {
		return []string{display.QuoteOrDash(id), "-", "-"}
	}
	return []string{display.Quote(id), m.GetPeerAddress(), yesNo(m.GetVoter())}
}

// firstEndpoint returns the first of the endpoints that mergeEndpoints has joined.
func firstEndpoint(endpoints string) string {
	first, _, _ := strings.Cut(endpoints, ",")
	return first
}

func (l *logJSON) etcdSpace() string {
	switch {
	case l.EtcdUsed == 0:
		return "-"
	case l.EtcdQuota == 0:
		return display.Size(l.EtcdUsed) + " (quota unknown)"
	}
	return display.Size(l.EtcdUsed) + " of " + display.Size(l.EtcdQuota)
}
