package compat

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// TestRollingUpgradeToUnlock replaces the nodes of the first release, which lacks RevokeHold. While an old member
// remains, coordctl unlock is refused under every leader. Then it takes locks away from the coordctl of that
// release, which reports the loss.
func TestRollingUpgradeToUnlock(t *testing.T) {
	needReleases(t, releases[0])
	coordd, coordctl := present(t)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, releases[0].commit)
	u := startUpgrade(t, oldCoordd, oldCoordctl, nil)
	unlock := func(args ...string) (int, string) {
		args = append([]string{"--endpoints", u.cluster.Target(), "--timeout", "1m", "unlock", "--force"}, args...)
		out, err := exec.CommandContext(u.ctx, coordctl, args...).CombinedOutput()
		return exitCodeOf(err), string(out)
	}
	holders := map[string]func() error{"asked": u.holdWithOldCoordctl("lock", "asked"), "taken": u.holdWithOldCoordctl("lock", "taken")}
	nodes := u.cluster.Nodes()
	u.replace(nodes[0], coordd)
	for _, leader := range nodes[:2] {
		u.makeLeader(leader)
		if code, out := unlock("asked"); code != 5 || !strings.Contains(out, "upgrade") {
			t.Errorf("unlock under %s: exit code %d, want 5 and the advice to upgrade: %s", leader.Name, code, out)
		}
	}
	u.replace(nodes[1], coordd)
	u.replace(nodes[2], coordd)
	u.awaitVersion(machine.Version)
	for _, args := range [][]string{{"asked"}, {"taken", "--now"}} {
		if code, out := unlock(args...); code != 0 {
			t.Fatalf("unlock %s: exit code %d: %s", args, code, out)
		}
		next, err := u.client.Mutex(args[0]).TryLockContext(u.ctx)
		testenv.Must(u.t, err)
		if code := exitCodeOf(holders[args[0]]()); code != 79 {
			t.Errorf("the old holder of %s exits with %d, want 79", args[0], code)
		}
		if d, err := u.client.Describe(u.ctx, client.KindLock, args[0]); err != nil || len(d.Holders) != 1 || next.Err() != nil {
			t.Errorf("after the old holder has ended, the next one has %v, and the lock is %+v, %v", next.Err(), d, err)
		}
	}
	u.awaitSameState()
}

// exitCodeOf returns the exit code in the error of a command, or -1 if the command did not run.
func exitCodeOf(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	if err != nil {
		return -1
	}
	return 0
}
