package world

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/retry"
	"coordd.dev/internal/server/capacity"
)

const (
	// smallDisk is both the limit and the reserve of a small disk. The reserve has room for all sessions and
	// holds of a run, so only payloads are rejected.
	smallDisk = 64 << 10

	// A flood sends several times as much as a small disk holds.
	floodElements, floodBytes = 40, 5 << 10

	// reportTime is how long it takes until every node knows another node's limits.
	reportTime = 13 * time.Second
)

// limits returns what a node on the server measures. It has no limits unless setLimit is in effect.
func (s *server) limits() []capacity.Limit {
	if l := s.limit.Load(); l != nil {
		return []capacity.Limit{*l}
	}
	return nil
}

func (s *server) setLimit(r capacity.Resource, bytes int64) (undo func()) {
	s.limit.Store(&capacity.Limit{Resource: r, Budget: 4 * bytes, Bytes: bytes, Reserve: bytes})
	return func() { s.limit.Store(nil) }
}

// fillDisk shrinks a node's disk and floods the cluster while other faults occur. The workloads do not
// expect rejections, so it has no effect if any are running.
func (w *world) fillDisk(s *step, at *server) effect {
	if len(w.plan.workloads) > 0 {
		return effect{}
	}
	s.lasts += 3 * time.Second
	w.inBackground(func() {
		time.Sleep(time.Second) // until the node has measured its disk
		ctx, cancel := context.WithTimeout(context.Background(), w.allow(10*time.Second))
		defer cancel()
		name := fmt.Sprint("flood/", s.number)
		w.notef(w.operator.host, "%s: %v", name, w.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			restores := w.operator.restores.Load()
			sent, unknown, _ := w.flood(ctx, c, name)
			received, err := w.drain(ctx, c, name)
			if err == nil && (received < sent || received > sent+unknown) && restores == w.operator.restores.Load() {
				w.failf("a rejection has no effect", "%s had %d elements, but %d were sent and %d unknown.", name, received, sent, unknown)
			}
			return err
		}))
	})
	return effect{"shrink the disk of " + at.host, at.setLimit(capacity.Disk, smallDisk)}
}

func floodChan(c *client.Client, name string) *client.Chan[[]byte] {
	return client.NewChan[[]byte](c, name, floodElements, client.WithCodec(client.Raw()))
}

// flood sends numbered elements in small batches until an error occurs.
func (w *world) flood(ctx context.Context, c *client.Client, name string) (sent, unknown int, err error) {
	sent, err = floodChan(c, name).SendAll(ctx, func(yield func([]byte) bool) {
		for i := 0; i < floodElements && yield(bytes.Repeat([]byte{byte(i)}, floodBytes)); i++ {
			time.Sleep(w.plan.disk.usual + w.plan.sync)
		}
	})
	if failed, ok := errors.AsType[*client.SendError](err); ok {
		unknown = failed.Unknown
	}
	if errors.Is(err, client.ErrLimit) {
		w.reach(rejectedForCapacity)
	}
	return sent, unknown, err
}

// drain receives the elements of a flood, which must be possible even while the cluster is full.
func (w *world) drain(ctx context.Context, c *client.Client, name string) (received int, err error) {
	for ; ; received++ {
		_, _, err := floodChan(c, name).TryRecvContext(ctx)
		switch {
		case errors.Is(err, client.ErrBusy):
			return received, nil
		case errors.Is(err, client.ErrLimit):
			w.failf("a full cluster can be drained", "%v", err)
		}
		if err != nil {
			return received, err
		}
	}
}

// drillSmallDisk checks that one small voter limits the cluster, and that the service keeps its roles.
func (w *world) drillSmallDisk() {
	const check = "the smallest voter limits growth"
	small, before := oneOf(w.choices, w.servers...), w.service.Counts().Starts
	defer small.setLimit(capacity.Disk, smallDisk)()
	w.pass(w.allow(reportTime), 0)
	w.insistWithClient(check, func(ctx context.Context, c *client.Client) error {
		sent, _, err := w.flood(ctx, c, "flood/drill")
		if sent*floodBytes > smallDisk*3/2 {
			w.failf(check, "%s can hold %d bytes, but %d were accepted.", small.host, smallDisk, sent*floodBytes)
		}
		if !errors.Is(err, client.ErrLimit) || sent > 0 { // a smaller batch might still fit
			return cmp.Or(err, errors.New("nothing was rejected"))
		}
		return c.Mutex("flood/lock").Do(ctx, func(context.Context, client.Token) error { return nil })
	})
	w.insist("a full cluster warns", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		usage, err := coordv1.NewUsageServiceClient(conn).GetUsage(ctx, &coordv1.GetUsageRequest{Stale: true})
		if !slices.ContainsFunc(usage.GetWarnings(), func(text string) bool { return strings.Contains(text, "node "+small.host) }) {
			return errors.Join(fmt.Errorf("the warnings are %q", usage.GetWarnings()), err)
		}
		return nil
	})
	for _, prefix := range []string{"flood/", "backlog/"} { // an interrupted deleteBacklog leaves its channel behind
		w.insist("a cleanup frees the space", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return deleteObjects(ctx, conn, coordv1.Kind_KIND_CHAN, prefix, func() {})
		})
	}
	w.insistWithClient("a cleanup frees the space", func(ctx context.Context, c *client.Client) error {
		return floodChan(c, "flood/drill").SendContext(ctx, make([]byte, 3*floodBytes))
	})
	if n := w.service.Counts().Starts - before; n > 0 {
		w.failf("holds survive a full cluster", "%d roles have changed hands.", n)
	}
}

// drillNoMemory has the cluster reject even sessions and locks while a replica restarts. A retry of a
// committed call must still return its result.
func (w *world) drillNoMemory() {
	var lease *coordv1.Lease
	lock := func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := coordv1.NewLockServiceClient(conn).Lock(ctx, &coordv1.LockRequest{Lease: lease, RequestId: "1", Names: []string{"flood/retried"}})
		return err
	}
	open := func(ctx context.Context, conn grpc.ClientConnInterface) (*coordv1.OpenSessionResponse, error) {
		return coordv1.NewSessionServiceClient(conn).OpenSession(ctx, &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Hour)})
	}
	w.insist("progress", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		opened, err := open(ctx, conn)
		lease = opened.GetLease()
		return err
	})
	w.insist("progress", lock)
	defer oneOf(w.choices, w.servers...).setLimit(capacity.Memory, 0)()
	w.insist("the smallest voter limits growth", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		if _, err := open(ctx, conn); !errors.Is(retry.Classify(err), client.ErrLimit) {
			return cmp.Or(err, errors.New("a session was opened"))
		}
		return nil
	})
	w.insist("a retry returns the committed result", lock)
	w.notef("", "%s", w.crashReplica(0))
	w.pass(w.plan.serviceTTL, 0)
}
