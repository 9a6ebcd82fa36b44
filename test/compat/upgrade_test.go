package compat

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// TestRollingUpgrade replaces the nodes of the first release one by one, while clients hold locks and permits.
// Until the last node is replaced, leaders of both versions refuse all that old nodes could not apply.
// Then all of it works, and the holds are still there and have slots.
func TestRollingUpgrade(t *testing.T) {
	needReleases(t, releases[0])
	coordd, coordctl := present(t)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, releases[0].commit)
	for engine, flags := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			u := startUpgrade(t, oldCoordd, oldCoordctl, flags)
			checkHolds := u.takeHolds()
			nodes := u.cluster.Nodes()
			last := nodes[len(nodes)-1]
			u.wantListed(coordctl)
			u.wantRefusals(last)
			for _, n := range nodes[:len(nodes)-1] {
				u.replace(n, coordd)
				u.wantRefusals(last)
				u.wantRefusals(n)
			}
			u.replace(last, coordd)
			u.awaitVersion(machine.Version)
			u.wantFeatures()
			checkHolds()
			u.wantListed(oldCoordctl)
		})
	}
}

// TestRollingUpgradeOfLaterReleases replaces the nodes of the releases that have the features of
// TestRollingUpgrade. These work while the cluster is mixed, under an old leader and under a new one, and all
// nodes get the same state.
func TestRollingUpgradeOfLaterReleases(t *testing.T) {
	later := needReleases(t, releases[1:]...)
	coordd, coordctl := present(t)
	for _, r := range later {
		oldCoordd, oldCoordctl := daemons.BuildRelease(t, r.commit)
		for engine, flags := range engines {
			for leader, kind := range []string{"new leader", "old leader"} {
				t.Run(r.name+"/"+engine+"/"+kind, func(t *testing.T) {
					t.Parallel()
					u := startUpgrade(t, oldCoordd, oldCoordctl, flags)
					u.awaitVersion(r.machine)
					checkHolds := u.takeHolds()
					u.wantListed(coordctl)
					nodes := u.cluster.Nodes()
					u.replace(nodes[0], coordd)
					u.makeLeader(nodes[leader])
					u.wantFeatures()
					u.replace(nodes[1], coordd)
					u.replace(nodes[2], coordd)
					u.awaitVersion(machine.Version)
					checkHolds()
					u.wantListed(oldCoordctl)
				})
			}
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

func startUpgrade(t *testing.T, oldCoordd, oldCoordctl string, flags []string) *upgrade {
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

// wantRefusals makes a node the leader and tries all new features. Afterwards every node must have
// applied the whole log.
func (u *upgrade) wantRefusals(leader *daemons.Node) {
	a, isOld := u.makeLeader(leader), leader.Binary == u.oldCoordd
	under := fmt.Sprintf("under %s (old: %t)", leader.Name, isOld)
	for _, f := range clientFeatures(u.ctx, u.client) {
		if err := f.use(); !errors.Is(err, errors.ErrUnsupported) {
			u.t.Errorf("%s %s: %v, want ErrUnsupported", f.name, under, err)
		}
	}
	unary := a.newMethods(u.lease)
	if !isOld { // old nodes cannot refuse fields that they do not know
		unary = append(unary, a.newFields(u.lease)...)
	}
	for _, f := range unary {
		err := f.use()
		if isOld && status.Code(err) != codes.Unimplemented || !isOld && apierror.ReasonOf(err) != coordv1.Reason_REASON_UNFIT {
			u.t.Errorf("%s %s: %v, want a refusal", f.name, under, err)
		}
	}
	if !isOld { // these reads enter the log, with a kind that old nodes do not know
		must(a, a.inspect.ListObjects, &coordv1.ListObjectsRequest{Kind: coordv1.Kind_KIND_LIMITER})
		_, err := a.inspect.DescribeObject(u.ctx, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_LIMITER, Name: "go"})
		if status.Code(err) != codes.NotFound {
			u.t.Errorf("describe a limiter %s: %v, want NotFound", under, err)
		}
	}
	u.cancelWait()
	if slots := a.heldSlots(); len(slots) > 0 {
		u.t.Errorf("%s the holds have the slots %v, want none yet", under, slots)
	}
	u.awaitSameState()
}

// cancelWait gives up a waiting call. The client then sends End.unused, whatever the version is.
func (u *upgrade) cancelWait() {
	ctx, cancel := context.WithCancel(u.ctx)
	defer cancel()
	go func() { _, _ = u.client.Mutex("by coordctl").LockContext(ctx) }()
	waiting := func() int {
		d, err := u.client.Describe(u.ctx, client.KindLock, "by coordctl")
		testenv.Must(u.t, err)
		return len(d.Waiters)
	}
	u.await("the call waits", func() bool { return waiting() == 1 })
	cancel()
	u.await("the call is cancelled", func() bool { return waiting() == 0 })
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

// wantFeatures uses all new features, with the sessions and the request ids of wantRefusals.
func (u *upgrade) wantFeatures() {
	a := u.leaderAPI()
	for _, f := range slices.Concat(clientFeatures(u.ctx, u.client), a.newMethods(u.lease), a.newFields(u.lease)) {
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
// a request for the lock notifies the holder if the cluster supported that from the start.
func (u *upgrade) holdWithClient() (check func()) {
	const name = "by client"
	var options []client.HandleOption
	if u.status(u.cluster.Nodes()[0]).GetMachineVersion() >= core.VersionOfNotify {
		options = append(options, client.WithWanted())
	}
	hold, err := u.client.Mutex(name, options...).LockContext(u.ctx)
	testenv.Must(u.t, err)
	return func() {
		d, err := u.client.Describe(u.ctx, client.KindLock, name)
		testenv.Must(u.t, err, hold.Err())
		if len(d.Holders) != 1 || d.Holders[0].Token != hold.Token() {
			u.t.Errorf("the lock has the holders %v, want the token %v", d.Holders, hold.Token())
		}
		u.leaderAPI().wantHeld(u.lease, name)
		if len(options) > 0 {
			select {
			case <-hold.Wanted():
			case <-u.ctx.Done():
				u.t.Error("the holder was not notified of the request")
			}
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

// wantListed checks that a coordctl can show the objects of a cluster that has more or fewer kinds than it knows.
func (u *upgrade) wantListed(coordctl string) {
	for _, command := range []string{"get all", "get all -o json", "describe semaphore gpus", "explain semaphore gpus"} {
		out := run(u.t, "", coordctl, append(strings.Fields(command), "--endpoints", u.cluster.Target())...)
		if !strings.Contains(out, "gpus") {
			u.t.Errorf("coordctl %s does not show the semaphore:\n%s", command, out)
		}
	}
}
