package hraft

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

// A logDir is the data directory of a node, on which a test has no Engine.
type logDir struct {
	t    *testing.T
	path string
}

// open opens the directory and calls do with it.
func (l logDir) open(do func(d *Disk, log raft.LogStore)) {
	l.t.Helper()
	d, err := OpenDisk(l.path, nil)
	if err != nil {
		l.t.Fatal(err)
	}
	if err := d.StableStore.SetUint64([]byte(keyTerm), 9); err != nil {
		l.t.Fatal(err)
	}
	do(d, checksumLog{d.LogStore})
	if err := d.Close(); err != nil {
		l.t.Error(err)
	}
}

// store stores the entries from first to last, each with a write of its own.
func (l logDir) store(log raft.LogStore, first, last, term uint64) {
	l.t.Helper()
	for i := first; i <= last; i++ {
		if err := log.StoreLog(logOf(i, term, commandsOf(term, fmt.Sprintf("command %d", i)))); err != nil {
			l.t.Fatal(err)
		}
	}
}

// snapshot creates a snapshot at an entry.
func (l logDir) snapshot(d *Disk, index, term uint64) {
	l.t.Helper()
	sink, err := d.SnapshotStore.Create(1, index, term, raft.Configuration{}, 1, nil)
	if err != nil {
		l.t.Fatal(err)
	}
	if _, err := sink.Write(framed(l.t, []byte("state"))); err != nil {
		l.t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		l.t.Fatal(err)
	}
}

// wantOpen fails the test unless the directory can be opened and its log has exactly the entries from
// first to last.
func (l logDir) wantOpen(first, last uint64) {
	l.t.Helper()
	l.open(func(d *Disk, _ raft.LogStore) {
		f, err1 := d.LogStore.FirstIndex()
		e, err2 := d.LogStore.LastIndex()
		if err := errors.Join(err1, err2); err != nil || f != first || e != last {
			l.t.Errorf("the log has %d to %d, not %d to %d: %v", f, e, first, last, err)
		}
	})
}

// wantDamaged fails the test unless OpenDisk returns ErrDamaged with a text that contains words.
func (l logDir) wantDamaged(words string) {
	l.t.Helper()
	d, err := OpenDisk(l.path, nil)
	if err == nil {
		_ = d.Close()
	}
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), words) {
		l.t.Errorf("OpenDisk returned %v, want ErrDamaged with %q", err, words)
	}
}

// file returns the only file that matches a pattern.
func (l logDir) file(pattern string) string {
	l.t.Helper()
	names, err := filepath.Glob(filepath.Join(l.path, pattern))
	if err != nil || len(names) != 1 {
		l.t.Fatalf("the pattern %s matches %q, want one file: %v", pattern, names, err)
	}
	return names[0]
}

// change changes the content of a file.
func (l logDir) change(pattern string, change func(b []byte) []byte) {
	l.t.Helper()
	name := l.file(pattern)
	b, err := os.ReadFile(name)
	if err == nil {
		err = os.WriteFile(name, change(b), fileMode)
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l logDir) remove(pattern string) {
	l.t.Helper()
	if err := os.RemoveAll(l.file(pattern)); err != nil {
		l.t.Fatal(err)
	}
}

// flip returns a function that flips a bit, offset bytes after the start of a text.
func flip(text string, offset int) func(b []byte) []byte {
	return func(b []byte) []byte {
		b[bytes.Index(b, []byte(text))+offset] ^= 4
		return b
	}
}

const segments, metaFile = "wal/*.wal", "wal/wal-meta.db"

// Fault 11: if a log is damaged, raft-wal cuts it at the damage, or returns entries that differ from
// those that were written. OpenDisk refuses both.
func TestFault11DamagedFiles(t *testing.T) {
	for name, test := range map[string]struct {
		damage func(l logDir)
		said   string
		last   uint64 // last entry that raft-wal alone has; 0 if it has none or does not open
	}{
		"a bit of a middle entry": {
			func(l logDir) { l.change(segments, flip("command 5", 0)) }, "checksum mismatch in entry 5", 10,
		},
		"the length of a middle entry": { // its second byte is 16 bytes before the text: 3 of the frame, 4 of the codec and 9 of the entry
			func(l logDir) { l.change(segments, flip("command 5", -16)) }, "the log ends at entry", 4,
		},
		"a bit of the last entry": {
			func(l logDir) { l.change(segments, flip("command 10", 0)) }, "the log ends at entry 9 and", 9,
		},
		"a cut file": {
			func(l logDir) {
				l.change(segments, func(b []byte) []byte { return b[:bytes.Index(b, []byte("command 5"))] })
			},
			"the log ends at entry", 4,
		},
		"an empty file": {
			func(l logDir) { l.change(segments, func([]byte) []byte { return nil }) }, "the log ends at entry 0", 0,
		},
		"no file":        {func(l logDir) { l.remove(segments) }, "the log ends at entry 0", 0},
		"no list":        {func(l logDir) { l.remove(metaFile) }, "wal-meta.db is missing", 0},
		"a cut list":     {func(l logDir) { l.change(metaFile, func(b []byte) []byte { return b[:9<<10] }) }, "", 0},
		"an empty list":  {func(l logDir) { l.change(metaFile, func(b []byte) []byte { clear(b); return b }) }, "", 0},
		"list, not JSON": {func(l logDir) { l.change(metaFile, everyFlipped(`{"NextSegmentID"`, 0)) }, "", 0},
		"no vote":        {func(l logDir) { l.change(metaFile, everyFlipped(keyBallot, 0)) }, "term and vote are missing", 10},
		"another vote": { // the vote follows its name
			func(l logDir) { l.change(metaFile, everyFlipped(keyBallot, len(keyBallot)+6)) }, "mismatch in the stored term and vote", 10,
		},
		"no end mark":    {func(l logDir) { l.remove("written") }, "written is missing", 10},
		"no record":      {func(l logDir) { l.change("written", func(b []byte) []byte { clear(b); return b }) }, "contains no valid record", 10},
		"another record": {func(l logDir) { l.change("written", recorded(position{10, 9})) }, "was written with term 9", 10},
	} {
		t.Run(name, func(t *testing.T) {
			l := logDir{t, t.TempDir()}
			l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 1, 10, 3) })
			l.wantOpen(1, 10)
			test.damage(l)
			if test.last > 0 {
				l.wantRaftWALAlone(test.last)
			}
			l.wantDamaged(test.said)
			if test.said != "" { // a second time, because OpenDisk must not change a damaged log
				l.wantDamaged(test.said)
			} // otherwise bbolt panicked, and keeps the file locked until this process ends
		})
	}
}

