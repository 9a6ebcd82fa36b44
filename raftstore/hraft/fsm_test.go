package hraft

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// A commandRecorder is a Machine that records its commands, and refuses the command "bad".
type commandRecorder struct {
	commands    []string
	restored    int
	failRestore bool // the next Restore fails
}

var errBad = errors.New("bad command")

func (p *commandRecorder) Apply(_ uint64, e raftstore.Entry) ([]any, error) {
	for _, c := range e.Commands {
		if string(c) == "bad" {
			return nil, errBad
		}
		p.commands = append(p.commands, string(c))
	}
	return make([]any, len(e.Commands)), nil
}

func (p *commandRecorder) Snapshot() raftstore.Snapshot { return persisted("state") }

func (p *commandRecorder) Restore(r io.Reader) error {
	if p.failRestore {
		p.failRestore = false
		return errBad
	}
	p.restored++
	_, err := io.Copy(io.Discard, r)
	return err
}

type persisted string

func (s persisted) Persist(w io.Writer) error {
	_, err := io.WriteString(w, string(s))
	return err
}

func logOf(index, term uint64, e raftstore.Entry) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: raftstore.AppendEntry(nil, e)}
}

func commandsOf(term uint64, commands ...string) raftstore.Entry {
	e := raftstore.Entry{Term: term}
	for _, c := range commands {
		e.Commands = append(e.Commands, []byte(c))
	}
	return e
}

func recordingFSM() (*commandRecorder, *fsm) {
	machine := new(commandRecorder)
	return machine, newFSM(machine, newFailure())
}

// After an entry that the node cannot apply, it applies no later entry, also not of the same batch, and
// neither takes nor restores a snapshot.
func TestFSMStops(t *testing.T) {
	damaged := logOf(5, 2, commandsOf(2, "damaged"))
	damaged.Data[7] ^= 1
	version := logOf(5, 2, commandsOf(2, "newer"))
	version.Data[0]++
	for name, test := range map[string]struct {
		entry *raft.Log
		want  error
	}{
		"damaged": {damaged, raftstore.ErrEntryDamaged},
		"version": {version, raftstore.ErrEntryVersion},
		"refused": {logOf(5, 2, commandsOf(2, "bad")), errBad},
	} {
		t.Run(name, func(t *testing.T) {
			machine, f := recordingFSM()
			outcomes := f.ApplyBatch([]*raft.Log{
				logOf(4, 2, commandsOf(2, "before")),
				test.entry,
				logOf(6, 2, commandsOf(2, "after")),
			})
			f.Apply(logOf(7, 2, commandsOf(2, "later")))
			if diff := cmp.Diff([]string{"before"}, machine.commands); diff != "" {
				t.Errorf("applied (-want +got):\n%s", diff)
			}
			for i, wantErr := range []error{nil, test.want, test.want} {
				if out, _ := outcomes[i].(applyResult); !errors.Is(out.err, wantErr) {
					t.Errorf("outcome %d: %v", i, out.err)
				}
			}
			if err := f.failure.get(); !errors.Is(err, test.want) {
				t.Errorf("the node failed with %v", err)
			}
			if _, err := f.Snapshot(); !errors.Is(err, test.want) {
				t.Errorf("snapshot: %v", err)
			}
			if err := f.Restore(io.NopCloser(new(bytes.Buffer))); !errors.Is(err, test.want) || machine.restored > 0 {
				t.Errorf("restore: %v", err)
			}
			if at := f.position(); at.index > 4 {
				t.Errorf("the position is %+v", at)
			}
		})
	}
}

// An entry that was stored in another term than it was proposed in is skipped.
func TestFSMOtherTerm(t *testing.T) {
	machine, f := recordingFSM()
	outcomes := f.ApplyBatch([]*raft.Log{
		logOf(4, 3, commandsOf(2, "stray")),
		{Index: 5, Term: 3, Type: raft.LogConfiguration},
		logOf(6, 3, commandsOf(3, "right")),
		{Index: 7, Term: 3, Type: raft.LogConfiguration},
	})
	if out, _ := outcomes[0].(applyResult); !errors.Is(out.err, errOtherTerm) {
		t.Errorf("outcome: %v", out.err)
	}
	if diff := cmp.Diff([]string{"right"}, machine.commands); diff != "" {
		t.Errorf("applied (-want +got):\n%s", diff)
	}
	if at := f.position(); at != (position{7, 3}) {
		t.Errorf("the position is %+v", at)
	}
}

// After Restore the position is that of the snapshot. A damaged snapshot changes nothing.
func TestFSMRestore(t *testing.T) {
	machine, f := recordingFSM()
	frozen, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	store := positionedStore{raft.NewInmemSnapshotStore(), func(error) {}}
	sink, err := store.Create(1, 40, 4, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := frozen.Persist(sink); err != nil {
		t.Fatal(err)
	}
	frozen.Release()
	_, source, err := store.Open(sink.ID())
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Restore(source); err != nil || machine.restored != 1 {
		t.Errorf("restore: %v, %d times", err, machine.restored)
	}
	if at := f.position(); at != (position{40, 4}) {
		t.Errorf("the position is %+v", at)
	}
	if err := f.Restore(io.NopCloser(bytes.NewReader([]byte(frameMagic)))); !errors.Is(err, errSnapshotDamaged) {
		t.Errorf("restoring an empty snapshot returned %v", err)
	}
	if at := f.position(); at != (position{40, 4}) || f.failure.get() != nil {
		t.Errorf("the position is %+v, failure %v", at, f.failure.get())
	}
}

// An olderMachine cannot read the snapshots of the cluster.
type olderMachine struct{ *commandRecorder }

func (olderMachine) Restore(io.Reader) error {
	return fmt.Errorf("restore: %w", raftstore.ErrNewerFormat)
}

// A snapshot in a later format stops the node, which would otherwise continue without its data. It must
// not count as damage, because the node would then delete its data.
func TestNewerSnapshotEndsTheNode(t *testing.T) {
	machine, f := recordingFSM()
	f.machine = olderMachine{machine}
	err := f.Restore(io.NopCloser(bytes.NewReader([]byte(frameMagic))))
	if !errors.Is(err, raftstore.ErrNewerFormat) || errors.Is(err, ErrDamaged) {
		t.Errorf("restore: %v", err)
	}
	if err := f.failure.get(); !errors.Is(err, raftstore.ErrNewerFormat) {
		t.Errorf("the node failed with %v, want ErrNewerFormat", err)
	}
}
