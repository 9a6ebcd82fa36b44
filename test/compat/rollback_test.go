package compat

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
)

// TestRollback upgrades a cluster of the previous release with --manual-upgrade, while it has objects of every kind
// and clients hold locks. The new nodes write entries and snapshots, from which the old ones then start again.
// Finally, the test upgrades the cluster once more, and finishes that upgrade.
func TestRollback(t *testing.T) {
	needRelease(t)
	for engine, flags := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			testRollback(t, flags)
		})
	}
}

func testRollback(t *testing.T, flags []string) {
	coordd, coordctl := present(t)
	const switches = releaseVersion < machine.Version // otherwise the upgrade only replaces the binary
	u := startUpgrade(t, slices.Concat(flags, []string{"--snapshot-entries", "8", "--snapshot-interval", "100ms"}))
	nodes := u.cluster.Nodes()
	testenv.Must(u.t, u.cluster.ListenRedis())
	u.cluster.Setenv("COORDD_MANUAL_UPGRADE=true")
	u.replace(nodes[0], u.oldCoordd) // for its Redis port
	first, second := u.makeLeader(nodes[0]).fill(nodes[0], releaseVersion)
	checkHolds := u.takeHolds()
	u.wantOutput(coordctl, "upgrade finish", fmt.Sprint("already uses version ", releaseVersion))

	u.replaceAll(coordd)
	if switches {
		u.wantOutput(coordctl, "status", "coordctl upgrade finish")
	}
	u.wantOldUsage()
	u.wantFeatures()
	u.awaitSnapshots(first)
	a := u.leaderAPI()
	must(a, a.locks.Lock, &coordv1.LockRequest{Lease: a.open("late"), RequestId: "late", Names: []string{"after the snapshot"}})

	u.replaceAll(u.oldCoordd)
	u.wantListed(u.oldCoordctl)

	u.replaceAll(coordd)
	if switches {
		u.wantOutput(coordctl, "upgrade finish", fmt.Sprintf("from version %d to version %d", releaseVersion, machine.Version))
	}
	u.awaitVersion(machine.Version)
	u.wantOutput(coordctl, "upgrade finish", "already uses")
	u.awaitSameState()
	u.wantOldUsage()
	checkHolds()
	u.leaderAPI().useSessions(first, second)
	u.leaderAPI().useTeams(nodes[0], false)
	u.leaderAPI().useBatches()
	u.leaderAPI().useWanted(coordctl, nodes[0], first)
	u.leaderAPI().useVersion11(first)
}

// replaceAll restarts one node after the other with a binary. The cluster must keep the release's state machine version,
// its members and its objects.
func (u *upgrade) replaceAll(binary string) {
	u.t.Helper()
	objects := func() map[string]any {
		all := u.leaderAPI().observe().fields(u.t)
		delete(all, "KIND_LIMITER go") // these two of wantFeatures refill within seconds
		delete(all, "KIND_LIMITER arm")
		return all
	}
	before := objects()
	for _, n := range u.cluster.Nodes() {
		id := u.status(n).GetNodeId()
		u.replace(n, binary)
		u.awaitSameState()
		if st := u.status(n); st.GetNodeId() != id || st.GetMachineVersion() != releaseVersion {
			u.t.Fatalf("%s is node %s at version %d, want %s at version %d", n.Name, st.GetNodeId(), st.GetMachineVersion(), id, releaseVersion)
		}
	}
	if diff := cmp.Diff(before, objects()); diff != "" {
		u.t.Errorf("the objects have changed (-before +after):\n%s", diff)
	}
}

// wantOldUsage checks that what the old program has stored counts to no principal, and that the prefixes add up to it.
func (u *upgrade) wantOldUsage() {
	u.t.Helper()
	a := u.leaderAPI()
	report := must(a, a.usage.GetUsage, &coordv1.GetUsageRequest{ByPrefix: true})
	unowned, byPrefix := map[string]int64{}, map[string]int64{}
	for _, c := range report.GetClients() {
		for _, r := range c.GetResources() {
			if c.GetName() == "no principal" {
				unowned[r.GetResource()] = r.GetUsed()
			}
		}
	}
	for _, p := range report.GetPrefixes() {
		for _, r := range p.GetResources() {
			byPrefix[r.GetResource()] += r.GetUsed()
		}
	}
	for r := range strings.FieldsSeq("redis_keys holds leaderships waits semaphores limiters waitgroups onces once_bytes maps map_bytes channels channel_bytes") {
		if unowned[r] == 0 || byPrefix[r] != unowned[r] {
			u.t.Errorf("%d %s count to no principal, and %d to prefixes", unowned[r], r, byPrefix[r])
		}
	}
}

// awaitSnapshots waits until each node has a snapshot with all objects that exist now.
func (u *upgrade) awaitSnapshots(lease *coordv1.Lease) {
	a := u.leaderAPI()
	now := must(a, a.cluster.Status, &coordv1.StatusRequest{}).GetAppliedIndex()
	for _, n := range u.cluster.Nodes() {
		u.await(n.Name+" has a snapshot", func() bool {
			must(a, a.sessions.Renew, &coordv1.RenewRequest{Leases: []*coordv1.Lease{lease}})
			return u.status(n).GetLog().GetSnapshotIndex() >= now
		})
	}
}

// wantOutput checks that a coordctl command succeeds and prints a text.
func (u *upgrade) wantOutput(coordctl, command, text string) {
	u.t.Helper()
	cmd := exec.CommandContext(u.ctx, coordctl, append(strings.Fields(command), "--timeout", "1m", "--endpoints", u.cluster.Target())...)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), text) {
		u.t.Fatalf("coordctl %s: %v, want success and %q:\n%s", command, err, text, out)
	}
}
