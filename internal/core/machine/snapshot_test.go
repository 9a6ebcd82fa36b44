package machine_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/testenv"
	"github.com/cespare/xxhash/v2"
)

func writeSnapshot(t testing.TB, m *machine.Machine) []byte {
	t.Helper()
	var b bytes.Buffer
	n, err := m.Snapshot().WriteTo(&b)
	if err != nil {
		t.Fatal(err)
	}
	if n != int64(b.Len()) {
		t.Fatalf("WriteTo returned %d, but wrote %d bytes", n, b.Len())
	}
	return b.Bytes()
}

// A snapshot of the first format, without revisions and requests, can be read.
func TestGoldenFirstSnapshot(t *testing.T) {
	golden, err := os.ReadFile("testdata/golden/snapshot-1")
	if err != nil {
		t.Fatal(err)
	}
	old, err := machine.Restore(bytes.NewReader(golden))
	if err != nil {
		t.Fatal(err)
	}
	if err := old.Check(); err != nil {
		t.Fatal(err)
	}
	if now := machineWithLocks(); old.Counts() != now.Counts() || old.Revision() != 0 {
		t.Errorf("the snapshot has %+v and revision %d, should have %+v", old.Counts(), old.Revision(), now.Counts())
	}
	restoreCopy(t, old)
}

// checkGoldenState restores a golden snapshot and compares its state with that of m.
func checkGoldenState(t *testing.T, name string, m *machine.Machine) (old *machine.Machine, text []byte) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata/golden", name))
	if err != nil {
		t.Fatal(err)
	}
	if old, err = machine.Restore(bytes.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.Check(), old.Check()); err != nil {
		t.Fatal(err)
	}
	if old.Hash() != m.Hash() || old.Revision() != m.Revision() {
		t.Errorf("the golden snapshot has hash %#x and revision %d, should have %#x and %d",
			old.Hash(), old.Revision(), m.Hash(), m.Revision())
	}
	if !bytes.Equal(writeSnapshot(t, old), writeSnapshot(t, m)) {
		t.Error("a snapshot of the restored machine differs from one of a new machine")
	}
	return old, text
}

