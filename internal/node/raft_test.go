package node

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A node asks its known members before its raft starts. In this test the other member runs no raft
// and only answers questions, so nothing later could tell the node.
func TestOldCopyIsDetectedBeforeRaftStarts(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	if err := ports.Close(); err != nil {
		t.Fatal(err)
	}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	other, err := peer.OpenIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	self, err := peer.OpenIdentity(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	members := []raftstore.Member{
		{ID: self.NodeID(), Address: cfg.ListenPeer, Voter: true},
		{ID: other.NodeID(), Address: lis.Addr().String(), Voter: true},
	}
	err = errors.Join(self.Adopt("c1"), self.SetMembers(members), self.Close(),
		other.Adopt("c1"), other.UpdateLastSeen(map[string]uint64{self.NodeID(): 7}, members))
	if err != nil {
		t.Fatal(err)
	}
	mux := peer.NewMux(peer.MuxConfig{Listener: lis, Identity: other, Address: lis.Addr().String(),
		SelfInfo: func() peer.NodeInfo { return peer.NodeInfo{MachineVersion: machine.Version} }})
	defer func() {
		if err := errors.Join(mux.Close(), other.Close()); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	err = Serve(ctx, cfg, nil, io.Discard)
	if !errors.Is(err, peer.ErrOldCopy) || !strings.Contains(err.Error(), "ends at entry 0") || !strings.Contains(err.Error(), "applied entry 7") {
		t.Errorf("ended with %v", err)
	}
}

// addSnapshot adds a snapshot to raft's data, in the format of raftstore/hraft.
func addSnapshot(t *testing.T, raftDir, content string) {
	t.Helper()
	disk, err := hraft.OpenDisk(raftDir, nil)
	if err != nil {
		t.Fatal(err)
	}
	sink, err := disk.SnapshotStore.Create(raft.SnapshotVersionMax, 1<<20, 1<<20, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	checksum := crc32.Checksum([]byte(content), crc32.MakeTable(crc32.Castagnoli))
	b := binary.LittleEndian.AppendUint32([]byte("coordsn1"), uint32(len(content)))
	b = append(binary.LittleEndian.AppendUint32(b, checksum), content...)
	b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, 0), checksum)
	_, err = sink.Write(b)
	if err := errors.Join(err, sink.Close(), disk.Close()); err != nil {
		t.Fatal(err)
	}
}

// checksums returns the checksum of each file below a directory.
func checksums(t *testing.T, dir string) map[string]uint32 {
	t.Helper()
	files := map[string]uint32{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		files[path] = crc32.ChecksumIEEE(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// If the state has a format that only a newer coordd knows, the node ends with ErrNewerFormat and
// changes nothing.
func TestNewerSnapshotIsUntouched(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	p.stop(t)
	addSnapshot(t, filepath.Join(cfg.DataDir, "raft"), "coordd snapshot 99\nand what only a later version knows, at some length")
	before := checksums(t, cfg.DataDir)
	for _, join := range [][]string{nil, {cfg.ListenPeer, "127.0.0.1:1"}} {
		cfg.Join, cfg.BootstrapExpect = join, len(join)
		if err := Serve(t.Context(), cfg, nil, io.Discard); !errors.Is(err, raftstore.ErrNewerFormat) {
			t.Errorf("with --join %v the node ended with %v", join, err)
		}
		if diff := cmp.Diff(before, checksums(t, cfg.DataDir)); diff != "" {
			t.Errorf("with --join %v the data directory is changed (-before +after):\n%s", join, diff)
		}
	}
}
