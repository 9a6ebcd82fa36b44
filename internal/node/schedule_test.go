package node

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/platform/diskspace"
	"coordd.dev/internal/testenv"
)

// A node that cannot write its backups goes on, shows the failure, and recovers by itself.
func TestScheduledBackups(t *testing.T) {
	testenv.System(t)
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backups")
		if err := os.WriteFile(dir, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		p := startInBubble(t, func(c *Config) { c.BackupDir, c.BackupInterval, c.BackupKeep = dir, time.Minute, 1 })
		p.log.Await(t, "the scheduled backup failed")
		synctest.Wait()
		if got, m := p.status(t).GetScheduledBackups(), p.metricState(); !strings.Contains(got.GetError(), "not a directory") || !m.BackupFailing || !m.BackupTime.IsZero() {
			t.Errorf("after a failure the status has %v, and the metrics %+v", got, m)
		}
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute + time.Second)
		if got, m := p.status(t).GetScheduledBackups(), p.metricState(); got.GetError() != "" || got.GetAge() == nil || m.BackupFailing || m.BackupTime.IsZero() {
			t.Errorf("after a backup the status has %v, and the metrics %+v", got, m)
		}
	})
}

func TestBackupLeavesRoomForTheNode(t *testing.T) {
	dir := t.TempDir()
	size := diskspace.Of(dir).Size
	for reserve, fails := range map[int64]bool{0: false, size: true} {
		if _, err := (&reservingWriter{to: io.Discard, dataDir: dir, reserve: reserve}).Write([]byte("x")); (err != nil) != fails {
			t.Errorf("write with a reserve of %d bytes: %v", reserve, err)
		}
	}
}

func TestRoomForRestore(t *testing.T) {
	for engine, advice := range map[string]string{EngineRaft: "free up disk space", EngineEtcd: "--etcd-quota-bytes"} {
		cfg, ports := localConfig(t, "n1")
		cfg.Engine, cfg.Etcd = engine, EtcdConfig{Prefix: DefaultEtcdPrefix, QuotaBytes: minEtcdQuota}
		p := startNode(t, cfg, ports)
		p.awaitReady(t)
		if small, large := p.checkRoom(1<<20), p.checkRoom(1<<62); small != nil || large == nil || !strings.Contains(large.Error(), advice) {
			t.Errorf("%s: a small backup gets %v, and a huge one %v", engine, small, large)
		}
	}
}
