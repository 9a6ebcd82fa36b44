package diskspace

import (
	"path/filepath"
	"syscall"
	"testing"
)

func TestFromStatfs(t *testing.T) {
	for name, tt := range map[string]struct {
		fs   syscall.Statfs_t
		want Space
	}{
		"ext4 that root has filled": {syscall.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: 1 << 18, Bfree: 4096, Ffree: 7}, Space{0, 1 << 30, 7}},
		"ext4 with room":            {syscall.Statfs_t{Bsize: 4096, Frsize: 4096, Blocks: 1 << 18, Bfree: 1 << 17, Bavail: 1 << 16}, Space{256 << 20, 1 << 30, 0}},
		"large transfers":           {syscall.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1 << 18, Bfree: 256, Bavail: 256}, Space{1 << 20, 1 << 30, 0}},
	} {
		if got := fromStatfs(&tt.fs); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}

func TestOf(t *testing.T) {
	dir := t.TempDir()
	if s := Of(dir); s.Free <= 0 || s.Size < s.Free {
		t.Errorf("the temporary directory has %+v", s)
	}
	if s := Of(filepath.Join(dir, "missing")); s != (Space{}) {
		t.Errorf("a missing directory has %+v", s)
	}
}
