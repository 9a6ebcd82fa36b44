package node

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/backup"
	"coordd.dev/internal/server"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// save returns the header of a backup from this node.
func (p *process) save(t *testing.T, req *coordv1.SaveSnapshotRequest) (backup.Header, error) {
	t.Helper()
	stream, err := coordv1.NewClusterServiceClient(p.dial(t)).SaveSnapshot(t.Context(), req)
	var file bytes.Buffer
	for err == nil {
		var piece *coordv1.SaveSnapshotResponse
		piece, err = stream.Recv()
		file.Write(piece.GetData())
	}
	if !errors.Is(err, io.EOF) {
		return backup.Header{}, err
	}
	header, _, err := backup.Inspect(&file)
	return header, err
}

// stopWithoutData stops a node whose data is gone.
func (p *process) stopWithoutData(t *testing.T) {
	t.Helper()
	p.cancel()
	if err := p.awaitExit(); !errors.Is(err, server.ErrDataGone) {
		t.Errorf("node %s exited with %v", p.cfg.Name, err)
	}
}

func removeMatches(pattern string) func(dir string) error {
	return func(dir string) error {
		paths, err := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			err = errors.Join(err, os.RemoveAll(path))
		}
		return err
	}
}

func TestSingleNodeOutlivesItsData(t *testing.T) {
	for name, destroy := range map[string]func(dir string) error{
		"directory": os.RemoveAll,
		"contents":  removeMatches("*"),
		"engine":    removeMatches("raft"),
		"log files": removeMatches("raft/wal/*.wal"),
		"identity":  removeMatches("node.json"),
		"replaced by a copy": func(dir string) error {
			return errors.Join(os.Rename(dir, dir+".old"), copyTree(dir+".old", dir))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := startInBubble(t, nil)
				p.wantSession(t)
				testenv.Must(t, destroy(p.cfg.DataDir))
				time.Sleep(2 * dataCheckInterval)
				if err := openSession(t, p.dial(t)); err == nil {
					t.Error("the node has confirmed a write")
				}
				p.wantUnready(t, server.ErrDataGone.Error())
				if header, err := p.save(t, &coordv1.SaveSnapshotRequest{}); err != nil || header.Sessions != 1 {
					t.Errorf("the backup is %+v, %v, want one session", header, err)
				}
				p.stopWithoutData(t)
			})
		})
	}
}

func TestSnapshotsMustNotBeDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startInBubble(t, nil)
		p.wantSession(t)
		testenv.Must(t, (*p.engine.Load()).Snapshot(t.Context()))
		time.Sleep(2 * dataCheckInterval)
		testenv.Must(t, removeMatches("raft/snapshots/*")(p.cfg.DataDir))
		p.wantUnready(t, server.ErrDataGone.Error())
		p.stopWithoutData(t)
	})
}

// Files that the node does not need may be deleted.
func TestUnneededFilesMayBeDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startInBubble(t, nil)
		testenv.Must(t, removeMatches("lock")(p.cfg.DataDir), removeMatches("raft/lock")(p.cfg.DataDir))
		testenv.Must(t, os.Remove(filepath.Join(p.identity.RaftDir(), "snapshots"))) // it is still empty
		time.Sleep(time.Minute)
		p.wantSession(t)
	})
}

// The others continue without a leader whose data is gone, and it no longer counts towards their quorum.
func TestMemberOutlivesItsData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := formInMemory(t, hrafttest.NewNetwork())
		for i, p := range nodes {
			if p.status(t).GetLeading() {
				nodes[0], nodes[i] = nodes[i], nodes[0]
			}
		}
		testenv.Must(t, os.RemoveAll(nodes[0].cfg.DataDir))
		nodes[0].wantUnready(t, server.ErrDataGone.Error())
		nodes[1].wantSession(t)
		if header, err := nodes[0].save(t, &coordv1.SaveSnapshotRequest{}); err == nil {
			t.Errorf("the node has sent an outdated backup: %+v", header)
		}
		if header, err := nodes[0].save(t, &coordv1.SaveSnapshotRequest{Stale: true}); err != nil || header.Cluster != nodes[1].identity.ClusterID() {
			t.Errorf("the stale backup is %+v, %v", header, err)
		}
		nodes[2].stop(t)
		nodes[1].wantUnready(t, "no leader")
		nodes[0].stopWithoutData(t)
	})
}
