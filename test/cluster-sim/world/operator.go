package world

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/cluster-sim/trial"
)

const (
	callTimeout = 3 * time.Second

	// operatorInterval is how often the operator repeats a command for a change of members.
	operatorInterval = 200 * time.Millisecond
)

// An operator changes the members and moves the leadership by the API, as docs/operations.md says. The operator
// repeats each change until it is committed, whatever other faults happen meanwhile.
type operator struct {
	process
	changing bool         // the members may not be those that the operator wants
	nextTry  time.Time    // to change them
	calling  atomic.Bool  // such a call has not returned
	pending  atomic.Int32 // number of operations in progress

	backup         atomic.Pointer[backup]  // the latest one
	restores       atomic.Int32            // number of restores that have begun
	restore        atomic.Pointer[restore] // nil unless one is in progress
	restoring      atomic.Bool             // a call for it has not returned
	nextRestoreTry time.Time
}

// inBackground starts an operation.
func (w *world) inBackground(operation func()) {
	w.operator.pending.Add(1)
	w.running.Go(func() {
		defer w.operator.pending.Add(-1)
		operation()
	})
}

// call runs calls of the operator in the background, at any running node. While time limits apply, it avoids nodes
// whose etcd member is joining, because they do not respond yet. coordctl would try another endpoint.
func (w *world) call(calls func(context.Context, grpc.ClientConnInterface)) bool {
	running := slices.DeleteFunc(slices.Clone(w.servers), func(s *server) bool {
		return s.process == nil || s.unwanted || s.joining() && w.calm.Load()
	})
	if len(running) == 0 {
		return false
	}
	dial, address := w.adminDialer(&w.operator.process), oneOf(w.choices, running...).host+clientPort
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dial))
	w.must(err)
	w.inBackground(func() {
		defer conn.Close()
		ctx, cancel := w.callContext()
		defer cancel()
		calls(ctx, conn)
	})
	return true
}

func (w *world) callContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), callTimeout+w.allow(0)/3)
}

// transfer asks to move the leadership to a node, which may be down. After an error it may ask again, as the
// error advises.
func (w *world) transfer(s *step, at *server) effect {
	to, name := readIdentity(at.dir).ID, at.host
	if _, leader, _ := w.state(); to == leader {
		to, name = "", "any node"
	}
	tries := oneOf(s.rand, 1, 1, 3)
	if !w.call(func(ctx context.Context, conn grpc.ClientConnInterface) {
		for range tries {
			_, err := coordv1.NewClusterServiceClient(conn).TransferLeader(ctx, &coordv1.TransferLeaderRequest{NodeId: to})
			if w.notef(w.operator.host, "member transfer to %s: %v", name, err); err == nil {
				w.reach(transferDone)
				return
			}
			w.reach(transferFailed)
		}
	}) {
		return effect{}
	}
	return effect{text: "the leadership is to go to " + name}
}

// newServer adds a server with an empty directory. Its node joins the others, or forms a cluster with them if
// expect is not 0.
func (w *world) newServer(host string, join []string, expect int) *server {
	restored, secure := w.operator.restores.Load() > 0, w.plan.secure
	s := &server{
		host: host, join: join, expect: expect, ledger: w.ledger, awaitRestore: restored, manualUpgrade: w.plan.oldVersion != 0 && !restored,
		security: security{clientTLS: secure, peerTLS: secure, rights: secure},
	}
	w.moveData(s, false)
	w.servers = append(w.servers, s)
	return s
}

// formCluster starts the nodes of a new cluster.
func (w *world) formCluster() {
	w.newCluster()
	w.superviseNodes()
}

// newCluster replaces the servers with those of a new cluster. Their nodes start as soon as time passes.
func (w *world) newCluster() {
	w.servers = nil
	for _, host := range w.hosts[:w.plan.nodes] {
		w.newServer(host, w.endpoints(peerPort)[:w.plan.nodes], w.plan.nodes)
	}
}

func (w *world) peerAddresses() (addresses []string) {
	for _, s := range w.servers {
		addresses = append(addresses, s.host+peerPort)
	}
	return addresses
}

// freeHost returns a host that no server has and no configuration names, or "".
func (w *world) freeHost() string {
	members := slices.Concat(w.configurations()...)
	for _, host := range w.hosts {
		if !slices.ContainsFunc(w.servers, func(s *server) bool { return s.host == host }) &&
			!slices.ContainsFunc(members, func(m raft.Server) bool { return hostOf(string(m.Address)) == host }) {
			return host
		}
	}
	return ""
}

func (w *world) addMember(s *step, _ *server) effect {
	host := w.freeHost()
	if host == "" || !w.isFormed() {
		return effect{}
	}
	first := w.servers[0]
	w.newServer(host, w.peerAddresses(), 0)
	w.operator.changing = true
	if first.expect == 1 && w.plan.engine != trial.ExternalEtcd {
		w.killNode(first, true, s.rand)
		first.expect = 0
		return effect{host + " is to be added, so " + first.host + " is killed and loses --bootstrap-expect", keepDown(first)}
	}
	return effect{text: host + " is to be added"}
}

