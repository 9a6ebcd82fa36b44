package machine_test

import (
	"bytes"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

func versionCommands() []machine.Command {
	return []machine.Command{
		&machine.Upgrade{Version: 2},
		&machine.Checkpoint{},
		&machine.HashReport{Index: 7, Hashes: []machine.NodeHash{{Node: "a", Hash: 1 << 60}, {Node: "b", Hash: 3}}},
	}
}

// An upgrade takes effect in its entry and is never taken back.
func TestUpgrade(t *testing.T) {
	m := machine.New()
	if got := m.Version(); got != 1 {
		t.Fatalf("a new machine has version %d", got)
	}
	hash := m.Hash()
	results, _ := m.Apply(1, 0, []machine.Command{
		&machine.Upgrade{Version: 0}, &machine.Upgrade{Version: machine.Version + 1},
		&machine.Upgrade{Version: machine.Version}, &machine.Upgrade{Version: 1},
	})
	want := []any{core.Invalid, core.Invalid, core.Done, core.Done}
	for i := range want {
		if results[i] != want[i] {
			t.Errorf("upgrade %d: %v, want %v", i, results[i], want[i])
		}
	}
	if got := m.Version(); got != machine.Version {
		t.Errorf("version %d", got)
	}
	if m.Hash() == hash {
		t.Error("the state hash does not depend on the version")
	}
	second := machine.New()
	second.Apply(1, 0, []machine.Command{&machine.Upgrade{Version: 2}})
	old, text := checkGoldenFile(t, "snapshot-5", second)
	if old.Version() != 2 {
		t.Errorf("restored with version %d", old.Version())
	}
	if !bytes.HasPrefix(text, []byte("coordd snapshot 5\n")) {
		t.Errorf("begins with %q", text[:18])
	}
}

// A build that does not know a version cannot decode the upgrade to it.
func TestUpgradeUnknown(t *testing.T) {
	data := machine.AppendCommand(nil, &machine.Upgrade{Version: machine.Version + 1})
	if _, err := machine.DecodeCommand(data); err == nil || !strings.Contains(err.Error(), "start a newer coordd here") {
		t.Errorf("decoded: %v", err)
	}
	b := machine.AppendCommand(nil, &machine.HashReport{Hashes: make([]machine.NodeHash, machine.MaxHashes+1)})
	if _, err := machine.DecodeCommand(b); err == nil {
		t.Error("a verdict with too many hashes was decoded")
	}
}

func TestMajority(t *testing.T) {
	of := func(hashes ...uint64) *machine.HashReport {
		v := &machine.HashReport{}
		for _, h := range hashes {
			v.Hashes = append(v.Hashes, machine.NodeHash{Hash: h})
		}
		return v
	}
	for _, test := range []struct {
		of   *machine.HashReport
		want uint64
		ok   bool
	}{
		{of(), 0, false},
		{of(1), 1, true},
		{of(1, 2), 0, false},
		{of(1, 2, 2), 2, true},
		{of(1, 2, 2, 1), 0, false},
		{of(1, 2, 3, 1, 1), 1, true},
	} {
		if got, ok := test.of.Majority(); got != test.want || ok != test.ok {
			t.Errorf("majority of %+v: %d, %v", test.of.Hashes, got, ok)
		}
	}
}

// A cluster does not accept a backup of a version that it may not use yet, because a node with an
// older build could not read it.
func TestRestoreNewer(t *testing.T) {
	newer := machine.New()
	newer.Apply(1, 0, []machine.Command{&machine.Bootstrap{Cluster: "old"}, &machine.Upgrade{Version: machine.Version}})
	for version, want := range map[uint64]machine.RestoreCode{1: machine.RestoreDamaged, machine.Version: machine.RestoreDone} {
		m := machine.New()
		m.Apply(1, 0, []machine.Command{&machine.Bootstrap{Cluster: "new"}, &machine.Upgrade{Version: version}})
		commands := restoreCommands(writeSnapshot(t, newer), 1000)
		results, _ := m.Apply(2, 0, commands)
		if got := results[len(results)-1].(machine.RestoreResult); got.Code != want {
			t.Errorf("version %d: %+v", version, got)
		}
	}
}
