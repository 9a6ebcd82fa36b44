package node

import (
	"context"
	"fmt"
	"io"
	"time"

	"coordd.dev/internal/backup"
)

const minBackupInterval = time.Minute

func (c *Config) backupErrors() (errs []error) {
	if c.BackupDir == "" {
		return nil
	}
	if c.BackupInterval < minBackupInterval {
		errs = append(errs, fmt.Errorf("--backup-interval %v: must be at least %v", c.BackupInterval, minBackupInterval))
	}
	if c.BackupKeep < 1 {
		errs = append(errs, fmt.Errorf("--backup-keep %d: must be at least 1", c.BackupKeep))
	}
	return errs
}

// newSchedule returns the backup schedule, or nil if --backup-dir is not set. Do not run the schedule until the
// node's server has been created.
func (n *Node) newSchedule() *backup.Schedule {
	if n.cfg.BackupDir == "" {
		return nil
	}
	return backup.NewSchedule(backup.ScheduleConfig{
		Dir: n.cfg.BackupDir, Interval: n.cfg.BackupInterval, Keep: n.cfg.BackupKeep, NodeID: n.identity.NodeID(), Logger: n.logger,
		// Unlike /readyz, backups do not depend on the certificate.
		Ready: func() bool {
			return n.health.serving() == nil && n.server.Load().Ready() == nil && !n.replica.Loading()
		},
		Write: func(ctx context.Context, w io.Writer) error {
			if sameFileSystem(n.cfg.BackupDir, n.cfg.DataDir) {
				w = &reservingWriter{to: w, dataDir: n.cfg.DataDir, reserve: logRoom}
			}
			return n.server.Load().WriteBackup(ctx, w)
		},
	})
}
