package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A node with damaged data must not vote, because it may have lost the record of its votes and acknowledgements. It
// recovers in two steps:
//
//  1. It marks the data as damaged at once. From then on, it does not open the engine. An operator can undo this step
//     by deleting the mark.
//  2. Once the other members have a quorum without it, it takes a new identity, under which it rejoins at its next
//     start. This step cannot be undone. If all nodes have the same fault, none of them takes it.

// quorumInterval is how often a node with damaged data asks the other members whether they have a quorum.
const quorumInterval = 500 * time.Millisecond

// damageMark returns the path of the file that marks raft's data as damaged. The file contains the reason. It is in
// raft's directory, so that it is set aside with the data.
func damageMark(raftDir string) string { return filepath.Join(raftDir, "damaged") }

// A markedError is the damage that an earlier process has recorded.
type markedError string

func (e markedError) Error() string { return "an earlier run found that " + string(e) }
func (markedError) Unwrap() error   { return hraft.ErrDamaged }

// checkDamageMark returns a markedError if the data is marked as damaged.
func checkDamageMark(raftDir string) error {
	reason, err := os.ReadFile(damageMark(raftDir))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return markedError(fmt.Sprintf("the %v (%s)", hraft.ErrDamaged, bytes.TrimSpace(reason)))
}

// markIfDamaged marks the node's data if failure shows that it cannot be trusted, and reports whether it is marked. If
// it is not, the node must exit with the returned error.
//
// Data in a newer format is intact, and only needs a newer coordd. With etcd, the data directory does not contain the
// state machine's state, so a node that has diverged only has to replay the log.
func (n *Node) markIfDamaged(failure error) (marked bool, err error) {
	diverged := errors.Is(failure, server.ErrDiverged)
	switch {
	case errors.Is(failure, raftstore.ErrNewerFormat), !diverged && !errors.Is(failure, hraft.ErrDamaged):
		return false, failure
	case n.cfg.Engine == EngineEtcd:
		return false, fmt.Errorf("%w; restart the node to replay the log", failure)
	case errors.As(failure, new(markedError)):
		return true, nil
	case !n.identity.HasPeers():
		return false, fmt.Errorf("%w; no other node has this data: %s", failure, peer.AdviceRestore)
	}
	dir := n.identity.RaftDir()
	if err = durable.MakeDir(dir); err == nil {
		err = durable.WriteFile(damageMark(dir), fmt.Appendln(nil, failure))
	}
	if err != nil {
		return false, errors.Join(failure, fmt.Errorf("mark the data as damaged: %w", err))
	}
	return true, nil
}

// replaceIfDamaged returns the error to exit with after the engine has failed to open. If the data is damaged, it first
// waits until the other members have a quorum, and gives the data directory a new identity. It returns nil if ctx is
// cancelled during the wait.
func (n *Node) replaceIfDamaged(ctx context.Context, failure error) error {
	if marked, err := n.markIfDamaged(failure); !marked {
		return err
	}
	waiting := fmt.Errorf("%w; waiting for the other members to have a quorum, to fetch the data from them. If they cannot, repair the "+
		`files, delete %s and restart this node, or see "Damaged data" in docs/recovery.md`, failure, damageMark(n.identity.RaftDir()))
	status := statusLog{when: time.Now()}
	for !n.mux.OthersHaveQuorum(ctx) {
		n.health.setCluster(nil)
		n.health.setEngine(waiting)
		if status.shouldLog(waiting.Error(), time.Now()) {
			n.logger.Error("not ready", "why", waiting)
		}
		if !sleep.For(ctx, quorumInterval) {
			return nil
		}
	}
	newID, aside, err := n.identity.ResetDamaged()
	if err != nil {
		return errors.Join(failure, err)
	}
	n.logger.Error("this node's data is unusable and has been set aside: restart the node to fetch the data from the other members",
		"err", failure, "next_node", newID, "set_aside", aside)
	return fmt.Errorf("%w; restart the node: it will rejoin as node %s, and the old data will be set aside as %s", failure, newID, aside)
}
