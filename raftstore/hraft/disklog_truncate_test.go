//go:build !windows

package hraft

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// A hookedFS calls a function once, before the next read of a segment.
type hookedFS struct {
	types.VFS
	beforeRead func()
}

func (h *hookedFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := h.VFS.Create(dir, name, size)
	return hookedFile{f, h}, err
}

type hookedFile struct {
	types.WritableFile
	fs *hookedFS
}

func (f hookedFile) ReadAt(b []byte, offset int64) (int, error) {
	if hook := f.fs.beforeRead; hook != nil {
		f.fs.beforeRead = nil
		hook()
	}
	return f.WritableFile.ReadAt(b, offset)
}

// raft-wal keeps a segment open only for readers that began after its previous change.
func TestReadDuringTruncationIsNoDamage(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, fs := t.TempDir(), &hookedFS{VFS: walfs.New()}
	w, err := wal.Open(dir, wal.WithSegmentSize(4096), wal.WithSegmentFiler(segment.NewFiler(dir, fs)))
	must(err)
	defer w.Close()
	for i, size := range []int{4096, 4096, 1} { // one segment each
		must(w.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: make([]byte, size)}))
	}
	fs.beforeRead = func() { must(errors.Join(w.DeleteRange(1, 1), w.DeleteRange(2, 2))) }
	if err := (&diskLog{WAL: w}).GetLog(2, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("the read returned %v, want ErrLogNotFound", err)
	}
}
