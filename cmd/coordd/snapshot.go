package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/cobra"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node"
	"coordd.dev/internal/platform/durable"
)

const snapshotHelp = `Create a backup from the data directory of a stopped node.

Use this command if the cluster has permanently lost quorum. If the cluster still works, use
"coordctl snapshot save" instead. Both create a file for "coordctl snapshot restore".

The backup contains everything that this node stored. It may lack the most recent changes,
and it lacks any made after the node went down. If you have data directories from several
nodes, back up each one and restore the backup with the highest log index.

The command does not modify the data directory.`

// A snapshotter implements coordd snapshot.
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
	cmd.Flags().StringVar(&s.prefix, "etcd-prefix", node.DefaultEtcdPrefix, "etcd key `prefix` that the node used, if it ran with --engine etcd")
	cmd.Flags().BoolVar(&s.force, "force", false, "replace FILE if it exists")
	return cmd
}

// run writes the backup and prints what it contains.
func (s *snapshotter) run(ctx context.Context, file string, stderr io.Writer) error {
	header, err := node.Backup(ctx, node.BackupConfig{
		DataDir: s.dataDir, EtcdPrefix: s.prefix, File: file, Replace: s.force, Version: version,
		Progress: func(step string) { fmt.Fprintln(stderr, "coordd:", step) },
	})
	switch {
	case errors.Is(err, durable.ErrNotRegular):
		return fmt.Errorf("%w: choose another name", err)
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("write backup: %s already exists: choose another name, or replace it with --force", file)
	case err != nil:
		return err
	}
	fmt.Fprintf(stderr, "coordd: saved %s: cluster %s at log index %d, with %d sessions\n",
		file, header.Cluster, header.Index, header.Sessions)
	fmt.Fprintf(stderr, "coordd: to restore it, stop all old nodes and their clients, start new nodes with --await-restore, then run: coordctl snapshot restore %s\n", shell.Operand(file))
	return nil
}
