package hraft

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The power failed during a write, and a shorter write replaces only the beginning of its remains. The
// rest must not be taken for a part of the log, even if it looks like frames.
func TestTornWrite(t *testing.T) {
	for kind := byte(1); kind <= 3; kind++ { // the kinds of frames: entry, index, commit
		t.Run(fmt.Sprint(kind), func(t *testing.T) {
			l := logDir{t, filepath.Join(t.TempDir(), "raft")}
			var before []byte
			l.open(func(_ *Disk, log raft.LogStore) {
				l.store(log, 1, 5, 2)
				var err error
				if before, err = os.ReadFile(l.file("written")); err != nil {
					t.Fatal(err)
				}
				frames := strings.Repeat(strings.Repeat(string([]byte{kind}), 4)+"\x00\x00\x00\x00", 100)
				if err := log.StoreLog(logOf(6, 2, commandsOf(2, "torn-here"+frames))); err != nil {
					t.Fatal(err)
				}
			})
			l.change(segments, flip("torn", 0))
			l.change("written", func([]byte) []byte { return before })
			l.wantOpen(1, 5)
			l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 6, 6, 3) })
			l.wantOpen(1, 6)
			l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 7, 9, 3) })
			l.wantOpen(1, 9)
		})
	}
}

// A process ended after it had filled a segment and before it created the next one. The next process
// creates it.
func TestFullSegment(t *testing.T) {
	l := logDir{t, filepath.Join(t.TempDir(), "raft")}
	l.open(func(*Disk, raft.LogStore) {})
	before, err := os.ReadFile(l.file(metaFile))
	if err != nil {
		t.Fatal(err)
	}
	const full = 64 // entries of one MiB; a segment of raft-wal has 64 MiB
	l.open(func(_ *Disk, log raft.LogStore) {
		filling := strings.Repeat("x", 1<<20)
		for i := uint64(1); i <= full; i++ {
			if err := log.StoreLog(logOf(i, 2, commandsOf(2, filling))); err != nil {
				t.Fatal(err)
			}
		}
	})
	l.change(metaFile, func([]byte) []byte { return before })
	l.wantOpen(1, full)
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, full+1, full+3, 3) })
	l.wantOpen(1, full+3)
}

// The last write of a segment may be only in the page cache. A node writes it again, although it is intact.
func TestLastWriteIsRepeated(t *testing.T) {
	l := logDir{t, filepath.Join(t.TempDir(), "raft")}
	l.open(func(_ *Disk, log raft.LogStore) { l.store(log, 1, 5, 2) })
	long := time.Unix(1, 0)
	if err := os.Chtimes(l.file(segments), long, long); err != nil {
		t.Fatal(err)
	}
	l.wantOpen(1, 5)
	if info, err := os.Stat(l.file(segments)); err != nil || info.ModTime().Equal(long) {
		t.Errorf("the segment was not written: %v", err)
	}
}
