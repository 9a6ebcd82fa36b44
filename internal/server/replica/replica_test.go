package replica_test

import (
	"bytes"
	"errors"
	"testing"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// An entry with a malformed command is an error, and none of its commands is applied.
func TestApplyMalformedCommand(t *testing.T) {
	valid := machine.AppendCommand(nil, &machine.Bootstrap{Cluster: "c1"})
	for _, malformed := range [][]byte{{0xee}, nil, {}, valid[:len(valid)-1]} {
		r := replica.New()
		if _, err := r.Apply(1, raftstore.Entry{Commands: [][]byte{valid, malformed}}); err == nil {
			t.Errorf("Apply accepted the command %x", malformed)
		}
		if got := r.State(); got.Index != 0 || got.Cluster != "" {
			t.Errorf("after the malformed command %x the state is %+v, want an empty one", malformed, got)
		}
	}
}

// Restore distinguishes a snapshot of a later version from a damaged one.
func TestRestoreNewerSnapshot(t *testing.T) {
	var b bytes.Buffer
	if err := replica.New().Snapshot().Persist(&b); err != nil {
		t.Fatal(err)
	}
	snapshot := b.Bytes()
	copy(snapshot, "coordd snapshot 99\n")
	if err := replica.New().Restore(bytes.NewReader(snapshot)); !errors.Is(err, raftstore.ErrNewerFormat) {
		t.Errorf("Restore of a newer snapshot returned %v, want ErrNewerFormat", err)
	}
	copy(snapshot, "something else")
	if err := replica.New().Restore(bytes.NewReader(snapshot)); err == nil || errors.Is(err, raftstore.ErrNewerFormat) {
		t.Errorf("Restore of a damaged snapshot returned %v, want another error", err)
	}
}
