package endpoint_test

import (
	"errors"
	"strings"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
)

func node(addr, cluster, id, process string) endpoint.NodeStatus {
	return endpoint.NodeStatus{Endpoint: addr, Status: &coordv1.StatusResponse{ClusterId: cluster, NodeId: id, ProcessId: process}}
}

func TestParseCluster(t *testing.T) {
	for text, want := range map[string]endpoint.Cluster{
		"": {}, "a": {ID: "a"}, "a/e": {ID: "a", Engine: "e"},
	} {
		if got, err := endpoint.ParseCluster(text); err != nil || got != want || got.String() != text {
			t.Errorf("ParseCluster(%q) returned %+v, %v, want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{"/e", "a b", "a\n", "é", strings.Repeat("a", 300)} {
		if got, err := endpoint.ParseCluster(text); err == nil {
			t.Errorf("ParseCluster(%q) returned %+v, want an error", text, got)
		}
	}
}

// Two endpoints lead to processes with the same node id. Either these are copies of one data
// directory, or the node was restarted between the two answers. The second answers tell which.
func TestCopyIsToldFromRestart(t *testing.T) {
	nodes := []endpoint.NodeStatus{node("n1", "a", "x", "p1"), node("n2", "a", "x", "p2")}
	for name, tc := range map[string]struct {
		secondAnswers map[string]string // process id by endpoint
		wantError     bool
	}{
		"both run":         {map[string]string{"n1": "p1", "n2": "p2"}, true},
		"restarted":        {map[string]string{"n1": "p2", "n2": "p2"}, false},
		"one has vanished": {map[string]string{"n2": "p2"}, false},
	} {
		err := endpoint.CheckSameCluster(nodes, func(addr string) (*coordv1.StatusResponse, error) {
			if tc.secondAnswers[addr] == "" {
				return nil, errors.New("no answer")
			}
			return node(addr, "a", "x", tc.secondAnswers[addr]).Status, nil
		})
		if (err != nil) != tc.wantError {
			t.Errorf("%s: CheckSameCluster returned %v, want an error: %t", name, err, tc.wantError)
		}
	}
}

// Node x was restarted, and node y has a copy. The restart must not hide the copy.
func TestCopyIsFoundBesideRestart(t *testing.T) {
	nodes := []endpoint.NodeStatus{node("n1", "a", "x", "p1"), node("n1-again", "a", "x", "p2"), node("n2", "a", "y", "q1"), node("n3", "a", "y", "q2")}
	err := endpoint.CheckSameCluster(nodes, func(addr string) (*coordv1.StatusResponse, error) {
		process := map[string]string{"n1": "p2", "n1-again": "p2", "n2": "q1", "n3": "q2"}[addr]
		return node(addr, "a", map[byte]string{'p': "x", 'q': "y"}[process[0]], process).Status, nil
	})
	if err == nil || !strings.Contains(err.Error(), "the nodes at n2 and n3 are copies") {
		t.Errorf("CheckSameCluster returned %v, want an error about n2 and n3", err)
	}
}

func TestSuccessor(t *testing.T) {
	old := endpoint.Cluster{ID: "a"}
	restored := node("n1", "b", "x", "p1")
	restored.Status.RestoredFrom = []string{"z", "a"}
	another := node("n2", "c", "y", "p2")
	another.Status.RestoredFrom = []string{"a"}
	for name, tc := range map[string]struct {
		nodes     []endpoint.NodeStatus
		want      string
		wantError bool
	}{
		"no node":            {nil, "", false},
		"another cluster":    {[]endpoint.NodeStatus{node("n2", "c", "y", "p2")}, "", false},
		"restored cluster":   {[]endpoint.NodeStatus{node("n2", "c", "y", "p2"), restored}, "b", false},
		"two are candidates": {[]endpoint.NodeStatus{another, restored}, "", true},
	} {
		got, err := endpoint.Successor(old, tc.nodes)
		if got.ID != tc.want || (err != nil) != tc.wantError {
			t.Errorf("%s: Successor returned %q, %v, want %q", name, got.ID, err, tc.want)
		}
	}
}

func TestWithoutLeftovers(t *testing.T) {
	for name, tc := range map[string]struct {
		oldLeader, source, address string
		want                       int
	}{
		"recovered at an old address":      {"", "a", "n1:7601", 1},
		"old cluster has a leader":         {"z", "a", "n1:7601", 2},
		"trial restore during an election": {"", "a", "n9:7601", 2},
		"unrelated cluster":                {"", "c", "n1:7601", 2},
	} {
		old, restored := node("n2", "a", "x", "p1"), node("n1", "b", "y", "p2")
		old.Status.LeaderId, old.Status.Members = tc.oldLeader, []*coordv1.Member{{PeerAddress: "n1:7601"}, {PeerAddress: "n2:7601"}}
		restored.Status.RestoredFrom, restored.Status.Members = []string{tc.source}, []*coordv1.Member{{PeerAddress: tc.address}}
		if got := endpoint.WithoutLeftovers([]endpoint.NodeStatus{old, restored}); len(got) != tc.want || got[len(got)-1] != restored {
			t.Errorf("%s: WithoutLeftovers returned %v, want the last %d nodes", name, got, tc.want)
		}
	}
}