// everyFlipped returns a function that flips a bit, offset bytes after the start of each occurrence of
// a text, because bbolt keeps older pages.
func everyFlipped(text string, offset int) func(b []byte) []byte {
	return func(b []byte) []byte {
		for i := range b {
			if bytes.HasPrefix(b[i:], []byte(text)) {
				b[i+offset] ^= 4
			}
		}
		return b
	}
}

// recorded returns a function that sets both records of the endMark.
func recorded(at position) func(b []byte) []byte {
	return func(b []byte) []byte {
		copy(b, encodeEndMark(98, at))
		copy(b[endMarkSlotSize:], encodeEndMark(99, at))
		return b
	}
}

// wantRaftWALAlone fails the test unless raft-wal alone opens the log and its last entry is last.
func (l logDir) wantRaftWALAlone(last uint64) {
	l.t.Helper()
	var db metadb.BoltMetaDB
	w, err := wal.Open(filepath.Join(l.path, "wal"), wal.WithMetaStore(&db))
	if err != nil {
		l.t.Errorf("raft-wal alone does not open the log: %v", err)
		return
	}
	if got, err := w.LastIndex(); err != nil || got != last {
		l.t.Errorf("raft-wal alone has entries up to %d, %v, want %d", got, err, last)
	}
	if err := w.Close(); err != nil {
		l.t.Error(err)
	}
}

// The power failed during a write, so the entry was not acknowledged. OpenDisk cuts it off, and the
// node continues.
func TestTornLastWrite(t *testing.T) {
	l := logDir{t, t.TempDir()}
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 1, 9, 3) })
	before, err := os.ReadFile(l.file("written"))
	if err != nil {
		t.Fatal(err)
	}
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 10, 10, 3) })
	l.change(segments, flip("command 10", 0))
	l.change("written", func([]byte) []byte { return before }) // the record is written only after the entry
	l.wantOpen(1, 9)
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 10, 12, 3) })
	l.wantOpen(1, 12)
	// If one record is torn, the other one counts.
	l.change("written", func(b []byte) []byte { b[endMarkSlotSize+8] ^= 1; return b })
	l.wantOpen(1, 12)
	l.change("written", func(b []byte) []byte { b[8] ^= 1; return b })
	l.wantDamaged("contains no valid record")
}

