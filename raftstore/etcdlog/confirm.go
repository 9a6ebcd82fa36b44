package etcdlog

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

var _ raftstore.Confirmer = (*Engine)(nil)

// Confirm implements [raftstore.Confirmer] with a linearizable read of the "leader" key. The read adds
// nothing to etcd's log. It runs on the caller's goroutine, so it does not have to wait for an append
// in progress.
func (e *Engine) Confirm(ctx context.Context, term uint64) error {
	res, err := e.commit(ctx, txn{then: []clientv3.Op{clientv3.OpGet(keyLeader)}})
	if err != nil {
		return fmt.Errorf("read the key %s: %w", keyLeader, err)
	}
	leader := res.Responses[0].GetResponseRange().Kvs
	if len(leader) == 0 || uint64(leader[0].CreateRevision) != term {
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errDeposed)
	}
	return nil
}
