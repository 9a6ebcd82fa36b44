package peer

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A move is a cluster with TLS whose members are listed at a:1, b:1 and c:1. Its nodes can run at any address.
type move struct {
	*tlsNetwork
	identities map[string]*Identity // by listed host
	members    []raftstore.Member
}

func newMove(t *testing.T) *move {
	v := &move{tlsNetwork: newTLSNetwork(t), identities: map[string]*Identity{}}
	for _, host := range []string{"a", "b", "c"} {
		id := openIdentity(t, t.TempDir())
		t.Cleanup(func() { closeIdentity(t, id) })
		testenv.Must(t, id.Adopt("c1"))
		v.identities[host] = id
		v.members = append(v.members, raftstore.Member{ID: id.NodeID(), Address: host + ":1", Voter: true})
	}
	for _, id := range v.identities {
		testenv.Must(t, id.SetMembers(v.members))
	}
	return v
}

// run starts a process with a member's identity on the first of the hosts that its certificate is valid for.
func (v *move) run(member string, hosts ...string) *node {
	return v.start(hosts[0]+":1", "", func(cfg *MuxConfig) {
		cfg.Identity, cfg.TLS, cfg.Join = v.identities[member], v.config(v.issue(v.ca, hosts...)), []string{"x:1", "y:1", "z:1"}
		cfg.Members = func() []raftstore.Member { return v.members }
		cfg.SelfInfo = func() NodeInfo { return NodeInfo{ProcessID: hosts[0]} }
		cfg.LastIndex = func() (uint64, bool) { return 1, true }
	})
}

// reached returns the host of the process that a node reaches when it dials a member, or "".
func (v *move) reached(from *node, member string) string {
	info, _ := from.NodeInfo(v.t.Context(), member+":1", v.identities[member].NodeID())
	return info.ProcessID
}

func TestSearchRequiresProof(t *testing.T) {
	for name, tt := range map[string]struct {
		processes       [][]string // with b's identity, by the hosts in their certificates
		reached, advice string
	}{
		"certificate for both hosts":   {[][]string{{"y", "b"}}, "y", ""},
		"certificate for the new host": {[][]string{{"y"}}, "", "coordctl cert node b y"},
		"certificate of another node":  {[][]string{{"y", "c"}}, "", "coordctl cert node b y"},
		"the member and an impostor":   {[][]string{{"y"}, {"z", "b"}}, "z", ""},
		"the original and a copy":      {[][]string{{"b"}, {"y", "b"}}, "b", ""},
		"two copies":                   {[][]string{{"y", "b"}, {"z", "b"}}, "", "running at y:1 and z:1: stop all but one"},
		"not in the join list":         {[][]string{{"w", "b"}}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newMove(t)
				a := v.run("a", "a")
				for _, hosts := range tt.processes {
					v.run("b", hosts...)
				}
				testenv.Must(t, a.DetectOldCopy(t.Context()))
				if got := v.reached(a, "b"); got != tt.reached {
					t.Errorf("reached %q, want %q", got, tt.reached)
				}
				if got := a.MoveAdvice(); !strings.Contains(got, tt.advice) || tt.advice == "" && got != "" {
					t.Errorf("the advice is %q, want %q", got, tt.advice)
				}
			})
		})
	}
}

func TestEachConnectionOnARouteRequiresProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newMove(t)
		a, b := v.run("a", "a"), v.run("b", "y", "b")
		testenv.Must(t, a.DetectOldCopy(t.Context()), b.Close())
		v.run("b", "y")
		if _, err := a.Raft().Dial("b:1", 0); !errors.Is(err, errPreviousHost) {
			t.Errorf("dialing a node that has taken over the member's new address: %v", err)
		}
	})
}

func TestOnlyAProvenMemberStopsAMovedNode(t *testing.T) {
	for name, tt := range map[string]struct {
		member string
		hosts  []string
		want   error
	}{
		"the original":                  {"a", []string{"a"}, ErrCopy},
		"another copy":                  {"a", []string{"y", "a"}, ErrCopy},
		"an impostor of the node":       {"a", []string{"y"}, nil},
		"a member that saw more":        {"b", []string{"y", "b"}, ErrOldCopy},
		"an impostor of another member": {"b", []string{"y"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newMove(t)
				a := v.run("a", "x", "a")
				testenv.Must(t, v.identities["b"].UpdateLastSeen(map[string]uint64{a.id(): 2}, v.members))
				other := v.run(tt.member, tt.hosts...)
				if err := a.DetectOldCopy(t.Context()); !errors.Is(err, tt.want) {
					t.Errorf("got %v, want %v", err, tt.want)
				}
				if other.cfg.Address == "a:1" {
					testenv.Must(t, other.DetectOldCopy(t.Context()))
				}
			})
		})
	}
}

// A member that is not found is presumed gone only if most members have moved and the join list omits its address.
func TestMissingMember(t *testing.T) {
	for name, tt := range map[string]struct {
		b, join []string
		reached string
	}{
		"most have moved":         {[]string{"y", "b"}, nil, ""},
		"it is in the join list":  {[]string{"y", "b"}, []string{"c:1"}, "c"},
		"only one node has moved": {[]string{"b"}, nil, "c"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newMove(t)
				v.run("b", tt.b...)
				a := v.run("a", "x", "a")
				a.cfg.Join = append(a.cfg.Join, tt.join...)
				testenv.Must(t, a.DetectOldCopy(t.Context()))
				c := v.run("c", "c")
				if got := v.reached(a, "c"); got != tt.reached {
					t.Errorf("reached %q, want %q", got, tt.reached)
				}
				testenv.Must(t, dialAs(t, c, purposeInfo, a))
				synctest.Wait()
				if v.reached(a, "c") != "c" {
					t.Error("the member is not dialed even after it has reported its address")
				}
			})
		})
	}
}

// Raft's pooled connections stay with their member when the configuration gives its address to another one.
func TestRaftConnectionsFollowTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newMove(t)
		a := v.run("a", "a")
		transport := hraft.NewTransport(a.Raft())
		defer transport.Close()
		for term, n := range []*node{v.run("b", "c", "b"), v.run("c", "b", "c")} {
			remote := hraft.NewTransport(n.Raft())
			defer remote.Close()
			go func() {
				for {
					select {
					case rpc := <-remote.Consumer():
						rpc.Respond(&raft.RequestVoteResponse{Term: uint64(term)}, nil)
					case <-t.Context().Done():
						return
					}
				}
			}()
		}
		testenv.Must(t, a.DetectOldCopy(t.Context()))
		for range 2 {
			for term, member := range v.members[1:] {
				var got raft.RequestVoteResponse
				err := transport.RequestVote(raft.ServerID(member.ID), raft.ServerAddress(member.Address), new(raft.RequestVoteRequest), &got)
				if err != nil || got.Term != uint64(term) {
					t.Errorf("the response for member %d at %s came from member %d: %v", term, member.Address, got.Term, err)
				}
			}
			synctest.Wait()
			v.members[1].Address, v.members[2].Address = v.members[2].Address, v.members[1].Address
		}
	})
}
