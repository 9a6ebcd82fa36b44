package compat

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// TestRollingUpgrade replaces the nodes of the previous release one by one, while clients hold locks and permits.
// The mixed cluster keeps the release's state machine version and features, under an old leader and under a new one,
// and all nodes compute the same state. After the last node, the cluster uses the current version, which can be
// the same.
func TestRollingUpgrade(t *testing.T) {
	needRelease(t)
	coordd, coordctl := present(t)
	for engine, flags := range engines {
		for leader, kind := range []string{"new leader", "old leader"} {
			t.Run(engine+"/"+kind, func(t *testing.T) {
				t.Parallel()
				u := startUpgrade(t, flags)
				checkHolds := u.takeHolds()
				u.wantListed(coordctl)
				nodes := u.cluster.Nodes()
				u.replace(nodes[0], coordd)
				u.makeLeader(nodes[leader])
				u.wantFeatures()
				u.replace(nodes[1], coordd)
				u.awaitSameState()
				u.wantVersion(releaseVersion)
				u.replace(nodes[2], coordd)
				u.awaitVersion(machine.Version)
				u.awaitSameState()
				checkHolds()
				u.wantListed(u.oldCoordctl)
			})
		}
	}
}

// An upgrade is a cluster in a rolling upgrade, with clients that stay connected all the time.
type upgrade struct {
	t                      *testing.T
	ctx                    context.Context
	cluster                *daemons.Cluster
	oldCoordd, oldCoordctl string
	client                 *client.Client
	lease                  *coordv1.Lease // of a session without a stream
}

// startUpgrade starts three nodes of the previous release.
func startUpgrade(t *testing.T, flags []string) *upgrade {
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, releaseCommit)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	u := &upgrade{t: t, ctx: ctx, oldCoordd: oldCoordd, oldCoordctl: oldCoordctl}
	var err error
	u.cluster, err = daemons.Start(ctx, oldCoordd, t.TempDir(), 3, flags...)
	testenv.Must(u.t, err)
	u.cluster.StopAfter(t)
	u.client, err = client.Dial(ctx, u.cluster.Target(), client.WithInsecure(), client.WithTTL(time.Minute))
	testenv.Must(u.t, err)
	t.Cleanup(func() { _ = u.client.Close() })
	u.awaitVersion(releaseVersion)
	u.lease = u.leaderAPI().open("unary")
	return u
}