// isSettled reports whether the cluster has formed, and no member is being added or removed.
func (w *world) isSettled() bool {
	return !w.operator.changing && w.isFormed() && !slices.ContainsFunc(w.servers, (*server).joining)
}

// canSpare reports whether the cluster can survive the permanent loss of s. It returns false during a
// membership change, because the simulated operator removes only one server at a time.
func (w *world) canSpare(s *server) bool {
	id := raft.ServerID(readIdentity(s.dir).ID)
	return w.isSettled() &&
		(w.plan.engine == trial.ExternalEtcd || isMajorityOfAll(w.configurations(), func(m raft.Server) bool { return m.ID != id }))
}

func (w *world) removeMember(_ *step, at *server) effect {
	if !w.isSettled() || len(w.servers) == 1 {
		return effect{}
	}
	at.unwanted, w.operator.changing = true, true
	return effect{text: at.host + " is to be removed"}
}

// loseData empties the directory of a node, which the operator then replaces, or damages its data, after which
// the node replaces itself.
func (w *world) loseData(s *step, at *server) effect {
	if !w.canSpare(at) {
		return effect{}
	}
	w.killNode(at, true, s.rand)
	w.operator.changing = true
	if s.rand.IntN(2) == 0 && w.plan.engine == trial.Raft {
		at.damaged = true
		return effect{at.host + " is killed, and its data are damaged", keepDown(at)}
	}
	w.moveData(at, false)
	at.join, at.expect = w.peerAddresses(), 0
	return effect{at.host + " is killed, and its data are deleted", keepDown(at)}
}

func (w *world) moveMember(s *step, at *server) effect {
	from, to := at.host, w.freeHost()
	if to == "" || !w.canSpare(at) {
		return effect{}
	}
	w.killNode(at, true, s.rand)
	at.host, w.operator.changing = to, true
	at.join, at.expect = w.peerAddresses(), 0
	return effect{from + " is killed, and moves to " + to, keepDown(at)}
}

// changeMembers takes the next step towards the members that the operator wants.
func (w *world) changeMembers() {
	o := &w.operator
	if !o.changing || o.calling.Load() || time.Now().Before(o.nextTry) {
		return
	}
	o.nextTry = time.Now().Add(operatorInterval)
	configs := w.configurations()
	add, remove, waits := w.nextChange(configs)
	o.changing = add != nil || remove != nil || waits || len(configs) > 1
	if add == nil && remove == nil {
		return
	}
	o.calling.Store(true)
	if !w.call(func(ctx context.Context, conn grpc.ClientConnInterface) {
		defer o.calling.Store(false)
		if cluster := coordv1.NewClusterServiceClient(conn); remove != nil {
			_, err := cluster.RemoveMember(ctx, remove)
			w.notef(o.host, "member rm %s: %v", remove.GetNodeId(), err)
		} else {
			_, err := cluster.AddMember(ctx, add)
			w.notef(o.host, "member add %s: %v", add.GetPeerAddress(), err)
		}
	}) {
		o.calling.Store(false)
	}
}

// nextChange compares the servers with the committed members. It returns the calls that are due, and whether the
// operator waits for something that the cluster does by itself. It switches off servers that were removed.
func (w *world) nextChange(configs [][]raft.Server) (add *coordv1.AddMemberRequest, remove *coordv1.RemoveMemberRequest, waits bool) {
	kept := map[string]bool{}
	for _, s := range slices.Clone(w.servers) {
		id := readIdentity(s.dir)
		isIt := func(m raft.Server) bool { return string(m.ID) == id.ID }
		kept[id.ID], kept[id.Replaces] = !s.unwanted, true
		switch i := slices.IndexFunc(configs[0], isIt); {
		case s.unwanted && !slices.ContainsFunc(slices.Concat(configs...), isIt) && w.choices.IntN(5) == 0: // it may disturb the others for a while
			w.notef(s.host, "is switched off for good")
			w.killNode(s, true, w.choices)
			w.servers = slices.DeleteFunc(w.servers, func(other *server) bool { return other == s })
		case s.unwanted, id.ID == "", id.Replaces != "", s.damaged, s.process != nil && s.process.badData:
			waits = true
		case i < 0 && w.plan.engine == trial.ExternalEtcd: // the node registers itself
			waits = true
		case i < 0:
			add = &coordv1.AddMemberRequest{PeerAddress: s.host + peerPort, NodeId: id.ID}
		case configs[0][i].Suffrage != raft.Voter || string(configs[0][i].Address) != s.host+peerPort:
			waits = true
		}
	}
	for _, m := range configs[0] {
		if !kept[string(m.ID)] {
			remove = &coordv1.RemoveMemberRequest{NodeId: string(m.ID)}
		}
	}
	return add, remove, waits
}
