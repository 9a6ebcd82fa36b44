package machine_test

import (
	"bytes"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// These are the random commands, the encodings and the snapshot for what version 8 adds.

var mustReachRevocations = []string{
	"revoke hold: code 2", "revoke hold: code 3", "revoke hold: code 9",
	"revoked a hold of kind 1", "revoked a hold of kind 2", "revoked a hold of kind 3", "revoked a hold of kind 5", "revoked a hold of kind 8",
	"revoked in its delay, now true, session ended true", "revoked in its delay, now false, session ended true",
	"revoked in its delay, now true, session ended false", "key revoked at once", "revoked again",
	"recalled again", "recall overdue", "op about a taken hold", "end of a taken request",
}

// The machine and the model give the same answers while operators revoke holds.
func TestRevocationsAgainstModel(t *testing.T) {
	compareWithModel(t, *seeds/10, mustReachRevocations, onRevocations)
}

// drawRevokeHold mostly names a hold, and otherwise a call that waits or is over.
func (h *history) drawRevokeHold() machine.Command {
	state := mostly(h, model.Held, model.Parked, model.Closed)
	calls := slices.DeleteFunc(slices.Clone(h.model.Calls), func(c *model.Call) bool { return c.State != state || len(c.Arms) == 0 })
	if len(calls) == 0 {
		return &machine.RevokeHold{}
	}
	c := oneOf(h, calls...)
	return &machine.RevokeHold{
		Hold: core.ID{Session: c.Session.ID, Seq: c.Seq},
		On:   mostly(h, oneOf(h, c.Arms...).On, h.drawObject(core.Lock)),
		Now:  h.intn(3) == 0,
	}
}

func revokeCommands() []machine.Command {
	return []machine.Command{
		&machine.Upgrade{Version: 8},
		&machine.RevokeHold{Hold: core.ID{Session: 1 << 63, Seq: 300}, On: core.Object{Kind: core.Semaphore, Name: "s"}},
		&machine.RevokeHold{Hold: core.ID{Session: 1, Seq: 2}, On: core.Object{Kind: core.Lock, Name: "x"}, Now: true},
	}
}

// machineWithRecalls returns a machine with a recalled hold, and with the results of two that were taken away.
func machineWithRecalls(t testing.TB) *machine.Machine {
	return machineOf(t, "new at version 8", "open a; caller u", "a 1 lock x, 2 lock y; call u r lock z",
		"+1s revokehold a 1 lock x; revokehold a 2 lock y now; revokehold u 1 lock z now")
}

// A snapshot of version 8 can be read, and damage to it is found.
func TestGoldenSnapshotWithRecalls(t *testing.T) {
	old, text := checkGoldenFile(t, "snapshot-8-version-8", machineWithRecalls(t))
	if d := old.Describe(core.Object{Kind: core.Lock, Name: "x"}); len(d.Holders) != 1 || !d.Holders[0].Revoked {
		t.Errorf("the restored lock has the holders %+v", d.Holders)
	}
	checkSomeDamageIsFound(t, text)
}

// A snapshot does not change when a recall ends.
func TestSnapshotOfRecalls(t *testing.T) {
	m := machineWithRecalls(t)
	before, s := writeSnapshot(t, m), m.Snapshot()
	m.Apply(m.Index()+1, year, nil)
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil || !bytes.Equal(b.Bytes(), before) {
		t.Errorf("the snapshot has changed; error %v", err)
	}
}

// A restore ends recalled holds like all others.
func TestRestoreEndsRecalls(t *testing.T) {
	r := newHarness(t)
	r.apply(minute)
	out := runRestore(t, r, restoreCommands(writeSnapshot(t, machineWithRecalls(t)), machine.MaxPieceBytes))
	if err := r.machine.Check(); err != nil || !out.Replaced || r.machine.Counts() != (machine.Counts{}) {
		t.Errorf("the restore gives %+v and leaves %+v; error %v", out, r.machine.Counts(), err)
	}
}
