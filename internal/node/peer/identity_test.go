package peer

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

func openIdentity(t *testing.T, dir string) *Identity {
	t.Helper()
	id, err := OpenIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func closeIdentity(t *testing.T, id *Identity) {
	t.Helper()
	if err := id.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestIdentityIsKept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	id := openIdentity(t, dir)
	node := id.NodeID()
	if len(node) != 16 || id.ClusterID() != "" || id.Phase() != PhaseFresh {
		t.Fatalf("a fresh node has id %q, cluster %q, phase %s", node, id.ClusterID(), id.Phase())
	}
	if err := id.Adopt("c1"); err != nil {
		t.Fatal(err)
	}
	<-id.Joined()
	closeIdentity(t, id)

	id = openIdentity(t, dir)
	defer closeIdentity(t, id)
	if id.NodeID() != node || id.ClusterID() != "c1" || id.Phase() != PhaseAdopted {
		t.Errorf("the reopened node has id %q, cluster %q, phase %s", id.NodeID(), id.ClusterID(), id.Phase())
	}
	<-id.Joined()

	for path, want := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, recordFile): 0o600} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("mode of %s is %o, want %o", path, got, want)
		}
	}
}

func TestIdentityOfWipedDirectoryIsNew(t *testing.T) {
	dir := t.TempDir()
	id := openIdentity(t, dir)
	before := id.NodeID()
	closeIdentity(t, id)
	if err := os.Remove(filepath.Join(dir, recordFile)); err != nil {
		t.Fatal(err)
	}
	id = openIdentity(t, dir)
	defer closeIdentity(t, id)
	if id.NodeID() == before {
		t.Error("a wiped directory kept its node id")
	}
}

func TestIdentityLock(t *testing.T) {
	dir := t.TempDir()
	id := openIdentity(t, dir)
	_, err := OpenIdentity(dir)
	if err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "in use") {
		t.Errorf("second open: %v", err)
	}
	closeIdentity(t, id)
	closeIdentity(t, openIdentity(t, dir))
}

// Without its lock file, a directory still has its data, but a running node could go unnoticed.
func TestStoppedNodeWithoutLockFile(t *testing.T) {
	dir := t.TempDir()
	if _, err := OpenStopped(dir); err == nil || !strings.Contains(err.Error(), "contains no node data") {
		t.Errorf("empty directory: %v", err)
	}
	id, lock := openIdentity(t, dir), filepath.Join(dir, lockFile)
	testenv.Must(t, id.Adopt("c1"), id.Close(), os.Remove(lock))
	if _, err := OpenStopped(dir); err == nil || !strings.Contains(err.Error(), lock) || !strings.Contains(err.Error(), "create an empty file") {
		t.Errorf("missing lock file: %v", err)
	}
	testenv.Must(t, os.WriteFile(lock, nil, 0o600))
	stopped, err := OpenStopped(dir)
	testenv.Must(t, err)
	testenv.Must(t, stopped.Close())
}

func TestIdentityRefusesWhatItDoesNotUnderstand(t *testing.T) {
	tests := map[string]struct {
		file, content, want string
	}{
		"not json":    {recordFile, "{", "damaged"},
		"empty":       {recordFile, "", "damaged"},
		"no version":  {recordFile, `{"node_id":"n","phase":"fresh"}`, "invalid version 0"},
		"no id":       {recordFile, `{"version":1,"phase":"fresh"}`, "no node id"},
		"phase":       {recordFile, `{"version":1,"node_id":"n","phase":"x"}`, `unknown phase "x"`},
		"no cluster":  {recordFile, `{"version":1,"node_id":"n","phase":"member"}`, "cluster id"},
		"no servers":  {recordFile, `{"version":1,"node_id":"n","phase":"decided","cluster_id":"c"}`, "0 initial members"},
		"other data":  {"photo.jpg", "", "not empty"},
		"lost record": {"raft", "", "not empty"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, tt.file), []byte(tt.content), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := OpenIdentity(dir)
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), dir) {
				t.Errorf("got %v, want %q and the directory", err, tt.want)
			}
		})
	}
}

