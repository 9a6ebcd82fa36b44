package machine_test

import (
	"testing"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// floorAt returns the token floor for a time relative to the backup.
func floorAt(d time.Duration) core.Token { return core.Token(backupTime+d.Milliseconds()) << 20 }

// tokenAfterRestore restores a backup with the given last token and age, and returns the next token.
func tokenAfterRestore(t *testing.T, version uint64, last core.Token, age time.Duration) core.Token {
	t.Helper()
	old, r := newHarnessAt(t, core.VersionOfTokenGap-1), newHarnessAt(t, version)
	old.apply(0, &machine.Bootstrap{Cluster: "c", Floor: last})
	commands := restoreCommands(writeSnapshot(t, old.machine), machine.MaxPieceBytes)
	commands[len(commands)-1].(*machine.RestoreFinish).Now = backupTime + age.Milliseconds()
	if out := runRestore(t, r, commands); out.Code != machine.RestoreDone {
		t.Fatalf("restore: %+v", out)
	}
	return r.frame(r.open(1, machine.MaxTTL), lockOp("x"))[0].Token
}

// The old cluster, and then each restored one, issues a million tokens per second until the next restore.
func TestRestoreSkipsTokensThatAreAheadOfTheClock(t *testing.T) {
	for _, last := range []core.Token{floorAt(8 * time.Hour), floorAt(365 * 24 * time.Hour), machine.MaxTokenFloor} {
		previous, since := last, -time.Minute // the new cluster's clock may be slightly behind
		for _, age := range []time.Duration{0, time.Second, time.Hour, 8 * time.Hour, 30 * 24 * time.Hour} {
			issued := previous + core.Token((age - since).Microseconds())
			next := tokenAfterRestore(t, machine.Version, last, age)
			if next <= issued {
				t.Errorf("a restore after %v issues token %d, but %d was already issued", age, next, issued)
			}
			previous, since = next, age
		}
		if next := tokenAfterRestore(t, core.VersionOfTokenGap-1, last, time.Hour); next != last+1 {
			t.Errorf("the previous version issues token %d, want %d", next, last+1)
		}
	}
}

// If a restore moved the tokens ahead of the clock, a cluster that is rebuilt next would issue lower ones.
func TestRestoreFollowsTheClockWhenItCan(t *testing.T) {
	for ahead, age := range map[time.Duration]time.Duration{-time.Hour: time.Hour, 0: time.Millisecond, 8 * time.Hour: 9 * time.Hour} {
		if got, want := tokenAfterRestore(t, machine.Version, floorAt(ahead)+5, age), floorAt(age)+1; got != want {
			t.Errorf("tokens were %v ahead: got token %d, want %d", ahead, got, want)
		}
	}
}
