package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/retry"
	"coordd.dev/test/daemons"
)

// A filler is a way for team A to use up the capacity of a cluster.
type filler struct {
	add     func(*fillRun, context.Context) error
	cleanup string // the coordctl command that frees the space; empty if team A has to disconnect
}

func fillers() map[string]filler {
	take := func(resource string) filler {
		return filler{func(r *fillRun, ctx context.Context) error { return r.take(ctx, "a", resource) }, cleanups[resource]}
	}
	return map[string]filler{
		"payloads": take("channel_bytes"),
		"objects":  take("channels"),
		"sessions": {(*fillRun).openSession, cleanups["sessions"]},
		"watches":  {(*fillRun).watch, ""},
	}
}

// A fillRun is the measurement of -fill for one filler, in a new cluster.
type fillRun struct {
	teamsRun
	filler
	added atomic.Int64
	relay *grpc.ClientConn // to the last follower; see watch

	peakMemory int64 // of any node during the current phase
	peakDisk   atomic.Int64
}

// measureFill has team A fill small nodes until it is rejected, and measures their peak usage.
func (b *bench) measureFill(ctx context.Context) error {
	coordctl, err := daemons.Build(ctx, daemons.CoordctlPackage, b.dir)
	if err != nil {
		return err
	}
	t := table{texts: 2}
	t.add("team A adds", "phase", "added", "seconds", "B p99 ms", "peak resident MiB", "peak disk MiB")
	for name := range strings.SplitSeq(b.fill, ",") {
		f, ok := fillers()[name]
		if !ok {
			return fmt.Errorf("-fill: unknown kind %q", name)
		}
		if err := (&fillRun{teamsRun: teamsRun{bench: b, coordctl: coordctl}, filler: f}).run(ctx, name, &t); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	t.print(b.text)
	return nil
}

func (r *fillRun) run(ctx context.Context, name string, t *table) (err error) {
	var s system
	defer func() { err = errors.Join(err, s.close()) }()
	if err := r.start(ctx, &s, func(d *daemons.Cluster) error { return r.confine(ctx, &s, d) }); err != nil {
		return err
	}
	hold, err := r.clients["b"].Mutex("b/held").LockContext(ctx)
	if err = errors.Join(err, rewrite(ctx, r.clients["a"], "a/churn", 1), r.changeWatched(ctx)); err != nil {
		return err
	}
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	for _, phase := range []struct {
		name string
		run  func() error
	}{
		{"fill", func() error { return r.fillUp(connected) }},
		{"snapshot", func() error { return r.writeSnapshots(ctx) }},
		{"catch-up", func() error { return r.catchUp(connected) }},
		{"restart", func() error { return r.restartLeader(connected) }},
		{"cleanup", func() error { disconnect(); return r.free(ctx) }},
	} {
		cells, err := r.measureDuring(ctx, phase.run)
		if err = errors.Join(err, r.notePeaks()); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
		row := []string{name, phase.name, formatCount(float64(r.added.Swap(0))), cells[0], cells[2], fmt.Sprint(r.peakMemory >> 20), fmt.Sprint(r.peakDisk.Swap(0) >> 20)}
		r.progress("%v", row)
		t.add(row...)
		r.peakMemory = 0
	}
	return hold.Unlock(ctx) // fails if team B has lost the lock
}

// confine applies -memory and -disk to nodes that have not started yet.
func (r *fillRun) confine(ctx context.Context, s *system, d *daemons.Cluster) error {
	if r.memoryMiB > 0 {
		d.Setenv(fmt.Sprintf("GOMEMLIMIT=%dMiB", r.memoryMiB))
	}
	if r.diskMiB == 0 {
		return nil
	}
	for _, n := range d.Nodes() {
		options := fmt.Sprintf("size=%dm,mode=700,X-mount.mkdir", r.diskMiB)
		if out, err := exec.CommandContext(ctx, "mount", "-t", "tmpfs", "-o", options, "none", n.Data).CombinedOutput(); err != nil {
			return fmt.Errorf("mount a small disk, which requires root: %w: %s", err, out)
		}
		s.onClose(func() error { return syscall.Unmount(n.Data, 0) })
	}
	ctx, stop := context.WithCancel(ctx)
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			for _, n := range d.Nodes() {
				if fs := new(syscall.Statfs_t); syscall.Statfs(n.Data, fs) == nil {
					r.peakDisk.Store(max(r.peakDisk.Load(), int64(fs.Blocks-fs.Bfree)*int64(fs.Bsize)))
				}
			}
		}
	})
	s.onClose(func() error { stop(); sampling.Wait(); return nil })
	return nil
}

// notePeaks records and resets the peak resident memory of the nodes. It fails if one of them has exited.
func (r *fillRun) notePeaks() (err error) {
	for _, n := range r.cluster.Nodes() {
		usage, failed := n.Usage()
		r.peakMemory = max(r.peakMemory, usage.PeakMemory)
		err = errors.Join(err, failed, resetPeakMemory(n.PID()))
	}
	return err
}

