package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// logIndexInterval is how often a node that uses an external etcd persists its log index.
const logIndexInterval = 10 * time.Second

// openEngine waits until this node belongs to a cluster, and then opens the engine. The caller must close the
// engine first and then its storage. Both are nil if there is an error or ctx is cancelled first.
func (n *Node) openEngine(ctx context.Context) (engine raftstore.Engine, storage io.Closer, err error) {
	if by := n.identity.ClaimedBy(); by != "" {
		return nil, nil, n.claimedError(by)
	}
	if err := n.checkReleases(ctx); err != nil {
		return nil, nil, err
	}
	if n.cfg.Engine == EngineEtcd {
		engine, storage, err = n.openEtcd(ctx)
	} else {
		engine, storage, err = n.openRaft(ctx)
	}
	if engine != nil {
		n.engine.Store(&engine)
		n.updateCapacity()
		n.health.setEngine(nil)
	}
	return engine, storage, err
}

// checkEngineDirs returns an error if any of the given directories exists, which means that the data directory
// was used with another engine.
func (n *Node) checkEngineDirs(otherEngines ...string) error {
	for _, dir := range otherEngines {
		switch _, err := os.Stat(dir); {
		case err == nil:
			return fmt.Errorf("directory %s contains data from another --engine, in %s: start this node with the same "+
				"--engine as before. To change the engine, run coordctl snapshot save, stop all old nodes, %s", n.cfg.DataDir, dir, peer.AdviceRestore)
		case !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	return nil
}

// missingData returns the error to report when the engine's data is missing from a member's directory.
func (n *Node) missingData(engine string) error {
	if n.identity.LogIndex() > 0 {
		return fmt.Errorf("directory %s belongs to cluster %s, whose log is in an external etcd: start this node with --engine etcd "+
			"and the same --etcd-endpoints as before", n.cfg.DataDir, n.identity.ClusterID())
	}
	advice := peer.AdviceReplace
	if n.identity.IsOnlyMember() {
		advice = peer.AdviceRestore
	}
	return fmt.Errorf("directory %s belongs to a member of cluster %s, but its %s data is missing. If "+
		"you moved the data, move it back (never use an older copy). Otherwise %s", n.cfg.DataDir, n.identity.ClusterID(), engine, advice)
}

// explainEtcdPanic adds recovery instructions to err if the embedded etcd found that its log is shorter than
// the leader expects. It matches the message text because etcd has no error value for this case.
func explainEtcdPanic(err error) error {
	if err == nil || !strings.Contains(err.Error(), "etcd: tocommit(") {
		return err
	}
	return fmt.Errorf("%w\nthe data directory is an old copy, or its disk lost acknowledged writes: %s", err, peer.AdviceReplace)
}

// trackLogIndex calls storeLogIndex periodically, until ctx is cancelled.
func (n *Node) trackLogIndex(ctx context.Context) {
	for n.cfg.usesExternalEtcd() && sleep.For(ctx, logIndexInterval) {
		n.storeLogIndex()
	}
}

// storeLogIndex persists the log index, so that after a restart the node can detect that an external etcd was
// rolled back.
func (n *Node) storeLogIndex() {
	if !n.cfg.usesExternalEtcd() {
		return
	}
	if err := n.identity.SetLogIndex(n.replica.State().Index); err != nil {
		n.logger.Warn("cannot persist the log position, so an etcd rollback might go undetected", "err", err)
	}
}

// dirExists reports false only if dir is known to be absent. After any other error, it reports true, so that the
// caller uses the directory and gets the error.
func dirExists(dir string) bool {
	_, err := os.Stat(dir)
	return !errors.Is(err, fs.ErrNotExist)
}

// explainPermission adds the remedy if the node has failed because it may not use a file in its data directory. This
// happens after a start as another user. It matches the error text, because the libraries do not always wrap errors.
func (n *Node) explainPermission(err error) error {
	denied := func(errno syscall.Errno) bool { return strings.Contains(err.Error(), errno.Error()) }
	if err == nil || !denied(syscall.EACCES) && !denied(syscall.EPERM) || !strings.Contains(err.Error(), filepath.Clean(n.cfg.DataDir)) {
		return err
	}
	return fmt.Errorf("%w; if another user owns the file, run as root: chown -R %d:%d %s", err, os.Geteuid(), os.Getegid(), shell.Operand(n.cfg.DataDir))
}
