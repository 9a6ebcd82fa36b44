package admin

import (
	"slices"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestStatusComparesSettings(t *testing.T) {
	for name, test := range map[string]struct {
		nodes          []*coordv1.StatusResponse
		state, problem string
	}{
		"same":        {[]*coordv1.StatusResponse{{AccessControl: "x"}, {AccessControl: "x"}}, stateOK, ""},
		"different":   {[]*coordv1.StatusResponse{{AccessControl: "x"}, {AccessControl: "y"}, {AccessControl: "x"}}, stateDegraded, "access control (a, c: x; b: y)"},
		"single node": {[]*coordv1.StatusResponse{{BootstrapsAlone: true}}, stateOK, ""},
		"grown":       {[]*coordv1.StatusResponse{{BootstrapsAlone: true}, {}}, stateDegraded, "--join a:1,b:1"},
	} {
		var nodes []nodeJSON
		for i, status := range test.nodes {
			status.NodeId, status.Ready = "abc"[i:i+1], true
			nodes = append(nodes, nodeJSON{member: &coordv1.Member{PeerAddress: status.GetNodeId() + ":1", Voter: true}})
			nodes[i].fill(status)
		}
		got := diagnose(nodes)
		if text := strings.Join(got.Problems, "\n"); got.State != test.state || !strings.Contains(text, test.problem) || test.problem == "" && text != "" {
			t.Errorf("%s: %s: %q, want %s: %q", name, got.State, text, test.state, test.problem)
		}
	}
}

// A replaced node can report its stale member list, and no cluster id.
func TestStatusIgnoresStaleMemberList(t *testing.T) {
	s := &survey{endpoints: make([]nodeJSON, 2)}
	s.endpoints[0].fill(&coordv1.StatusResponse{NodeId: "old", Members: []*coordv1.Member{{Id: "leader"}, {Id: "old"}}})
	s.endpoints[1].fill(&coordv1.StatusResponse{NodeId: "leader", ClusterId: "c", Leading: true, Members: []*coordv1.Member{{Id: "leader"}, {Id: "new"}}})
	var ids []string
	for _, m := range s.knownMembers() {
		ids = append(ids, m.GetId())
	}
	if !slices.Equal(ids, []string{"leader", "new"}) {
		t.Errorf("the members are %q", ids)
	}
}
