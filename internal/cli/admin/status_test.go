package admin

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/testenv"
)

// A clusterNode answers Status as a node that knows the other members.
type clusterNode struct {
	coordv1.UnimplementedClusterServiceServer
	status *coordv1.StatusResponse
}

func (n *clusterNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return n.status, nil
}

// startNodes starts three nodes of a cluster with a fourth member, which is down. The first node leads.
func startNodes(t *testing.T, dead string) (addresses []string) {
	t.Helper()
	members := []*coordv1.Member{{Id: "id4", Name: "n4", PeerAddress: "peer4", ClientAddress: dead, Voter: true}}
	nodes := make([]*clusterNode, 3)
	for i := range nodes {
		id := strconv.Itoa(i + 1)
		nodes[i] = &clusterNode{status: &coordv1.StatusResponse{
			ClusterId: "aaa", NodeId: "id" + id, NodeName: "n" + id, ProcessId: "process" + id, Ready: true, Leading: i == 0, Version: "v1",
		}}
		addresses = append(addresses, clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, nodes[i]) }))
		members = append(members, &coordv1.Member{
			Id: "id" + id, PeerAddress: "peer" + id, ClientAddress: addresses[i], Voter: true, Leader: i == 0, HeardAgo: durationpb.New(time.Second),
		})
	}
	for i, n := range nodes {
		n.status.Members = members
		if i > 0 { // a node that is no leader may know little, and notice late that the fourth member is down
			n.status.Members = []*coordv1.Member{
				{Id: "id1", PeerAddress: "peer1", ClientAddress: addresses[0], Voter: true, Leader: true},
				{Id: "id4", PeerAddress: "peer4", Voter: true, HeardAgo: durationpb.New(8 * time.Second)},
			}
		}
		if i == 2 { // and a node that starts does not know its cluster yet
			n.status.ClusterId = ""
		}
	}
	return addresses
}

func runStatus(t *testing.T, endpoints string, flags ...string) (result statusJSON, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	code = execute(t.Context(), append([]string{"--endpoints", endpoints, "--timeout", "60", "status", "-o", "json"}, flags...), nil, &out, &errs, nil)
	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		t.Fatalf("exit code %d: %s%s: %v", code, &out, &errs, err)
	}
	return result, code
}

// One endpoint that knows only the leader is enough to find all members, by name, each of them once. The
// member that does not answer is there too.
func TestStatusFindsAllMembers(t *testing.T) {
	addresses := startNodes(t, clitest.UnusedAddress(t))
	for _, endpoints := range []string{
		addresses[1], addresses[0], strings.Join(addresses, ","),
		strings.Replace(addresses[2], "127.0.0.1", "localhost", 1) + "," + addresses[2],
	} {
		result, code := runStatus(t, endpoints)
		names := make(map[string]int)
		for _, v := range mergeEndpoints(withResponses(result.Nodes)) {
			names[v.Node]++
		}
		if want := map[string]int{"n1": 1, "n2": 1, "n3": 1, "n4": 1}; !maps.Equal(names, want) || code != 0 {
			t.Errorf("%s: exit code %d, nodes %v, want %v", endpoints, code, names, want)
		}
		if result.State != stateDegraded || !strings.HasPrefix(result.Summary, "3 of 4 nodes are ready, n1 leads") ||
			len(result.Problems) != 1 || !strings.HasPrefix(result.Problems[0], "n4 is not responding: start coordd there") {
			t.Errorf("%s: %s: %s: %q", endpoints, result.State, result.Summary, result.Problems)
		}
	}
}

// withResponses restores what mergeEndpoints needs and JSON does not have.
func withResponses(nodes []nodeJSON) []nodeJSON {
	for i, v := range nodes {
		if v.Error == "" {
			nodes[i].response = &coordv1.StatusResponse{}
		}
	}
	return nodes
}

