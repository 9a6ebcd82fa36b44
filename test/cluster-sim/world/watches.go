package world

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/cluster-sim/oracle"
)

const (
	busyMap  = crowdPrefix + "busy"
	quietMap = crowdPrefix + "quiet"

	// The plan's scale divides these numbers.
	unreadWatches = 992
	busyChanges   = 768
	maxWatches    = 3 * largestLimit / 2 / (9 << 10) // more than any node may accept

	watchesPerHost = 1000 // below the limit of one client
	busyBytes      = 60_000
)

// openWatches is a crowd of idle watches, followed by a crowd of watches that nobody reads. A client that reads its watch
// must see every change meanwhile.
func (w *world) openWatches(ctx context.Context, whileFull func(context.Context)) {
	fill, cancel := w.fillContext(ctx)
	defer cancel()
	w.watchUnread(fill)

	fill, cancel = w.fillContext(ctx)
	defer cancel()
	open, closeAll := context.WithCancel(ctx)
	defer closeAll()
	var opened int64
	var full bool
	for host := 0; !full && fill.Err() == nil && opened < maxWatches/w.plan.scale; host++ {
		conn := w.connectCrowd(fmt.Sprint(crowdHost, host), "")
		defer conn.Close()
		n, rejected := w.watchMany(fill, open, conn, quietMap, min(watchesPerHost, maxWatches/w.plan.scale))
		if opened, full = opened+n, rejected; n == 0 {
			sleep(fill, time.Second)
		}
	}
	if w.notef(crowdHost, "has opened %d idle watches", opened); full {
		w.reach(watchRejected)
	} else if w.crowd.strict.Load() && ctx.Err() == nil {
		w.failf(oracle.LimitExceeded, "The cluster has accepted %d watches.", opened)
	}
	w.stayFull(ctx, whileFull)
}

// watchMany opens up to n watches on a map, and reads only their first responses. They last until open is cancelled. It
// stops at the first error, and reports whether that was a rejection for capacity.
func (w *world) watchMany(fill, open context.Context, conn *grpc.ClientConn, name string, n int64) (opened int64, rejected bool) {
	defer context.AfterFunc(fill, func() { _ = conn.Close() })() // a node might never respond
	var started, succeeded atomic.Int64
	failures := make(chan oracle.FailedWatch, w.crowdCallers())
	var calling sync.WaitGroup
	for range w.crowdCallers() {
		calling.Go(func() {
			for len(failures) == 0 && started.Add(1) <= n {
				began := time.Now()
				stream, err := coordv1.NewInspectServiceClient(conn).Watch(open, &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: name})
				if err == nil {
					_, err = stream.Recv()
				}
				if err != nil {
					failures <- oracle.FailedWatch{Opened: began, Err: err}
					return
				}
				succeeded.Add(1)
			}
		})
	}
	calling.Wait()
	failed := make([]oracle.FailedWatch, len(failures))
	for i := range failed {
		failed[i] = <-failures
	}
	return succeeded.Load(), w.oracle.WatchesRejected(failed)
}

// watchUnread keeps replacing a large value while a crowd does not read its watches.
func (w *world) watchUnread(ctx context.Context) {
	c := w.dialCrowd(ctx)
	if c == nil {
		return
	}
	defer c.Close()
	values := client.NewMap[string, []byte](c, busyMap, client.WithCodec(client.Raw()), client.WithIdleTimeout(crowdTTL))
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	synced, seen := make(chan struct{}), new(atomic.Uint64)
	watching.Go(func() { w.watchAll(ctx, values, synced, seen) })
	select {
	case <-synced:
	case <-ctx.Done():
		return
	}

	conn := w.connectCrowd(crowdHost, "")
	defer conn.Close()
	n, _ := w.watchMany(ctx, ctx, conn, busyMap, unreadWatches/w.plan.scale)
	changes := busyChanges / w.plan.scale
	defer w.oracle.Unread(n, changes*busyBytes)() // the watches share equal responses
	var stored uint64
	for size := busyBytes; stored < uint64(changes) && size >= 8; {
		switch err := values.StoreContext(ctx, "key", binary.BigEndian.AppendUint64(make([]byte, size-8, size), stored+1)); {
		case err == nil:
			stored++
		case isRejection(err):
			size /= 64 // the watches share small responses less often
		default:
			return // the outcome is unknown
		}
	}
	for end := time.Now().Add(w.recoveryTime()); seen.Load() < stored && sleep(ctx, operatorInterval); {
		if w.crowd.strict.Load() && time.Now().After(end) {
			w.failf(healthyWatches, "A watch has reported %d of %d changes.", seen.Load(), stored)
			return
		}
	}
	_ = values.DeleteContext(ctx, "key") // otherwise its idle timeout removes it
}

const healthyWatches = "a healthy watch misses nothing"

// watchAll checks that a watch reports the values 1, 2, 3 and so on. Only a fault may make it skip any.
func (w *world) watchAll(ctx context.Context, values *client.Map[string, []byte], synced chan<- struct{}, seen *atomic.Uint64) {
	live, restores := false, w.operator.restores.Load()
	for e, err := range values.Watch(ctx, 0) {
		switch {
		case errors.Is(err, client.ErrSkipped) && w.crowd.strict.Load():
			w.failf(healthyWatches, "%v", err)
		case e.Type == client.EventSynced:
			live = true
			close(synced)
		case e.Type == client.EventStored && live:
			got := binary.BigEndian.Uint64(e.Value[len(e.Value)-8:])
			if want := seen.Add(1); got != want && restores == w.operator.restores.Load() {
				w.failf(healthyWatches, "A watch reports change %d instead of %d.", got, want)
			}
		}
	}
}