// await polls until done returns true. It ends the test if a node has stopped.
func (u *upgrade) await(what string, done func() bool) {
	u.t.Helper()
	for !done() {
		for _, n := range u.cluster.Nodes() {
			select {
			case <-n.Done():
				u.t.Fatalf("wait until %s: %s has stopped", what, n.Name)
			case <-u.ctx.Done():
				u.t.Fatalf("wait until %s: %v", what, u.ctx.Err())
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
}

func (u *upgrade) status(n *daemons.Node) *coordv1.StatusResponse {
	u.t.Helper()
	st, err := n.AwaitStatus(u.ctx)
	testenv.Must(u.t, err)
	return st
}

func (u *upgrade) leaderAPI() *api {
	u.t.Helper()
	leader, err := u.cluster.Leader(u.ctx)
	testenv.Must(u.t, err)
	return dial(u.t, leader.Client)
}

// replace restarts a node with another binary.
func (u *upgrade) replace(n *daemons.Node, binary string) {
	testenv.Must(u.t, n.Terminate())
	n.Binary = binary
	testenv.Must(u.t, n.Start())
	testenv.Must(u.t, n.AwaitReady(u.ctx))
}

// makeLeader transfers the leadership to a node, and returns its services.
func (u *upgrade) makeLeader(leader *daemons.Node) *api {
	a := dial(u.t, leader.Client)
	u.await(leader.Name+" leads", func() bool {
		st := u.status(leader)
		if !st.GetLeading() {
			_, _ = a.cluster.TransferLeader(u.ctx, &coordv1.TransferLeaderRequest{NodeId: st.GetNodeId()}) // Status tells the result
		}
		return st.GetLeading()
	})
	return a
}

// awaitSameState waits until all nodes have applied the same entries, and compares their states.
func (u *upgrade) awaitSameState() {
	u.await("all nodes have applied the log", func() bool {
		first := u.status(u.cluster.Nodes()[0])
		for _, n := range u.cluster.Nodes()[1:] {
			switch st := u.status(n); {
			case st.GetAppliedIndex() != first.GetAppliedIndex():
				return false
			case st.GetStateHash() != first.GetStateHash():
				u.t.Fatalf("%s has another state than %s at entry %d", n.Name, first.GetNodeName(), st.GetAppliedIndex())
			}
		}
		return true
	})
}

// awaitVersion waits until all nodes use a version of the machine.
func (u *upgrade) awaitVersion(version uint64) {
	for _, n := range u.cluster.Nodes() {
		u.await(fmt.Sprint(n.Name, " uses version ", version), func() bool { return u.status(n).GetMachineVersion() == version })
	}
}

// wantVersion checks the state machine version of all nodes.
func (u *upgrade) wantVersion(version uint64) {
	u.t.Helper()
	for _, n := range u.cluster.Nodes() {
		if got := u.status(n).GetMachineVersion(); got != version {
			u.t.Fatalf("%s uses version %d, want %d", n.Name, got, version)
		}
	}
}

// wantFeatures uses the features of the Go client and the unary API, and compares the nodes' states.
func (u *upgrade) wantFeatures() {
	a := u.leaderAPI()
	for _, f := range slices.Concat(clientFeatures(u.ctx, u.client), a.unaryMethods(u.lease), a.unaryOptions(u.lease)) {
		if err := f.use(); err != nil {
			u.t.Errorf("%s: %v, want success", f.name, err)
		}
	}
	u.awaitSameState()
}

// takeHolds takes locks and all six permits of a semaphore: with the old coordctl, the Go client and the
// unary API. Call the returned function after the upgrade.
func (u *upgrade) takeHolds() (check func()) {
	endLock := u.holdWithOldCoordctl("lock", "by coordctl")
	endPermits := u.holdWithOldCoordctl("sem", "--limit", "6", "gpus")
	checkLock := u.holdWithClient()
	permits, err := u.client.Semaphore("gpus", 6).AcquireHold(u.ctx, 2)
	testenv.Must(u.t, err)
	acquire := &coordv1.AcquireRequest{Lease: u.lease, RequestId: "gpus", Name: "gpus", Count: 3}
	a := u.leaderAPI()
	must(a, a.semaphores.Acquire, acquire)
	return func() {
		checkLock()
		a := u.leaderAPI()
		if got := a.heldSlots(); !slices.Equal(got, []int64{0, 1, 2, 3, 4, 5}) {
			u.t.Errorf("the holds have the slots %v, want each of 0 to 5 once", got)
		}
		told := must(a, a.semaphores.Acquire, acquire).GetSlots()
		for _, slot := range permits.Slots() {
			told = append(told, int64(slot))
		}
		if len(slices.Compact(slices.Sorted(slices.Values(told)))) != 5 {
			u.t.Fatalf("the holders of 3 and 2 permits know the slots %v", told)
		}
		testenv.Must(u.t, permits.ReleaseSlots(u.ctx, permits.Slots()[0]), endLock(), endPermits())
		if got := a.heldSlots(); len(got) != 4 {
			u.t.Errorf("the slots %v are held after two were released, want four", got)
		}
	}
}

// holdWithClient takes a lock with the Go client. check verifies that the cluster still has the same hold, and that
// a request for the lock notifies the holder.
func (u *upgrade) holdWithClient() (check func()) {
	const name = "by client"
	hold, err := u.client.Mutex(name, client.WithWanted()).LockContext(u.ctx)
	testenv.Must(u.t, err)
	return func() {
		d, err := u.client.Describe(u.ctx, client.KindLock, name)
		testenv.Must(u.t, err, hold.Err())
		if len(d.Holders) != 1 || d.Holders[0].Token != hold.Token() {
			u.t.Errorf("the lock has the holders %v, want the token %v", d.Holders, hold.Token())
		}
		u.leaderAPI().wantHeld(u.lease, name)
		select {
		case <-hold.Wanted():
		case <-u.ctx.Done():
			u.t.Error("the holder was not notified of the request")
		}
	}
}

// heldSlots returns the slots of all holders of the semaphore from takeHolds, sorted.
func (a *api) heldSlots() (slots []int64) {
	d := must(a, a.inspect.DescribeObject, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: "gpus"})
	for _, holder := range d.GetDescription().GetHolders() {
		for _, r := range holder.GetSlots() {
			for i := range r.GetCount() {
				slots = append(slots, r.GetFirst()+i)
			}
		}
	}
	slices.Sort(slots)
	return slots
}

// holdWithOldCoordctl returns once the command holds its object. end releases it, and returns an error
// if the hold was lost meanwhile.
func (u *upgrade) holdWithOldCoordctl(args ...string) (end func() error) {
	cmd := exec.CommandContext(u.ctx, u.oldCoordctl,
		append(args, "--endpoints", u.cluster.Target(), "--ttl", "1m", "--", "sh", "-c", "echo held; cat")...)
	p := testenv.Start(u.t, cmd)
	p.Expect("held")
	return p.Close
}

// wantListed checks that a coordctl can show the objects of a cluster that runs another release.
func (u *upgrade) wantListed(coordctl string) {
	for _, command := range []string{"get all", "get all -o json", "describe semaphore gpus", "explain semaphore gpus"} {
		out := run(u.t, "", coordctl, append(strings.Fields(command), "--endpoints", u.cluster.Target())...)
		if !strings.Contains(out, "gpus") {
			u.t.Errorf("coordctl %s does not show the semaphore:\n%s", command, out)
		}
	}
}