// From this machine, the address of a member can lead to an unrelated cluster. That cluster is not shown.
func TestStatusOfUnrelatedNode(t *testing.T) {
	unrelated, _ := clitest.StartSingleNode(t, "bbb")
	node := &clusterNode{status: &coordv1.StatusResponse{
		ClusterId: "aaa", NodeId: "id1", NodeName: "n1", Ready: true, Members: []*coordv1.Member{{Id: "id1"}, {Id: "id2", Name: "n2", ClientAddress: unrelated}},
	}}
	result, _ := runStatus(t, clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, node) }))
	if len(result.Nodes) != 2 || result.Nodes[1].Node != "n2" || result.Nodes[1].Error != "a different node responded at this address: node-bbb" {
		t.Errorf("%+v", result)
	}
}

// A member that this machine does not reach, but another node does, is not taken for dead. coordctl does
// not ask an address on another machine in plain text, which would also send it the token.
func TestStatusDoesNotAskForeignAddresses(t *testing.T) {
	leader := &clusterNode{status: &coordv1.StatusResponse{
		ClusterId: "aaa", NodeId: "id1", NodeName: "n1", Ready: true, Leading: true,
		Members: []*coordv1.Member{
			{Id: "id1", Voter: true}, {Id: "id3", Voter: true, Name: "n3"},
			{Id: "id2", Name: "n2", ClientAddress: "n2.invalid:7600", Voter: true, HeardAgo: durationpb.New(2 * time.Second)},
		},
	}}
	result, code := runStatus(t, clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, leader) }))
	if code != 0 || len(result.Nodes) != 3 {
		t.Fatalf("exit code %d, %+v", code, result)
	}
	v := result.Nodes[1]
	if v.Node != "n2" || v.HeardAgo != "2s" || v.HeardBy != "n1" || !strings.HasPrefix(v.Error, "not queried: it is on another machine, and TLS is not configured") {
		t.Errorf("the node that cannot be asked is %+v", v)
	}
	if v := result.Nodes[2]; v.Node != "n3" || v.Error != "no other node knows its client address" {
		t.Errorf("the node without an address is %+v", v)
	}
}

// If the endpoints belong to two clusters, a node is compared only with its own cluster, and only the
// other members of the cluster that the user named are shown.
func TestStatusOfOneOfTwoClusters(t *testing.T) {
	var endpoints []string
	for i, id := range []string{"aaa", "bbb"} {
		n := &clusterNode{status: &coordv1.StatusResponse{
			ClusterId: id, NodeId: id, Ready: true, AppliedIndex: uint64(10 * (i + 1)), Log: &coordv1.Log{LastIndex: uint64(10 * (i + 1))},
			Members: []*coordv1.Member{{Id: id}, {Id: "other-of-" + id}},
		}}
		endpoints = append(endpoints, clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, n) }))
	}
	if result, code := runStatus(t, strings.Join(endpoints, ",")); code != app.ExitRefused || result.State != stateDegraded || !strings.Contains(result.Summary, "2 clusters") {
		t.Errorf("without --cluster: exit code %d, %s: %s", code, result.State, result.Summary)
	}
	result, code := runStatus(t, strings.Join(endpoints, ","), "--cluster", "bbb")
	if code != 0 || len(result.Nodes) != 3 || result.Nodes[0].Log.Behind != "0" || result.Nodes[2].NodeID != "other-of-bbb" {
		t.Errorf("exit code %d, %+v", code, result)
	}
}

// status -w goes on while the only endpoint is down, and shows the members that it has found before.
func TestStatusWatch(t *testing.T) {
	addresses := startNodes(t, clitest.UnusedAddress(t))
	first := &clusterNode{status: &coordv1.StatusResponse{ClusterId: "aaa", NodeId: "id5", Members: []*coordv1.Member{{Id: "id1", ClientAddress: addresses[0]}}}}
	var server *grpc.Server
	endpoint := clitest.Serve(t, func(s *grpc.Server) { server = s; coordv1.RegisterClusterServiceServer(s, first) })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, w := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- execute(ctx, []string{"--endpoints", endpoint, "--timeout", "60", "status", "-w", "--interval", "100ms", "-o", "json"}, nil, w, io.Discard, nil)
		_ = w.Close()
	}()
	lines := json.NewDecoder(r)
	var result statusJSON
	for down := false; !down; {
		result = statusJSON{}
		if err := lines.Decode(&result); err != nil {
			t.Fatal(err)
		}
		server.Stop()
		down = result.Nodes[0].Error != ""
	}
	if len(result.Nodes) != 5 || !result.Nodes[1].Ready || result.Time == "" {
		t.Errorf("after the endpoint has stopped: %+v", result)
	}
	cancel()
	_, _ = io.Copy(io.Discard, r)
	<-ended
}

