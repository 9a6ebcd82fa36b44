package crash

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

var full = flag.Bool("full", false, "crash at all points, not only at some")

const testTimeout = 5 * time.Minute // for one crash

// build builds a coordd with failpoints. It keeps only 20 entries before a snapshot, so the leader
// soon has to send a snapshot to a node that does not run.
func build(ctx context.Context, dir string) (binary string, err error) {
	root, err := overlay.Root(ctx)
	if err != nil {
		return "", err
	}
	list, err := overlay.Write(root, dir, []overlay.Edit{
		{File: "raftstore/hraft/config.go", Old: "c.TrailingEntries, 4<<10", New: "c.TrailingEntries, 20"},
	})
	if err != nil {
		return "", err
	}
	return daemons.Build(ctx, daemons.CoorddPackage, dir, testenv.TagsFlag("failpoints"), "-overlay", list)
}

// A crash kills a node when it reaches a point for the nth time.
type crash struct {
	point    failpoint.Name
	nth      int
	nodes    int // of the cluster
	scenario func(*cluster)
	always   bool // also without -full
}

var crashes = []crash{
	{failpoint.FileWritten, 1, 1, firstStart, false},
	{failpoint.FileWritten, 2, 1, firstStart, false},
	{failpoint.FileSynced, 1, 1, firstStart, false},
	{failpoint.FileSynced, 2, 1, firstStart, false},
	{failpoint.FileNamed, 2, 1, firstStart, false},
	{failpoint.DirMade, 1, 1, firstStart, false},

	{failpoint.NodeMade, 1, 3, firstStart, false},
	{failpoint.NodeMinted, 1, 3, firstStart, false},
	{failpoint.NodeAdopted, 1, 3, firstStartOfFollower, false},
	{failpoint.NodeDecided, 1, 3, firstStart, false},
	{failpoint.NodeConfirmed, 1, 3, firstStart, false},
	{failpoint.FloorsKept, 1, 3, firstStart, false},
	{failpoint.DataGivenUp, 1, 3, findDamagedData, false},
	{failpoint.DataSetAside, 1, 3, replaceDamagedData, false},

	{failpoint.Bootstrapped, 1, 1, firstStart, false},
	{failpoint.VoteUnwritten, 1, 1, firstStart, false},
	{failpoint.VoteWritten, 1, 1, firstStart, true},
	{failpoint.VoteWritten, 2, 3, firstStart, false},
	{failpoint.LogUnwritten, 1, 1, firstStart, false},
	{failpoint.LogUnwritten, 40, 1, firstStart, false},
	{failpoint.LogWritten, 1, 1, firstStart, false},
	{failpoint.LogWritten, 40, 1, firstStart, true},
	{failpoint.LogRecorded, 40, 1, firstStart, false},
	{failpoint.LogCut, 1, 1, firstStart, false},
	{failpoint.SnapshotWritten, 1, 1, firstStart, false},
	{failpoint.SnapshotNamed, 1, 1, firstStart, true},
	{failpoint.SnapshotNamed, 3, 1, firstStart, false},
	{failpoint.LogShortened, 1, 3, receiveSnapshot, false},
	{failpoint.InstallReceived, 1, 3, receiveSnapshot, false},
	{failpoint.SnapshotRestored, 1, 3, receiveSnapshot, false},
	{failpoint.SnapshotRestored, 2, 3, receiveSnapshot, false},
	{failpoint.InstallCompleted, 1, 3, receiveSnapshot, false},

	{failpoint.LeadershipBegun, 1, 3, lead, false},
	{failpoint.EntryMade, 20, 3, lead, false},
	{failpoint.EntryApplied, 20, 3, lead, true},
	{failpoint.EntryAnswered, 20, 3, lead, false},

	{failpoint.AttachUnanswered, 1, 3, lead, false},
	{failpoint.OutcomesUnsent, 20, 3, lead, false},
	{failpoint.OutcomesSent, 20, 3, lead, false},
	{failpoint.CallUnanswered, 3, 3, lead, false},
	{failpoint.RenewalsGathered, 2, 3, lead, false},
	{failpoint.RenewalsUnanswered, 2, 3, lead, false},
	{failpoint.ForwardUnsent, 1, 3, follow, false},
	{failpoint.ForwardAnswered, 1, 3, follow, false},
	{failpoint.TransferUnasked, 1, 3, transferLeadership, false},
	{failpoint.TransferDone, 1, 3, transferLeadership, false},
	{failpoint.MemberAdded, 1, 3, addMember, false},
	{failpoint.MemberCaughtUp, 1, 3, addMember, false},
	{failpoint.MemberOut, 1, 3, replaceMember, false},
	{failpoint.MemberReplaced, 1, 3, replaceMember, false},
	{failpoint.RestoreStaged, 1, 1, restoreBackup, false},
	{failpoint.RestoreComplete, 1, 1, restoreBackup, false},
	{failpoint.RestoreDone, 1, 1, restoreBackup, false},

	{failpoint.StopTold, 1, 3, stop, false},
	{failpoint.StopHandedOver, 1, 3, stop, true},
	{failpoint.StopServed, 1, 3, stop, false},
	{failpoint.StopLogClosed, 1, 3, stop, false},
	{failpoint.StopEngineClosed, 1, 3, stop, false},
	{failpoint.StopDiskClosed, 1, 3, stop, false},
}

func TestCrashes(t *testing.T) {
	testenv.System(t)
	binary, err := build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, crash := range crashes {
		if !crash.always && !*full {
			continue
		}
		t.Run(fmt.Sprintf("%s@%d", crash.point, crash.nth), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			c := newCluster(ctx, t, binary, crash)
			crash.scenario(c)
			c.checkRecovery()
		})
	}
}

func TestAllPointsHaveCrashes(t *testing.T) {
	for _, point := range failpoint.Names() {
		if !slices.ContainsFunc(crashes, func(c crash) bool { return c.point == point }) {
			t.Errorf("no test crashes at %s", point)
		}
	}
}
