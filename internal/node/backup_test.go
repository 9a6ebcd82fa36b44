package node

import (
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/internal/testenv"
)

// Operators move an engine's directory to another disk and leave a link in its place.
func TestBackupFollowsLinks(t *testing.T) {
	for _, engine := range []string{EngineRaft, EngineEtcd} {
		cfg, ports := localConfig(t, "n1")
		cfg.Engine, cfg.Etcd = engine, EtcdConfig{Prefix: DefaultEtcdPrefix, QuotaBytes: minEtcdQuota}
		p := startNode(t, cfg, ports)
		p.awaitReady(t)
		cluster := p.identity.ClusterID()
		p.stop(t)
		link, moved := filepath.Join(cfg.DataDir, engine), filepath.Join(t.TempDir(), engine)
		testenv.Must(t, os.Rename(link, moved), os.Symlink(moved, link))

		header, err := Backup(t.Context(), BackupConfig{
			DataDir: cfg.DataDir, EtcdPrefix: DefaultEtcdPrefix, File: filepath.Join(t.TempDir(), "backup"), Progress: func(string) {},
		})
		if err != nil || header.Cluster != cluster {
			t.Errorf("%s: got a backup of cluster %q, %v, want %q", engine, header.Cluster, err, cluster)
		}
	}
}