// All pairs of steps: a step succeeds only in the right phase, and a refused step changes nothing
// on disk.
func TestIdentityPhases(t *testing.T) {
	servers := []raftstore.Member{{ID: "n", Address: "a:1", Voter: true}}
	steps := map[string]func(*Identity) error{
		"adopt c1": func(id *Identity) error { return id.Adopt("c1") },
		"adopt c2": func(id *Identity) error { return id.Adopt("c2") },
		"mint":     (*Identity).createClusterID,
		"decide":   func(id *Identity) error { return id.decide(servers) },
		"confirm":  (*Identity).ConfirmMember,
	}
	allowed := map[string][]string{
		"":         {"adopt c1", "adopt c2", "mint", "decide"},
		"adopt c1": {"adopt c1", "confirm"},
		"adopt c2": {"adopt c2", "confirm"},
		"mint":     {"decide"},
		"decide":   {"confirm"},
	}
	for first, ok := range allowed {
		for second, step := range steps {
			t.Run(first+" then "+second, func(t *testing.T) {
				dir := t.TempDir()
				id := openIdentity(t, dir)
				defer closeIdentity(t, id)
				if first != "" {
					if err := steps[first](id); err != nil {
						t.Fatal(err)
					}
				}
				before, _ := readRecord(dir)
				err := step(id)
				after, rerr := readRecord(dir)
				if rerr != nil {
					t.Fatal(rerr)
				}
				if want := slices.Contains(ok, second); want != (err == nil) {
					t.Errorf("the step may succeed: %v, got error %v", want, err)
				}
				if err != nil && !cmp.Equal(before, after) {
					t.Errorf("the step was refused but changed the record:\n%s", cmp.Diff(before, after))
				}
				if !cmp.Equal(id.record, after) {
					t.Errorf("memory differs from disk:\n%s", cmp.Diff(id.record, after))
				}
			})
		}
	}
}

func TestIdentityAdoptsOnce(t *testing.T) {
	id := openIdentity(t, t.TempDir())
	defer closeIdentity(t, id)
	if err := id.Adopt("c1"); err != nil {
		t.Fatal(err)
	}
	if err := id.Adopt("c2"); !errors.Is(err, ErrWrongCluster) {
		t.Errorf("second cluster: %v", err)
	}
}

// A crash before the rename leaves an unfinished file, which is ignored.
func TestIdentityCrashInWrite(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, recordFile+".new"), []byte("{\"ver"), 0o600); err != nil {
		t.Fatal(err)
	}
	id := openIdentity(t, dir)
	defer closeIdentity(t, id)
	if id.Phase() != PhaseFresh {
		t.Errorf("phase is %s", id.Phase())
	}
}

// fileContents returns the files below a directory with their content and modification time.
func fileContents(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		var data []byte
		if !e.IsDir() {
			data, err = os.ReadFile(path)
		}
		files[path] = info.ModTime().String() + " " + string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// A record of a newer coordd is not reported as damaged, and its directory stays unchanged. That
// holds even if fields have other types, or if the record says that data are to be set aside.
func TestIdentityOfLaterVersionIsUntouched(t *testing.T) {
	for name, text := range map[string]string{
		"same fields":  `{"version":2,"node_id":"n","phase":"fresh"}`,
		"other fields": `{"version":3,"node_id":["n"],"phase":7}`,
		"to set aside": `{"version":2,"node_id":"n","phase":"fresh","aside":"raft.damaged-m"}`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := errors.Join(os.WriteFile(filepath.Join(dir, recordFile), []byte(text), 0o600),
				os.Mkdir(filepath.Join(dir, raftDir), 0o700)); err != nil {
				t.Fatal(err)
			}
			before := fileContents(t, dir)
			_, err := OpenIdentity(dir)
			if !errors.Is(err, raftstore.ErrNewerFormat) || !strings.Contains(err.Error(), "start a newer coordd here") ||
				strings.Contains(err.Error(), "damaged") {
				t.Errorf("got %v", err)
			}
			if diff := cmp.Diff(before, fileContents(t, dir)); diff != "" {
				t.Errorf("the directory has changed:\n%s", diff)
			}
		})
	}
}
