package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A membership command with an unknown node changes nothing, even while a node is down and its replacement waits.
func TestMemberCommandsRejectUnknownNode(t *testing.T) {
	t.Parallel()
	o := newMemberOperator(t)
	dead := o.cluster.Nodes()[2]
	id := o.awaitMember(dead)
	testenv.Must(t, dead.Kill())
	next := o.startNode("next")
	for _, unknown := range []string{dead.Client, "typo", "0123456789abcdef", next.Peer, ""} {
		o.wantUnchanged(3, "replace", unknown, next.Peer)
		o.wantUnchanged(3, "rm", unknown)
		o.wantUnchanged(3, "transfer", unknown)
	}
	o.wantUnchanged(5, "add", dead.Peer)

	// A node must not be removed as its own replacement, however its address is spelled.
	healthy := o.cluster.Nodes()[1]
	o.wantUnchanged(5, "replace", o.awaitMember(healthy), alias(healthy.Peer))

	// Another voter's address must not pass for a new node, and the new node must get time to become a voter.
	o.wantUnchanged(5, "replace", id, healthy.Peer)
	o.wantUnchanged(5, "replace", id, alias(healthy.Peer))
	o.wantUnchanged(2, "replace", "-w", "0", id, next.Peer)

	// Only a member whose address has a new node can vacate it.
	for node, address := range map[string]string{o.awaitMember(healthy): healthy.Peer, id: dead.Peer, "typo": next.Peer} {
		if _, err := o.node.AddMember(o.ctx, &coordv1.AddMemberRequest{NodeId: node, PeerAddress: address + "#replaced"}); err == nil {
			t.Errorf("%s has vacated %s", node, address)
		}
	}

	// A typo must not pass for a completed replacement while the dead node is still a member.
	o.runInterrupted(0, "add", next.Peer)
	o.awaitMember(next)
	o.wantUnchanged(3, "replace", "typo", next.Peer)
	o.wantUnchanged(3, "replace", next.Name, next.Peer)

	o.runInterrupted(3, "rm", id)
	o.cluster.Remove(dead)
	o.wantMembers()
	o.wantUnchanged(0, "replace", id, alias(next.Peer))
	o.runInterrupted(0, "transfer", next.Name)

	// The failure of an unrelated node does not affect the rerun of a completed replacement.
	testenv.Must(t, healthy.Kill())
	o.wantUnchanged(0, "replace", id, next.Peer)
	o.cluster.Remove(healthy)
}

// alias returns another spelling of a loopback address.
func alias(address string) string { return strings.Replace(address, ":", ":0", 1) }

// A replacement is interrupted after each step, including the last one. The new node inherits the old one's name.
func TestMemberReplaceResumes(t *testing.T) {
	t.Parallel()
	for name, inPlace := range map[string]bool{"same address": true, "new address": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newMemberOperator(t)
			for _, by := range []string{"id", "name", "address"} {
				old := o.cluster.Nodes()[2]
				id := o.awaitMember(old)
				operand := map[string]string{"id": id, "name": old.Name, "address": old.Peer}[by]
				testenv.Must(t, old.Kill(), os.RemoveAll(old.Data))
				next := old
				if inPlace {
					testenv.Must(t, next.Start(), next.AwaitServing(o.ctx))
				} else {
					o.cluster.Remove(old)
					next = o.startNode(old.Name)
				}
				o.wantUnchanged(3, "replace", "typo", next.Peer)
				if inPlace {
					o.runInterrupted(0, "replace", operand, next.Peer)
				} else { // nothing links the two members, so the operator must confirm the removal
					o.runInterrupted(0, "add", next.Peer)
					o.awaitMember(next)
					o.wantUnchanged(5, "replace", operand, next.Peer)
					o.run(o.ctx, o.cluster.Target(), 0, []string{"rm", id})
				}
				o.wantMembers()
				o.wantUnchanged(0, "replace", operand, next.Peer)
			}
		})
	}
}

// A memberOperator runs membership commands through the first node of a cluster.
type memberOperator struct {
	t       *testing.T
	ctx     context.Context
	cluster *daemons.Cluster
	node    coordv1.ClusterServiceClient
}

