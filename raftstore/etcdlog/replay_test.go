package etcdlog

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// A replayingMember is an embedded member that grants no lease until it has replayed its log.
type replayingMember struct {
	Embedded
	clientv3.Lease
	until time.Time
}

func (replayingMember) Failed() <-chan struct{} { return nil }

func (m replayingMember) Grant(ctx context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	sleep.For(ctx, time.Until(m.until))
	return &clientv3.LeaseGrantResponse{ID: 1, TTL: ttl}, ctx.Err()
}

func (replayingMember) Revoke(context.Context, clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return new(clientv3.LeaseRevokeResponse), nil
}

// While its member replays, a node neither reads nor warns. If that takes too long, it does both.
func TestStartDuringReplay(t *testing.T) {
	for name, test := range map[string]struct {
		replay, quiet, check time.Duration
		warns                bool
	}{
		"slow":  {replay: 3 * time.Second, quiet: 3*time.Second - time.Millisecond, check: 3 * time.Second},
		"stuck": {replay: time.Hour, quiet: retryLimit, check: 2 * retryLimit, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				member := replayingMember{until: began.Add(test.replay)}
				client := &clientv3.Client{Lease: member}
				var reads atomic.Int64
				etcdtest.Meddle(client, func(ctx context.Context, _ etcdtest.Commit) (*clientv3.TxnResponse, error) {
					reads.Add(1)
					<-ctx.Done()
					return nil, ctx.Err()
				})
				var log testenv.Log
				e, err := Open(Config{
					Client: client, Embedded: member, Self: raftstore.Member{ID: "a"}, TTL: time.Hour,
					Machine: struct{ raftstore.Machine }{}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
				})
				testenv.Must(t, err)
				defer e.Close()

				synctest.Sleep(test.quiet)
				if reads.Load() != 0 || log.Count("WARN") != 0 {
					t.Errorf("during the replay, the node sent %d reads and logged:\n%s", reads.Load(), log.String())
				}
				if e.Trouble() == nil {
					t.Error("Trouble does not say why the node is not ready")
				}
				synctest.Sleep(test.check - test.quiet)
				if reads.Load() == 0 || (log.Count("WARN") > 0) != test.warns {
					t.Errorf("afterwards, the node has sent %d reads and logged:\n%s", reads.Load(), log.String())
				}
			})
		})
	}
}
