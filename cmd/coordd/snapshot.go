package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"coordd.dev/internal/backup"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore/hraft"
)

const snapshotHelp = `Create a backup from the data directory of a stopped node.

Use this if most nodes of a cluster are lost for good. While the cluster still works, use
"coordctl snapshot save" instead. Both create a file for "coordctl snapshot restore".

The backup has everything that this node had. The last changes may be missing, and if the
node was down for some time, so are all changes since then. If you have the data of several
nodes, create a backup of each and restore the one with the highest log index.

The command does not change the data directory.`

// A snapshotter is the command coordd snapshot.
type snapshotter struct {
	dataDir, prefix string
	force           bool
}

func snapshotCommand() *cobra.Command {
	var s snapshotter
	cmd := &cobra.Command{
		Use:     "snapshot FILE",
		Short:   "Create a backup from the data directory of a stopped node",
		Long:    snapshotHelp,
		Example: "  coordd snapshot --data-dir /var/lib/coordd coordd.backup",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return &usageError{errors.New("snapshot takes one argument, the name of the file to write")}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return s.run(cmd.Context(), args[0], cmd.ErrOrStderr())
		},
	}
	cmd.Flags().StringVar(&s.dataDir, "data-dir", "coordd-data", "data `directory` of the stopped node")
	cmd.Flags().StringVar(&s.prefix, "etcd-prefix", etcdPrefix, "for a node with --engine etcd: the `prefix` with which it ran")
	cmd.Flags().BoolVar(&s.force, "force", false, "replace FILE if it exists")
	return cmd
}

// run writes the backup and prints what it contains.
func (s *snapshotter) run(ctx context.Context, file string, stderr io.Writer) error {
	if _, err := os.Lstat(file); err == nil && !s.force {
		return fmt.Errorf("write backup: %s exists already: choose another name, or replace it with --force", file)
	}
	stopped, err := peer.OpenStopped(s.dataDir)
	if err != nil {
		return err
	}
	defer func() { _ = stopped.Close() }() // the process ends anyway
	copied, err := os.MkdirTemp(filepath.Dir(file), ".coordd-snapshot-")
	if err != nil {
		return fmt.Errorf("copy data: %w", err)
	}
	defer func() { _ = os.RemoveAll(copied) }() // only a copy would remain
	fmt.Fprintf(stderr, "coordd: reading the data of node %s in %s\n", stopped.NodeID, s.dataDir)
	replica, term, err := s.replay(ctx, stopped, copied)
	if err != nil {
		return fmt.Errorf("read data directory %s: %w", s.dataDir, err)
	}
	header, _, err := backup.WriteFile(file, func(w io.Writer) error {
		_, err := replica.WriteBackup(w, version, term)
		return err
	})
	if err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	fmt.Fprintf(stderr, "coordd: saved %s: cluster %s at log index %d, with %d sessions\n",
		file, header.Cluster, header.Index, header.Sessions)
	fmt.Fprintf(stderr, "coordd: to continue from it, start new nodes with --await-restore, then run: coordctl snapshot restore %s\n", file)
	return nil
}

// replay applies the log to a new replica. It reads a copy of the data, because an engine changes
// its data when it opens them.
func (s *snapshotter) replay(ctx context.Context, stopped *peer.StoppedNode, copied string) (*replica.Replica, uint64, error) {
	hasRaft, hasEtcd := dirExists(stopped.RaftDir), dirExists(stopped.EtcdDir)
	switch {
	case hasRaft && !hasEtcd:
		if err := copyTree(stopped.RaftDir, copied); err != nil {
			return nil, 0, err
		}
		return replayRaft(copied)
	case hasEtcd && !hasRaft:
		if err := copyTree(stopped.EtcdDir, copied); err != nil {
			return nil, 0, err
		}
		return replayEtcd(ctx, stopped, copied, s.prefix)
	}
	return nil, 0, errors.New("it has no log. With --etcd-endpoints the log is in that etcd: restore that etcd, and start the nodes again")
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
		return nil, 0, errors.New("its cluster stopped before it began to work, so there is nothing to save")
	}
	return replica, term, nil
}

// copyTree copies a directory with everything below it.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o700)
		}
		return copyFile(path, filepath.Join(to, rel))
	})
}

// copyFile copies a file. It leaves out blocks of zeros, so that the large empty parts of log files
// take no space.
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
