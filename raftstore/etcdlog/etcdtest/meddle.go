package etcdtest

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// ErrLost is returned when a simulated fault drops a request or its response.
var ErrLost = errors.New("lost on the way")

// A Commit sends an intercepted transaction to etcd. It may be called more than once, even after the
// original caller has received a response.
type Commit func(context.Context) (*clientv3.TxnResponse, error)

// Meddle installs an interceptor for all of c's transactions. The interceptor decides whether and when
// to send each transaction, and what to return to the caller.
func Meddle(c *clientv3.Client, with func(context.Context, Commit) (*clientv3.TxnResponse, error)) {
	c.KV = &interceptedKV{c.KV, with}
}

type interceptedKV struct {
	clientv3.KV
	intercept func(context.Context, Commit) (*clientv3.TxnResponse, error)
}

// Txn is part of clientv3.KV.
func (m *interceptedKV) Txn(ctx context.Context) clientv3.Txn { return &txn{kv: m, ctx: ctx} }

// A txn keeps its conditions and operations, so that it can be sent several times.
type txn struct {
	kv           *interceptedKV
	ctx          context.Context //nolint:containedctx // as clientv3's own
	when         []clientv3.Cmp
	then, orelse []clientv3.Op
}

// If is part of clientv3.Txn.
func (t *txn) If(cs ...clientv3.Cmp) clientv3.Txn { t.when = cs; return t }

// Then is part of clientv3.Txn.
func (t *txn) Then(ops ...clientv3.Op) clientv3.Txn { t.then = ops; return t }

// Else is part of clientv3.Txn.
func (t *txn) Else(ops ...clientv3.Op) clientv3.Txn { t.orelse = ops; return t }

// Commit is part of clientv3.Txn.
func (t *txn) Commit() (*clientv3.TxnResponse, error) {
	return t.kv.intercept(t.ctx, func(ctx context.Context) (*clientv3.TxnResponse, error) {
		return t.kv.KV.Txn(ctx).If(t.when...).Then(t.then...).Else(t.orelse...).Commit()
	})
}

// Lossy injects three kinds of fault. Each kind affects a transaction with probability 1/faultRate.
const faultRate = 50

// Lossy injects random faults into c's transactions: dropped requests, dropped responses and delayed
// duplicates. The returned function waits for all duplicates to complete.
func Lossy(c *clientv3.Client) (wait func()) {
	late := new(sync.WaitGroup)
	Meddle(c, func(ctx context.Context, commit Commit) (*clientv3.TxnResponse, error) {
		fate := rand.N(faultRate)
		if fate == 0 {
			return nil, ErrLost
		}
		res, err := commit(ctx)
		switch fate {
		case 1:
			return nil, ErrLost
		case 2:
			late.Go(func() {
				<-time.After(rand.N(200 * time.Millisecond))
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				_, _ = commit(ctx) // the duplicate may succeed or fail
			})
		}
		return res, err
	})
	return late.Wait
}
