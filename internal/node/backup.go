package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"coordd.dev/internal/backup"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore/hraft"
)

// A BackupConfig specifies which node [Backup] backs up, and where it writes the backup.
type BackupConfig struct {
	DataDir    string // the stopped node's data directory
	EtcdPrefix string // the node's --etcd-prefix, if it used embedded etcd
	File       string // the backup's path
	Replace    bool   // replace File if it is an existing regular file
	Version    string // this program's version, for the backup's header

	// Progress is called before each slow step with a description of the step.
	Progress func(step string)
}

// Backup writes a backup of a stopped node's data directory, and returns the backup's header. It does not
// modify that directory. While it runs, it keeps a temporary copy of the data next to the backup file.
func Backup(ctx context.Context, cfg BackupConfig) (backup.Header, error) {
	file, err := durable.Create(cfg.File, cfg.Replace)
	if err != nil {
		return backup.Header{}, fmt.Errorf("write backup: %w", err)
	}
	defer file.Close()
	stopped, err := peer.OpenStopped(cfg.DataDir)
	if err != nil {
		return backup.Header{}, err
	}
	defer func() { _ = stopped.Close() }() // Close only unlocks the directory
	copied, err := file.ScratchDir()
	if err != nil {
		return backup.Header{}, fmt.Errorf("copy data: %w", err)
	}
	cfg.Progress("reading the data of node " + stopped.NodeID + " in " + cfg.DataDir)
	replica, term, err := replay(ctx, stopped, copied, cfg.EtcdPrefix)
	if err != nil {
		return backup.Header{}, fmt.Errorf("read data directory %s: %w", cfg.DataDir, err)
	}
	cfg.Progress("writing and verifying " + cfg.File)
	header, _, err := backup.Save(file, func(w io.Writer) error {
		_, err := replica.WriteBackup(w, cfg.Version, term)
		return err
	}, io.Discard)
	if err != nil {
		return backup.Header{}, fmt.Errorf("write backup: %w", err)
	}
	return header, nil
}

// replay applies the log to a new replica. It works on a copy of the data, because opening an engine modifies
// the engine's files.
func replay(ctx context.Context, stopped *peer.StoppedNode, copied, etcdPrefix string) (*replica.Replica, uint64, error) {
	entries, err := os.ReadDir(filepath.Dir(stopped.RaftDir))
	if err != nil {
		return nil, 0, err
	}
	has := func(dir string) bool {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == filepath.Base(dir) })
	}
	switch hasRaft, hasEtcd := has(stopped.RaftDir), has(stopped.EtcdDir); {
	case hasRaft && !hasEtcd:
		if err := checkDamageMark(stopped.RaftDir); err != nil {
			return nil, 0, fmt.Errorf("%w; use the data directory of another node. If there is none, delete %s and try again", err, damageMark(stopped.RaftDir))
		}
		if err := copyTree(stopped.RaftDir, copied); err != nil {
			return nil, 0, err
		}
		return replayRaft(copied)
	case hasEtcd && !hasRaft:
		if err := copyTree(stopped.EtcdDir, copied); err != nil {
			return nil, 0, err
		}
		return replayEtcd(ctx, stopped, copied, etcdPrefix)
	}
	return nil, 0, errors.New("the directory has no log; use the data directory of another node. If the cluster uses --etcd-endpoints, the log is in the external etcd, so " +
		"start a node and run: coordctl snapshot save")
}

func replayRaft(dir string) (*replica.Replica, uint64, error) {
	disk, err := hraft.OpenDisk(dir, nil)
	if err != nil {
		return nil, 0, err
	}
	replica := replica.New()
	_, term, err := hraft.Replay(disk, replica)
	if err := errors.Join(err, disk.Close()); err != nil {
		return nil, 0, err
	}
	if replica.State().Cluster == "" {
		return nil, 0, errors.New("the cluster stopped before it finished initializing, so there is nothing to save")
	}
	return replica, term, nil
}

// copyTree copies a directory recursively. It follows symbolic links, as the engines do.
func copyTree(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return copyFile(from, to)
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	for _, e := range entries {
		if err := copyTree(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// copyFile copies a file. It skips blocks of zeros, so that the large empty parts of log files use no disk space.
func copyFile(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	buf, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for offset := int64(0); ; {
		n, err := io.ReadFull(in, buf)
		if n > 0 && string(buf[:n]) != string(zeros[:n]) {
			if _, err := out.WriteAt(buf[:n], offset); err != nil {
				return err
			}
		}
		offset += int64(n)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return out.Truncate(offset)
		}
		if err != nil {
			return err
		}
	}
}
