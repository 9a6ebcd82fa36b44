package compat

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// TestUpgradeTakenBack upgrades a cluster of each release since 0.2.0 with --manual-upgrade, while it has objects of
// every kind and clients hold locks. The new nodes write entries and snapshots, from which the old program
// starts again. The second upgrade is finished.
func TestUpgradeTakenBack(t *testing.T) {
	for _, r := range needReleases(t, releases[1:]...) {
		for engine, flags := range engines {
			t.Run(r.name+"/"+engine, func(t *testing.T) {
				t.Parallel()
				testUpgradeTakenBack(t, r, flags)
			})
		}
	}
}

func testUpgradeTakenBack(t *testing.T, r release, flags []string) {
	coordd, coordctl := present(t)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, r.commit)
	switches := r.machine < machine.Version // otherwise the upgrade only replaces the program
	u := startUpgrade(t, oldCoordd, oldCoordctl, slices.Concat(flags, []string{"--snapshot-entries", "8", "--snapshot-interval", "100ms"}))
	u.awaitVersion(r.machine)
	nodes := u.cluster.Nodes()
	testenv.Must(u.t, u.cluster.ListenRedis())
	u.cluster.Setenv("COORDD_MANUAL_UPGRADE=true") // 0.2.0 only warns of it
	u.replace(nodes[0], oldCoordd)                 // for its Redis port
	first, second := u.makeLeader(nodes[0]).fill(nodes[0], r.machine)
	checkHolds := u.takeHolds()
	if r.name == "0.2.0" { // it does not implement FinishUpgrade
		u.wantOutput(coordctl, "upgrade finish", 5, "a node is still running an older coordd")
	} else {
		u.wantOutput(coordctl, "upgrade finish", 0, fmt.Sprint("already uses version ", r.machine))
	}

	u.replaceAll(coordd, r.machine)
	if switches {
		u.wantOutput(coordctl, "status", 0, "coordctl upgrade finish")
	}
	u.wantOldUsage()
	u.wantFeatures()
	u.awaitSnapshots(first)
	a := u.leaderAPI()
	must(a, a.locks.Lock, &coordv1.LockRequest{Lease: a.open("late"), RequestId: "late", Names: []string{"after the snapshot"}})

	u.replaceAll(oldCoordd, r.machine)
	u.wantListed(oldCoordctl)

	u.replaceAll(coordd, r.machine)
	if switches {
		u.wantOutput(coordctl, "upgrade finish", 0, fmt.Sprintf("from version %d to version %d", r.machine, machine.Version))
	}
	u.awaitVersion(machine.Version)
	u.wantOutput(coordctl, "upgrade finish", 0, "already uses")
	u.awaitSameState()
	u.wantOldUsage()
	checkHolds()
	u.leaderAPI().useSessions(first, second)
	if r.machine >= core.VersionOfQuotas {
		u.leaderAPI().useTeams(nodes[0], false)
	}
	if r.machine >= core.VersionOfNotify {
		u.leaderAPI().useBatches()
		u.leaderAPI().useWanted(coordctl, nodes[0], first)
	}
}

// replaceAll restarts one node after the other with a binary. The cluster must keep its version of the machine,
// its members and its objects.
func (u *upgrade) replaceAll(binary string, version uint64) {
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
		if st := u.status(n); st.GetNodeId() != id || st.GetMachineVersion() != version {
			u.t.Fatalf("%s is node %s at version %d, want %s at version %d", n.Name, st.GetNodeId(), st.GetMachineVersion(), id, version)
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

// wantOutput checks the exit code and a part of the output of a command of coordctl.
func (u *upgrade) wantOutput(coordctl, command string, code int, text string) {
	u.t.Helper()
	cmd := exec.CommandContext(u.ctx, coordctl, append(strings.Fields(command), "--timeout", "1m", "--endpoints", u.cluster.Target())...)
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
		u.t.Fatalf("coordctl %s: %v, want exit code %d and %q:\n%s", command, err, code, text, out)
	}
}
