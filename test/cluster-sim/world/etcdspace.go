//go:build !noetcd

package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
)

// The space drills check that coordd never fills an external etcd that it shares with another client, and that only
// auto-compaction cleans up. Each covers several compactions, which takes too long for a search.
const (
	sharedQuota    = 128 << 20
	spaceDrillTime = 30 * time.Minute
	payloadBytes   = 60_000

	// compactionLimit is how long freed space may stay unavailable: a snapshot may have to wait for one compaction, and
	// the truncated log for another. Each takes up to twice the retention of five minutes.
	compactionLimit = 21 * time.Minute
)

// A spaceDrill is the state of one such drill. Only the driver uses it, except for the counters.
type spaceDrill struct {
	*externalEtcd
	hold               *client.Hold
	peak               int64 // size of the largest database
	accepted, rejected atomic.Int64
}

func (w *world) drillEtcdSpace() {
	w.plan.keepProbe = true
	if w.checkProgress(); w.hasFailed() {
		return
	}
	w.setCalm(true)
	d := &spaceDrill{externalEtcd: w.engine.(*externalEtcd)}
	w.insist("progress", func(context.Context, grpc.ClientConnInterface) (err error) {
		d.hold, err = w.probe.client.Mutex("space/held").LockContext(context.Background())
		return err
	})
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	w.running.Go(func() { d.produce(ctx, w.probe.client) })
	if w.plan.spaceDrill == trafficDrill {
		w.running.Go(func() { d.overwrite(ctx, w.probe.client) })
	}
	d.observe(spaceDrillTime, func() bool { return false })
	if d.rejected.Load() == 0 {
		w.failf("the drill fills etcd", "No payload was rejected.")
	}

	w.insist("a backup needs no space", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := download(ctx, conn)
		return err
	})
	w.insist("a purge needs no space", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		return cleanUp(func() {}, func(token string) (*coordv1.PurgeChannelResponse, error) {
			return coordv1.NewUsageServiceClient(conn).PurgeChannel(ctx, &coordv1.PurgeChannelRequest{Name: "space/jobs", PageToken: token})
		})
	})
	w.notef("", "the channel is purged")
	want := d.accepted.Load() + sharedQuota/10/payloadBytes
	if resumed := func() bool { return d.accepted.Load() >= want }; !d.observe(compactionLimit, resumed) {
		w.failf("compaction frees the space", "Payloads are still rejected %v after the purge.", compactionLimit)
	}
	w.notef("", "etcd's database has peaked at %d%% of its quota", 100*d.peak/sharedQuota)
}

// produce writes about a megabyte per second, and backs off while the cluster rejects it.
func (d *spaceDrill) produce(ctx context.Context, c *client.Client) {
	jobs := client.NewChan[[]byte](c, "space/jobs", 10_000, client.WithCodec(client.Raw()))
	values := client.NewMap[string, []byte](c, "space/values", client.WithCodec(client.Raw()))
	random, payload := rand.NewChaCha8([32]byte{}), make([]byte, payloadBytes)
	for i := 0; ctx.Err() == nil; i++ {
		_, _ = random.Read(payload) // it never fails
		var err error
		switch {
		case d.w.plan.spaceDrill == backlogDrill:
			err = jobs.SendContext(ctx, payload)
		case i%2 == 0:
			err = values.StoreContext(ctx, "key", payload)
		default:
			if err = jobs.SendContext(ctx, payload); err == nil {
				_, _, _ = jobs.TryRecvContext(ctx) // the purge may have taken it
			}
		}
		switch {
		case err == nil:
			d.accepted.Add(1)
			time.Sleep(50 * time.Millisecond)
		case errors.Is(err, client.ErrLimit):
			d.rejected.Add(1)
			time.Sleep(2 * time.Second)
		case ctx.Err() == nil:
			d.w.failf("payloads fail only with ErrLimit", "%v", err)
			return
		}
	}
}

// overwrite keeps replacing a small value until the first compaction that frees space. Like locks, such writes are never
// rejected, so without throttling they would fill the rest of the quota.
func (d *spaceDrill) overwrite(ctx context.Context, c *client.Client) {
	const duration, interval, burst, valueBytes = 10 * time.Minute, 200 * time.Millisecond, 32, 900
	values := client.NewMap[string, []byte](c, "space/small", client.WithCodec(client.Raw()))
	for began := time.Now(); time.Since(began) < duration && ctx.Err() == nil; time.Sleep(interval) {
		var writes sync.WaitGroup
		for range burst {
			writes.Go(func() {
				if err := values.StoreContext(ctx, "key", make([]byte, valueBytes)); err != nil {
					d.w.failf("small values can be replaced", "%v", err)
				}
			})
		}
		writes.Wait()
	}
}

// observe repeats the drill's checks until done returns true, and reports whether it did so within limit. Both kinds of
// leaders change occasionally.
func (d *spaceDrill) observe(limit time.Duration, done func() bool) bool {
	const interval = 5 * time.Second
	w := d.w
	for i := 0; i < int(limit/interval) && !done() && !w.hasFailed(); i++ {
		d.check(i%12 == 0)
		switch w.choices.IntN(80) {
		case 0:
			w.transfer(&step{rand: w.choices}, oneOf(w.choices, w.servers...))
		case 1:
			d.moveLeader(oneOf(w.choices, d.members...))
		}
		w.pass(interval, 0)
	}
	return done()
}

func (d *spaceDrill) check(report bool) {
	w := d.w
	ctx, cancel := context.WithTimeout(context.Background(), w.recoveryTime())
	defer cancel()
	if err := errors.Join(w.lockAndUnlock(ctx), d.hold.Err()); err != nil {
		w.failf("locks work on a full etcd", "%v", err)
	}
	var sizes string
	for _, m := range d.members {
		s := m.server()
		if _, err := s.Put(ctx, &etcdserverpb.PutRequest{Key: []byte("/other/key"), Value: make([]byte, 1<<10)}); err != nil {
			w.failf("other etcd clients can write", "%s: %v", m.host, err)
		}
		d.peak = max(d.peak, s.Backend().Size())
		sizes += fmt.Sprintf("; %s uses %d of %d MiB", m.host, s.Backend().SizeInUse()>>20, s.Backend().Size()>>20)
	}
	if report {
		w.notef("", "%d payloads accepted, %d rejected%s", d.accepted.Load(), d.rejected.Load(), sizes)
	}
}