func newMemberOperator(t *testing.T) *memberOperator {
	o := &memberOperator{t: t, cluster: daemons.StartForTest(t, 3), ctx: testContext(t)}
	first := o.cluster.Nodes()[0]
	conn, err := grpc.NewClient("passthrough:///"+first.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	o.node = coordv1.NewClusterServiceClient(conn)
	testenv.Eventually(t, func() error { // the leader has the latest member list
		_, err := coordctl(o.ctx, t, o.cluster, "member", "transfer", first.Peer)
		return err
	})
	return o
}

func (o *memberOperator) startNode(name string) *daemons.Node {
	n, err := o.cluster.Add(name)
	testenv.Must(o.t, err)
	testenv.Must(o.t, n.Start(), n.AwaitServing(o.ctx))
	return n
}

// awaitMember waits until the leader knows a node as a voter, and by name. It returns the node's id.
func (o *memberOperator) awaitMember(n *daemons.Node) string {
	testenv.Must(o.t, n.AwaitReady(o.ctx))
	st, err := n.AwaitStatus(o.ctx)
	testenv.Must(o.t, err)
	testenv.Eventually(o.t, func() error {
		members := leaderStatus(o.ctx, o.t, o.cluster).GetMembers()
		if !slices.ContainsFunc(members, func(m *coordv1.Member) bool {
			return m.GetId() == st.GetNodeId() && m.GetVoter() && m.GetName() == n.Name
		}) {
			return fmt.Errorf("%s is not among the voters of %v", n.Name, members)
		}
		return nil
	})
	return st.GetNodeId()
}

// members returns the id and the address of each member.
func (o *memberOperator) members() (members []string) {
	for _, m := range leaderStatus(o.ctx, o.t, o.cluster).GetMembers() {
		members = append(members, m.GetId()+" "+m.GetPeerAddress())
	}
	slices.Sort(members)
	return members
}

// wantMembers checks that the members are exactly the cluster's nodes.
func (o *memberOperator) wantMembers() {
	o.t.Helper()
	got := o.members()
	var want []string
	for _, n := range o.cluster.Nodes() {
		want = append(want, o.awaitMember(n)+" "+n.Peer)
	}
	if slices.Sort(want); !slices.Equal(got, want) {
		o.t.Fatalf("the members are %q, want %q", got, want)
	}
}

// wantUnchanged checks that a command exits with a code and changes no member.
func (o *memberOperator) wantUnchanged(code int, args ...string) {
	o.t.Helper()
	before := o.members()
	o.run(o.ctx, o.cluster.Target(), code, args)
	if after := o.members(); !slices.Equal(before, after) {
		o.t.Fatalf("member %q changed the members from %q to %q", args, before, after)
	}
}

// run reports whether a command finished before ctx was cancelled, and if so checks its result.
func (o *memberOperator) run(ctx context.Context, endpoints string, want int, args []string) (finished bool) {
	o.t.Helper()
	out, err := run(ctx, o.t, append([]string{"--endpoints", endpoints, "--timeout", "60s", "member"}, args...)...)
	testenv.Must(o.t, o.ctx.Err())
	if ctx.Err() != nil {
		return false
	}
	code := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code, err = exit.ExitCode(), nil
	}
	if err != nil || code != want || strings.Contains(out, "data directory") {
		o.t.Fatalf("member %q: exit code %d, %v, want %d and no advice to erase data:\n%s", args, code, err, want, out)
	}
	return true
}

// runInterrupted kills a command after each step and reruns it, until it exits by itself.
func (o *memberOperator) runInterrupted(code int, args ...string) {
	o.t.Helper()
	var steps sync.Map
	for runs := 1; ; runs++ {
		ctx, kill := context.WithCancel(o.ctx)
		proxy := &interruptingProxy{node: o.node, steps: &steps, kill: kill}
		finished := o.run(ctx, clitest.Serve(o.t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, proxy) }), code, args)
		kill()
		if finished {
			if runs == 1 {
				o.t.Fatalf("member %q was never interrupted", args)
			}
			return
		}
	}
}

// An interruptingProxy forwards calls to a node. When a change succeeds for the first time, it kills the caller
// instead of responding.
type interruptingProxy struct {
	coordv1.UnimplementedClusterServiceServer
	node  coordv1.ClusterServiceClient
	steps *sync.Map // the requests that have succeeded
	kill  func()
}

func (p *interruptingProxy) afterChange(ctx context.Context, req any, err error) error {
	if err != nil {
		return err
	}
	if _, repeated := p.steps.LoadOrStore(fmt.Sprintf("%T %[1]v", req), true); !repeated {
		p.kill()
		<-ctx.Done()
	}
	return ctx.Err()
}

func (p *interruptingProxy) Status(ctx context.Context, req *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return p.node.Status(ctx, req)
}

func (p *interruptingProxy) AddMember(ctx context.Context, req *coordv1.AddMemberRequest) (*coordv1.AddMemberResponse, error) {
	res, err := p.node.AddMember(ctx, req)
	return res, p.afterChange(ctx, req, err)
}

func (p *interruptingProxy) RemoveMember(ctx context.Context, req *coordv1.RemoveMemberRequest) (*coordv1.RemoveMemberResponse, error) {
	res, err := p.node.RemoveMember(ctx, req)
	return res, p.afterChange(ctx, req, err)
}

func (p *interruptingProxy) TransferLeader(ctx context.Context, req *coordv1.TransferLeaderRequest) (*coordv1.TransferLeaderResponse, error) {
	res, err := p.node.TransferLeader(ctx, req)
	return res, p.afterChange(ctx, req, err)
}
