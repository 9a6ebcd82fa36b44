package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// openEngine opens the engine once this node belongs to a cluster. storage is what the engine uses;
// close it after the engine. Both are nil after an error, and if ctx ends first.
func (n *Node) openEngine(ctx context.Context) (engine raftstore.Engine, storage io.Closer, err error) {
	if n.cfg.Engine == EngineEtcd {
		engine, storage, err = n.openEtcd(ctx)
	} else {
		engine, storage, err = n.openRaft(ctx)
	}
	if engine != nil {
		n.engine.Store(&engine)
		n.health.setEngine(nil)
	}
	return engine, storage, err
}

// checkEngineDirs returns an error if the data directory has data of another engine, which are in
// the given directories.
func (n *Node) checkEngineDirs(otherEngines ...string) error {
	for _, dir := range otherEngines {
		if dirExists(dir) {
			return fmt.Errorf("directory %s has the data of another --engine, in %s: start this node with the same --engine as before, or choose "+
				"another --data-dir. To change the engine, run coordctl snapshot save in the old cluster and coordctl snapshot restore in a new one", n.cfg.DataDir, dir)
		}
	}
	return nil
}

func dirExists(dir string) bool {
	_, err := os.Stat(dir)
	return err == nil
}

// resetIfDamaged returns the error with which the node ends. If its data cannot be trusted, the
// data directory becomes that of a new node, which takes the place of this one when it is started.
// Damaged data must not vote, and the other members have everything that was acknowledged.
//
// There are two exceptions. Data in a newer format are intact, and wait for a newer coordd. And with
// etcd the data directory contains no state of the machine: the node reads the log again.
func (n *Node) resetIfDamaged(failure error) error {
	if errors.Is(failure, raftstore.ErrNewerFormat) {
		return failure
	}
	if n.cfg.Engine == EngineEtcd && errors.Is(failure, server.ErrDiverged) {
		return fmt.Errorf("%w; start it again, and it reads the log again", failure)
	}
	if !errors.Is(failure, server.ErrDiverged) && !errors.Is(failure, hraft.ErrDamaged) {
		return failure
	}
	newID, aside, err := n.identity.ResetDamaged()
	if errors.Is(err, peer.ErrNoOtherMember) {
		return fmt.Errorf("%w; no other node has these data: put back a copy of %s, or start with an empty directory and restore a backup",
			failure, n.cfg.DataDir)
	}
	if err != nil {
		return errors.Join(failure, err)
	}
	n.logger.Error("the data of this node cannot be used and are set aside: start it again, and it gets the data from the other members",
		"err", failure, "next_node", newID, "set_aside", aside)
	return fmt.Errorf("%w; start it again: it then joins as node %s, and these data are set aside as %s", failure, newID, aside)
}
