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

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// A fillRun is the measurement of one fill, in a new cluster.
type fillRun struct {
	teamsRun
	steps   []*fillStep
	leader  string           // client address
	relay   *grpc.ClientConn // to the last follower; see watch
	members members

	peakMemory int64 // of any node during the current phase
	peakDisk   atomic.Int64
}

type fillPhase struct {
	name string
	run  func() error
}

// measureFill has team A fill small nodes until it is rejected, and measures their peak usage.
func (b *bench) measureFill(ctx context.Context) error {
	conf, err := writeCertificates(b.dir) // TLS adds to the memory of each connection
	if err != nil {
		return err
	}
	t := table{texts: 3}
	t.add("team A adds", "phase", "added", "seconds", "B p99 ms", "peak resident MiB", "peak disk MiB")
	defer t.print(b.text)
	first := b.builds[0]
	if b.release != "" {
		first = b.builds[len(b.builds)-1]
	}
	for fill := range strings.SplitSeq(b.fill, ",") {
		steps, failed := parseFill(fill)
		if failed == nil {
			failed = (&fillRun{teamsRun: teamsRun{bench: b, nodes: first, tls: conf}, steps: steps}).run(ctx, fill, &t)
		}
		if failed != nil {
			b.progress("%s failed: %v", fill, failed)
			err = errors.Join(err, fmt.Errorf("%s: %w", fill, failed))
		}
	}
	return err
}

func (r *fillRun) run(ctx context.Context, name string, t *table) (err error) {
	var s system
	defer func() { err = errors.Join(err, s.close()) }()
	if err := r.start(ctx, &s, func(d *daemons.Cluster) error { return r.confine(ctx, &s, d) }); err != nil {
		return err
	}
	s.onClose(r.members.close)
	hold, err := r.clients["b"].Mutex("b/held").LockContext(ctx)
	if err = errors.Join(err, rewrite(ctx, r.clients["a"], "a/churn", 1), r.changeWatched(ctx), r.announce(ctx), r.cache(ctx)); err != nil {
		return err
	}
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	phases := []fillPhase{
		{"fill", func() error { return r.fillUp(connected) }},
		{"snapshot", func() error { return r.writeSnapshots(ctx) }},
		{"catch-up", func() error { return r.catchUp(connected) }},
		{"restart", func() error { return r.restartLeader(connected) }},
		{"cleanup", func() error { disconnect(); return r.free(ctx) }},
	}
	var overBudget error
	for _, phase := range phases {
		cells, err := r.measureDuring(ctx, 20*time.Millisecond, phase.run)
		if err = errors.Join(err, r.notePeaks()); err != nil {
			return errors.Join(overBudget, fmt.Errorf("%s: %w", phase.name, err))
		}
		row := []string{name, phase.name, r.takeAdded(), cells[0], cells[2], fmt.Sprint(r.peakMemory >> 20), fmt.Sprint(r.peakDisk.Swap(0) >> 20)}
		r.progress("%v", row)
		t.add(row...)
		if r.nodes.name == presentBuild && r.memoryMiB > 0 && r.peakMemory > int64(r.memoryMiB)<<20 {
			overBudget = errors.Join(overBudget, fmt.Errorf("%s: a node used %d MiB, but its budget is %d MiB", phase.name, r.peakMemory>>20, r.memoryMiB))
		}
		r.peakMemory = 0
	}
	return errors.Join(overBudget, hold.Unlock(ctx)) // fails if team B has lost the lock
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

// takeAdded formats and resets the amounts that the steps have added.
func (r *fillRun) takeAdded() string {
	var amounts []string
	for _, s := range r.steps {
		amounts = append(amounts, formatCount(float64(s.added.Swap(0))))
	}
	return strings.Join(amounts, " + ")
}

// fillUp fills the cluster. Others must still be able to connect and lock.
func (r *fillRun) fillUp(ctx context.Context) error {
	if err := r.addAll(ctx, func(*fillStep) bool { return true }); err != nil {
		return err
	}
	return r.checkService(ctx)
}

// topUp repeats the steps that ended with a rejection, because killing a node frees space, such as that of watches.
// Go clients are the exception: they reconnect by themselves.
func (r *fillRun) topUp(ctx context.Context) error {
	return r.addAll(ctx, func(s *fillStep) bool { return s.amount == 0 && s.kind != "clients" && s.kind != "holders" })
}

// addAll runs the selected steps in order, and then fills the buffers of all watches.
func (r *fillRun) addAll(ctx context.Context, selected func(*fillStep) bool) error {
	leader, err := r.cluster.Leader(r.as(ctx, "root"))
	if err != nil {
		return err
	}
	r.leader = leader.Client
	for i, n := range r.cluster.Nodes() {
		if n != leader {
			r.relay = r.conns[i]
		}
	}
	for _, s := range r.steps {
		if err == nil && selected(s) {
			err = errors.Join(r.announce(ctx), s.run(ctx, r)) // new members start from a change that is still in the history
		}
	}
	for i := 0; i < 32 && err == nil; i++ {
		err = r.changeWatched(ctx)
	}
	return err
}

// checkService checks that a new client can acquire a lock, and that team A's Go clients are still served.
func (r *fillRun) checkService(ctx context.Context) error {
	return errors.Join(r.administer(ctx, "lock root/check -- true", ""), r.checkMembers(ctx))
}

const rewrittenBytes = 32 << 10

// rewrite stores a value of rewrittenBytes n times under the same key.
func rewrite(ctx context.Context, c *client.Client, name string, n int64) error {
	var next atomic.Int64
	values, value := client.NewMap[int64, []byte](c, name, client.WithCodec(client.Raw())), make([]byte, rewrittenBytes)
	return inParallel(16, func(int) (err error) {
		for next.Add(1) <= n && err == nil {
			err = values.StoreContext(ctx, 0, value)
		}
		return err
	})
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
	return errors.Join(r.notePeaks(), leader.Kill(), leader.Start(), leader.AwaitReady(ctx), r.topUp(ctx), r.checkService(ctx))
}

// free runs the cleanups, and waits until the cluster is healthy and accepts team A's payloads again.
func (r *fillRun) free(ctx context.Context) error {
	err := r.members.close()
	for _, s := range r.steps {
		if s.cleanup != "" && err == nil {
			err = r.administer(ctx, s.cleanup+" --yes", "")
		}
	}
	if err != nil {
		return err
	}
	return eventually(ctx, func() error { return errors.Join(r.administer(ctx, "status", "OK"), r.take(ctx, "a", "channel_bytes")) })
}

// eventually retries check for two minutes, and returns its last error.
func eventually(ctx context.Context, check func() error) error {
	err := check()
	for deadline := time.Now().Add(2 * time.Minute); err != nil && ctx.Err() == nil && time.Now().Before(deadline); err = check() {
		time.Sleep(time.Second)
	}
	return err
}