// A log that raft shortened is not damaged, at whatever moment the process ends.
func TestShorterLog(t *testing.T) {
	l := logDir{t, t.TempDir()}
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 1, 10, 3) })
	l.open(func(_ *Disk, log raft.LogStore) {
		if err := log.DeleteRange(7, 10); err != nil {
			t.Fatal(err)
		}
	})
	l.wantOpen(1, 6)
	for slot := range endMarkSlots { // neither of the two records has a later entry
		whole, err := os.ReadFile(l.file("written"))
		if err != nil {
			t.Fatal(err)
		}
		l.change("written", func(b []byte) []byte { b[slot*endMarkSlotSize] ^= 1; return b })
		l.wantOpen(1, 6)
		l.change("written", func([]byte) []byte { return whole })
	}
	l.open(func(d *Disk, _ raft.LogStore) { // now the process ends before it deletes the entries
		if err := d.LogStore.(*diskLog).lowerEndMark(5); err != nil {
			t.Fatal(err)
		}
	})
	l.wantOpen(1, 6)
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 7, 8, 4) })
	l.wantOpen(1, 8)
	l.open(func(d *Disk, log raft.LogStore) { // as when a leader's snapshot is installed
		l.snapshot(d, 20, 5)
		if err := log.DeleteRange(1, 8); err != nil {
			t.Fatal(err)
		}
	})
	l.wantOpen(0, 0)
	l.open(func(d *Disk, log raft.LogStore) {
		l.store(log, 21, 30, 5)
		l.snapshot(d, 28, 5)
		if err := log.DeleteRange(21, 25); err != nil { // the beginning of the log
			t.Fatal(err)
		}
	})
	l.wantOpen(26, 30)
	l.change(segments, flip("command 30", 0))
	l.wantDamaged("the log ends at entry 29 and the newest snapshot at entry 28, but entry 30 was written")
}

// A log without the snapshot that it follows is damaged. So is a directory whose snapshot and log are
// both missing.
func TestSnapshotGone(t *testing.T) {
	l := logDir{t, t.TempDir()}
	l.open(func(d *Disk, log raft.LogStore) {
		l.store(log, 1, 10, 3)
		l.snapshot(d, 5, 3)
		l.snapshot(d, 8, 3)
		if err := log.DeleteRange(1, 7); err != nil {
			t.Fatal(err)
		}
	})
	l.wantOpen(8, 10)
	l.remove("snapshots/3-8-*")
	l.wantDamaged("the log begins at entry 8, but the newest snapshot ends at entry 5")
	l = logDir{t, t.TempDir()}
	l.open(func(d *Disk, log raft.LogStore) {
		l.store(log, 1, 3, 3)
		l.snapshot(d, 8, 3)
		if err := log.DeleteRange(1, 3); err != nil {
			t.Fatal(err)
		}
	})
	l.remove("snapshots/3-8-*")
	l.wantDamaged("the newest snapshot at entry 0, but entry 8 was written")
}

// raft-wal creates the next segment in the background. If that fails, the write after the one that
// filled the last segment returns the reason.
func TestSegmentCannotBeMade(t *testing.T) {
	if testing.Short() {
		t.Skip("writes a whole segment")
	}
	l := logDir{t, t.TempDir()}
	l.open(func(_ *Disk, log raft.LogStore) {
		for base := range 20 { // the file names that the second segment may get
			name := fmt.Sprintf("%020d-%016x.wal", base, 1)
			if err := os.WriteFile(filepath.Join(l.path, "wal", name), nil, fileMode); err != nil {
				t.Fatal(err)
			}
		}
		var err error
		for i := uint64(1); err == nil && i < 20; i++ {
			err = log.StoreLog(logOf(i, 3, commandsOf(3, strings.Repeat("x", 5<<20))))
		}
		if !errors.Is(err, fs.ErrExist) || !strings.Contains(err.Error(), "create segment ") {
			t.Errorf("the write returned %v", err)
		}
	})
}

// An error of the operating system is not ErrDamaged, so that no user deletes data because a disk is
// full.
func TestDiskErrorIsNotDamage(t *testing.T) {
	l := logDir{t, t.TempDir()}
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 1, 10, 3) })
	l.remove(metaFile)
	if err := os.Mkdir(filepath.Join(l.path, metaFile), dirMode); err != nil { // causes EISDIR
		t.Fatal(err)
	}
	if d, err := OpenDisk(l.path, nil); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("open: %v, %v", d, err)
	}
}

// A snapshot that cannot be read is not a lost one.
func TestUnreadableSnapshotIsNotDamage(t *testing.T) {
	l := logDir{t, t.TempDir()}
	l.open(func(d *Disk, log raft.LogStore) {
		l.store(log, 1, 10, 3)
		l.snapshot(d, 8, 3)
		if err := log.DeleteRange(1, 6); err != nil {
			t.Fatal(err)
		}
	})
	meta := l.file("snapshots/*/meta.json")
	if err := errors.Join(os.Rename(meta, meta+".moved"), os.Mkdir(meta, dirMode)); err != nil { // causes EISDIR, even for root
		t.Fatal(err)
	}
	if d, err := OpenDisk(l.path, nil); err == nil || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), meta) {
		t.Errorf("open: %v, %v", d, err)
	}
	if err := os.Remove(meta); err != nil {
		t.Fatal(err)
	}
	l.wantDamaged("the log begins at entry 7")
	if err := os.Rename(meta+".moved", meta); err != nil {
		t.Fatal(err)
	}
	l.wantOpen(7, 10)
}