// openSession uses large metadata, because the session quota would otherwise be reached first.
func (r *fillRun) openSession(ctx context.Context) error {
	_, err := coordv1.NewSessionServiceClient(r.conns[r.names.Add(1)%nodes]).OpenSession(r.as(ctx, "a"), &coordv1.OpenSessionRequest{
		Ttl: durationpb.New(time.Hour), Who: &coordv1.Who{Metadata: map[string]string{"filler": strings.Repeat("x", 2_000)}},
	})
	return err
}

// watch starts a watch on a map and then stops reading it, so that the node has to buffer the changes.
// In the worst case, which is measured here, a single follower forwards all watches.
func (r *fillRun) watch(ctx context.Context) error {
	w, err := coordv1.NewInspectServiceClient(r.relay).Watch(r.as(ctx, "a"), &coordv1.WatchRequest{Kind: coordv1.Kind_KIND_MAP, Name: "a/watched"})
	if err == nil {
		_, err = w.Recv()
	}
	return err
}

// fillUp fills the cluster. Others must still be able to connect and lock.
func (r *fillRun) fillUp(ctx context.Context) error {
	return errors.Join(r.topUp(ctx), r.administer(ctx, "status", "the cluster is low on"), r.administer(ctx, "lock root/check -- true", ""))
}

// topUp adds until every worker has been rejected for capacity, and then fills the buffers of all watches.
// It must be repeated after a node is killed, which ends watches.
func (r *fillRun) topUp(ctx context.Context) error {
	leader, err := r.cluster.Leader(r.as(ctx, "root"))
	if err != nil {
		return err
	}
	for i, n := range r.cluster.Nodes() {
		if n != leader {
			r.relay = r.conns[i]
		}
	}
	err = inParallel(leakWorkers, func(int) error {
		for {
			switch err := r.add(r, ctx); {
			case err == nil:
				r.added.Add(1)
			case strings.Contains(err.Error(), "the cluster is low on"):
				return nil
			case ctx.Err() != nil || !errors.Is(retry.Classify(err), retry.ErrUnavailable):
				return err
			}
		}
	})
	for i := 0; i < 32 && err == nil; i++ {
		err = r.changeWatched(ctx)
	}
	return err
}

// changeWatched stores a value just below gRPC's 64 KiB write quota, the size at which a watch buffers the most.
func (r *fillRun) changeWatched(ctx context.Context) error {
	return client.NewMap[int, []byte](r.clients["a"], "a/watched", client.WithCodec(client.Raw())).StoreContext(ctx, 1, make([]byte, largeValue))
}

// churnValues is the number of rewrites after which every node has taken a snapshot.
const churnValues = 200 << 20 / rewrittenBytes

func (r *fillRun) writeSnapshots(ctx context.Context) error {
	backup := filepath.Join(r.dir, "backup")
	return errors.Join(rewrite(ctx, r.clients["a"], "a/churn", churnValues), r.administer(ctx, "snapshot save "+backup, ""), os.Remove(backup))
}

// catchUp has a follower load its own snapshot and then install the leader's. The follower stays down
// until the leader has deleted the entries that it needs.
func (r *fillRun) catchUp(ctx context.Context) error {
	leader, err := r.cluster.Leader(r.as(ctx, "root"))
	if err != nil {
		return err
	}
	follower := r.cluster.Nodes()[0]
	if follower == leader {
		follower = r.cluster.Nodes()[1]
	}
	if err := errors.Join(r.notePeaks(), follower.Kill(), r.topUp(ctx)); err != nil {
		return err
	}
	atKill, err := leader.Status(r.as(ctx, "root"))
	for now := atKill; err == nil && now.GetLog().GetFirstIndex() <= atKill.GetLog().GetLastIndex()+1; {
		if err = rewrite(ctx, r.clients["a"], "a/churn", churnValues/10); err == nil {
			now, err = leader.Status(r.as(ctx, "root"))
		}
	}
	return errors.Join(err, follower.Start(), follower.AwaitReady(ctx))
}

func (r *fillRun) restartLeader(ctx context.Context) error {
	leader, err := r.cluster.Leader(r.as(ctx, "root"))
	if err != nil {
		return err
	}
	return errors.Join(r.notePeaks(), leader.Kill(), leader.Start(), leader.AwaitReady(ctx), r.topUp(ctx))
}

// free runs the cleanup, and waits until the cluster is healthy and accepts team A's payloads again.
func (r *fillRun) free(ctx context.Context) (err error) {
	if r.cleanup != "" {
		if err := r.administer(ctx, r.cleanup+" --yes", ""); err != nil {
			return err
		}
	}
	for range 120 {
		if err = errors.Join(r.administer(ctx, "status", "OK"), r.take(ctx, "a", "channel_bytes")); err == nil {
			break
		}
		time.Sleep(time.Second)
	}
	return err
}