// If something answers that is not a node, or nothing answers, the exit code is the same.
func TestStatusWithoutNodes(t *testing.T) {
	testenv.System(t)
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	for timeout, endpoint := range map[string]string{"60": web.Listener.Addr().String(), "100ms": mute.Addr().String()} {
		var out, errs bytes.Buffer
		code := execute(t.Context(), []string{"--endpoints", endpoint, "--timeout", timeout, "status"}, nil, &out, &errs, nil)
		if code != app.ExitUnavailable {
			t.Errorf("exit code %d: %s%s", code, &out, &errs)
		}
	}
}

func TestPendingUpgrade(t *testing.T) {
	node := func(inUse, latest uint64, manual bool) nodeJSON {
		return nodeJSON{MachineVersion: inUse, LatestMachineVersion: latest, ManualUpgrade: manual}
	}
	for name, c := range map[string]struct {
		nodes   []nodeJSON
		pending bool
	}{
		"one node has the option": {[]nodeJSON{node(8, 9, true), node(8, 9, false), node(8, 0, false)}, true},
		"automatic":               {[]nodeJSON{node(8, 9, false)}, false},
		"a node is behind":        {[]nodeJSON{node(8, 9, true), node(9, 9, true)}, false},
		"new cluster":             {[]nodeJSON{node(1, 9, true)}, false},
	} {
		if got := pendingUpgrade(c.nodes); strings.Contains(got, "coordctl upgrade finish") != c.pending {
			t.Errorf("%s: status says %q", name, got)
		}
	}
}

func TestStatusOfFailingBackups(t *testing.T) {
	var v nodeJSON
	v.fill(&coordv1.StatusResponse{NodeName: "n1", Ready: true, ScheduledBackups: &coordv1.ScheduledBackups{Error: "disk full"}})
	if got := diagnose([]nodeJSON{v}); got.State != stateDegraded || !strings.Contains(got.text(), "scheduled backups on n1 are failing: disk full") {
		t.Errorf("status says %s", got.text())
	}
}

func TestStatusOfCredentials(t *testing.T) {
	for _, tt := range []struct{ response, state, want string }{
		{`certificates {port: "peer" expires_in {seconds: 900}}`, stateOK, ""},
		{`certificates {port: "peer" expires_in {seconds: 300} renewal_overdue: true}`, stateDegraded, "n1: the peer port certificate or its CA expires in 5m"},
		{`certificates {port: "peer" expires_in {seconds: -60} renewal_overdue: true}`, stateDegraded, "expired 1m ago"},
		{`issuers {name: "k8s" keys_age {seconds: 400} error: "timeout"}`, stateOK, ""},
		{`issuers {name: "k8s" keys_age {seconds: 3600} error: "timeout"}`, stateDegraded, "issuer k8s have not been refreshed for 1h (timeout)"},
		{`issuers {name: "k8s"}`, stateDegraded, "no keys for issuer k8s"},
		{`rejected_files: "credentials"`, stateDegraded, "n1 has rejected its --credentials-file, so the previous tokens"},
		{`rejected_files: "newer"`, stateDegraded, "n1 has rejected its newer file"},
	} {
		var v nodeJSON
		response := new(coordv1.StatusResponse)
		if err := prototext.Unmarshal([]byte(`node_name: "n1" ready: true `+tt.response), response); err != nil {
			t.Fatal(err)
		}
		v.fill(response)
		if got := diagnose([]nodeJSON{v}); got.State != tt.state || !strings.Contains(got.text(), tt.want) {
			t.Errorf("%s: status says %s", tt.response, got.text())
		}
	}
	expired := nodeJSON{Node: "n2", member: new(coordv1.Member), heardByLeader: true, err: x509.CertificateInvalidError{Reason: x509.Expired}}
	if got := diagnose([]nodeJSON{{Ready: true}, expired}); got.State != stateDegraded || !strings.Contains(got.text(), "n2 has a certificate that has expired") {
		t.Errorf("after a failed handshake, status says %s", got.text())
	}
}