// checkGoldenFile also checks that the golden snapshot is written in the same way today. With
// -update it writes the file.
func checkGoldenFile(t *testing.T, name string, m *machine.Machine) (old *machine.Machine, text []byte) {
	t.Helper()
	if *update {
		if err := os.WriteFile(filepath.Join("testdata/golden", name), writeSnapshot(t, m), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	old, text = checkGoldenState(t, name, m)
	if !bytes.Equal(writeSnapshot(t, old), text) {
		t.Error("a snapshot of the restored machine differs from the golden file")
	}
	return old, text
}

// A snapshot of the second format can be read, and has the same hash.
func TestGoldenSnapshot(t *testing.T) { checkGoldenState(t, "snapshot-2", machineWithLocks()) }

// The same holds for a snapshot with requests.
func TestGoldenRequests(t *testing.T) {
	checkGoldenState(t, "snapshot-2-requests", machineWithRequests(session.MaxEndedRequests+2))
}

// One goroutine can write a snapshot while another applies entries. The snapshot contains the state
// at the time it was taken.
func TestSnapshotWhileApplying(t *testing.T) {
	r := newHarness(t)
	s := r.open(4, minute)
	for n := range 2000 {
		r.frame(s+core.SessionID(n%4), lockOp(fmt.Sprint("x", n/2)), permitsOp("s", 1, 10_000))
	}
	for range 5 {
		snapshot, hash := r.machine.Snapshot(), r.machine.Hash()
		done := make(chan []byte)
		go func() {
			var b bytes.Buffer
			if _, err := snapshot.WriteTo(&b); err != nil {
				t.Error(err)
			}
			done <- b.Bytes()
		}()
		for n := range 300 {
			id := s + core.SessionID(n%4)
			r.frame(id, endOp(core.Seq(1+n)), lockOp(fmt.Sprint("y", n)), permitsOp("s", 1, 0))
		}
		r.check()
		again, err := machine.Restore(bytes.NewReader(<-done))
		if err != nil {
			t.Fatal(err)
		}
		if again.Hash() != hash || snapshot.Hash() != hash {
			t.Fatalf("hash %#x when taken, %#x written, %#x now", hash, again.Hash(), snapshot.Hash())
		}
	}
}

// withChecksum appends the checksum to the body of a snapshot.
func withChecksum(body []byte) []byte {
	return binary.LittleEndian.AppendUint64(bytes.Clone(body), xxhash.Sum64(body))
}

// Every damaged byte is found: by the checksum or, if the checksum is made to fit, by the encoding
// or the state hash.
func TestDamagedSnapshot(t *testing.T) {
	checkDamageIsFound(t, writeSnapshot(t, machineWithRequests(2)))
}

// damageStep returns the distance between the bytes that tests damage. Under -short it is a prime, so that the
// damage does not always hit the same field of a record.
func damageStep() int { return testenv.Size(31, 1) }

func checkDamageIsFound(t *testing.T, good []byte) {
	body := good[:len(good)-8]
	if !bytes.Equal(withChecksum(body), good) {
		t.Fatal("the last eight bytes are not the checksum")
	}
	refused := func(what string, at int, b []byte) {
		t.Helper()
		if _, err := machine.Restore(bytes.NewReader(b)); !errors.Is(err, machine.ErrSnapshot) {
			t.Errorf("%s at %d: error is %v", what, at, err)
		}
	}
	for i := 0; i < len(good); i += damageStep() {
		refused("cut", i, good[:i])
		for bit := range 8 {
			bad := bytes.Clone(good)
			bad[i] ^= 1 << bit
			refused("a flipped bit", i, bad)
			if i < len(body) {
				refused("a flipped bit, with checksum", i, withChecksum(bad[:len(body)]))
			}
		}
		if i < len(body) {
			refused("cut, with checksum", i, withChecksum(body[:i]))
			refused("a missing byte, with checksum", i, withChecksum(append(bytes.Clone(body[:i]), body[i+1:]...)))
			refused("a repeated byte, with checksum", i, withChecksum(append(bytes.Clone(body[:i+1]), body[i:]...)))
		}
	}
}

// An impossible length is refused before memory is allocated.
func TestHugeChunk(t *testing.T) {
	head := []byte("coordd snapshot 2\n")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := machine.Restore(bytes.NewReader(withChecksum(binary.AppendUvarint(head, 1<<62))))
	runtime.ReadMemStats(&after)
	if !errors.Is(err, machine.ErrSnapshot) {
		t.Errorf("error is %v", err)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<20 {
		t.Errorf("%d bytes allocated", n)
	}
}

// WriteTo reports an error of the writer, at whatever byte it happens.
func TestSnapshotWriteError(t *testing.T) {
	s := machineWithRequests(2).Snapshot()
	size := len(writeSnapshot(t, machineWithRequests(2)))
	for room := range size {
		if n, err := s.WriteTo(&limitedWriter{room}); !errors.Is(err, errFull) || n > int64(room) {
			t.Fatalf("with room for %d of %d bytes: %d written, error %v", room, size, n, err)
		}
	}
}

var errFull = errors.New("full")

type limitedWriter struct{ left int }

func (f *limitedWriter) Write(b []byte) (int, error) {
	n := min(len(b), f.left)
	f.left -= n
	if n < len(b) {
		return n, errFull
	}
	return n, nil
}

// A damaged snapshot with a correct checksum is refused or restored, without a panic.
func FuzzRestore(f *testing.F) {
	good := writeSnapshot(f, machineWithRequests(2))
	old, err := os.ReadFile("testdata/golden/snapshot-1")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(old[:len(old)-8])
	empty := writeSnapshot(f, machine.New())
	f.Add(good[:len(good)-8])
	tangled := writeSnapshot(f, machineWithLineages())
	f.Add(tangled[:len(tangled)-8])
	latches := writeSnapshot(f, machineWithLatches())
	f.Add(latches[:len(latches)-8])
	channels := writeSnapshot(f, machineWithChannels())
	f.Add(channels[:len(channels)-8])
	f.Add(empty[:len(empty)-8])
	halfway := writeSnapshot(f, machineInRestore())
	f.Add(halfway[:len(halfway)-8])
	format7 := writeSnapshot(f, machineOfVersion6(f))
	f.Add(format7[:len(format7)-8])
	keys := writeSnapshot(f, machineWithKeys(f))
	f.Add(keys[:len(keys)-8])
	f.Fuzz(func(t *testing.T, body []byte) {
		m, err := machine.Restore(bytes.NewReader(withChecksum(body)))
		if err != nil {
			if !errors.Is(err, machine.ErrSnapshot) {
				t.Fatalf("error %v is not ErrSnapshot", err)
			}
			return
		}
		again := writeSnapshot(t, m)
		if bytes.HasPrefix(body, []byte("coordd snapshot 1\n")) {
			if m, err = machine.Restore(bytes.NewReader(again)); err != nil {
				t.Fatalf("%x can be restored, but a snapshot of the result cannot: %v", body, err)
			}
			body, again = again[:len(again)-8], writeSnapshot(t, m)
		}
		if !bytes.Equal(again, withChecksum(body)) {
			t.Fatalf("%x can be restored, but is written as %x", body, again)
		}
	})
}

// restoredCluster returns a machine of a new cluster into which a snapshot was restored.
func restoredCluster(cluster string, version uint64, snapshot []byte) *machine.Machine {
	m := machine.New()
	m.Apply(1, ms, []machine.Command{&machine.Bootstrap{Cluster: cluster}, &machine.Upgrade{Version: version}})
	if snapshot != nil {
		m.Apply(2, ms, restoreCommands(snapshot, machine.MaxPieceBytes))
	}
	return m
}

// A cluster knows the clusters whose backups were restored into it, directly or through each other.
func TestSources(t *testing.T) {
	a := restoredCluster("a", machine.Version, nil)
	b := restoredCluster("b", machine.Version, writeSnapshot(t, a))
	c := restoredCluster("c", machine.Version, writeSnapshot(t, b))
	if got := a.Sources(); got != nil {
		t.Errorf("cluster a was never restored, but has the sources %q", got)
	}
	if got := b.Sources(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("the sources of b are %q", got)
	}
	if got := restoreCopy(t, c).Sources(); !slices.Equal(got, []string{"b", "a"}) {
		t.Errorf("the sources of c are %q", got)
	}
	again := restoreCopy(t, c) // restore the backup of a into the same cluster once more
	again.Apply(3, ms, restoreCommands(writeSnapshot(t, a), machine.MaxPieceBytes))
	if got := again.Sources(); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the sources of c are %q after a second restore", got)
	}
	if got := restoredCluster("d", 3, writeSnapshot(t, restoredCluster("a", 3, nil))).Sources(); got != nil {
		t.Errorf("in version 3 the sources are %q", got)
	}
}

// Only the latest MaxSources sources are remembered.
func TestSourcesAreBounded(t *testing.T) {
	m := restoredCluster("c0", machine.Version, nil)
	for i := range machine.MaxSources + 5 {
		m = restoredCluster(fmt.Sprint("c", i+1), machine.Version, writeSnapshot(t, m))
	}
	got := m.Sources()
	if len(got) != machine.MaxSources || got[0] != fmt.Sprint("c", machine.MaxSources+4) {
		t.Errorf("%d sources: %q", len(got), got)
	}
	restoreCopy(t, m)
}

// machineOfFormat6 returns a machine with what only format 6 of snapshots has: sources, and a
// semaphore that accepts any limit.
func machineOfFormat6(t testing.TB) *machine.Machine {
	a := restoredCluster("a", 4, nil)
	m := restoredCluster("c", 4, writeSnapshot(t, restoredCluster("b", 4, writeSnapshot(t, a))))
	m.Apply(3, ms, []machine.Command{&machine.Attach{Instance: 1, Epoch: 1, TTL: 10_000 * ms}})
	results, _ := m.Apply(4, ms, []machine.Command{&machine.Sessions{}})
	m.Apply(5, ms, []machine.Command{&machine.Frame{Session: results[0].(machine.SessionList).Sessions[0].ID, Epoch: 1, Ops: []machine.Op{
		{Seq: 1, Type: machine.OpResize, On: core.Object{Kind: core.Semaphore, Name: "s"}, N: 3},
	}}})
	return m
}

// A snapshot of format 6 can be read, and damage to it is found.
func TestGoldenSixthSnapshot(t *testing.T) {
	old, text := checkGoldenFile(t, "snapshot-6", machineOfFormat6(t))
	if !slices.Equal(old.Sources(), []string{"b", "a"}) || !bytes.HasPrefix(text, []byte("coordd snapshot 6\n")) {
		t.Errorf("the sources are %q, and the snapshot begins with %q", old.Sources(), text[:18])
	}
	checkDamageIsFound(t, text)
}

// A snapshot of a later format or version is reported as newer and not as damaged.
func TestNewerSnapshot(t *testing.T) {
	text := writeSnapshot(t, restoredCluster("a", machine.Version, nil))
	for _, first := range []string{"coordd snapshot 11", "coordd snapshot 12"} {
		later := slices.Concat([]byte(first), text[18:])
		if _, err := machine.Restore(bytes.NewReader(later)); !errors.Is(err, machine.ErrNewer) {
			t.Errorf("%q: %v", first, err)
		}
		if err := machine.CheckFormat(later); !errors.Is(err, machine.ErrNewer) {
			t.Errorf("%q: %v", first, err)
		}
	}
	for _, first := range []string{"coordd snapshot 9\n", "coordd snapshot 10\n", "coordd snapshot x\n", "another file", ""} {
		if err := machine.CheckFormat([]byte(first)); err != nil {
			t.Errorf("%q: %v", first, err)
		}
	}
}
