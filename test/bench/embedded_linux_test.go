package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

var embeddedMiB = flag.Int("embedded-mib", 1024, "size of the values in BenchmarkEmbeddedLargeState")

func mustSucceed(b *testing.B, errs ...error) {
	b.Helper()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
}

// lockAndUnlock uses a new lock each time, so that it cannot be delegated to the client.
func lockAndUnlock(ctx context.Context, c *client.Client) error {
	hold, err := c.Mutex(fmt.Sprint("probe/", time.Now().UnixNano())).LockContext(ctx)
	if err != nil {
		return err
	}
	return hold.Unlock(ctx)
}

// BenchmarkEmbeddedLargeState stores, saves and restores 1 GiB of values. It also stops a follower until
// that follower needs etcd's snapshot. It fails if a client with the default TTL loses its lock. A restore
// starts without sessions, so the client acquires a new lock after it. The run needs 12 GB of memory and
// 12 GB of disk:
//
//	go test ./test/bench -run '^$' -bench EmbeddedLargeState -benchtime 1x -timeout 30m -v
func BenchmarkEmbeddedLargeState(b *testing.B) {
	ctx := b.Context()
	r := &backupRun{
		coordctl: daemons.BuildForTest(b, daemons.CoordctlPackage), file: filepath.Join(b.TempDir(), "backup"),
		values: *embeddedMiB<<20/backupValueBytes + 1, cluster: daemons.StartForTest(b, nodes, "--engine", "etcd"),
	}
	snapshot := func(args ...string) func() error {
		return func() error {
			_, err := r.snapshot(ctx, args...)
			return err
		}
	}
	holder, hold := holdLock(b, r.cluster, "before")
	measureNodes(b, r.cluster, holder, "store", func() error { return r.eachValue(ctx, true) })
	measureNodes(b, r.cluster, holder, "save", snapshot("save"))
	leader, err := r.cluster.Leader(ctx)
	mustSucceed(b, err)
	follower := r.cluster.Nodes()[(slices.Index(r.cluster.Nodes(), leader)+1)%nodes]
	mustSucceed(b, follower.Kill())
	for range 1500 { // more entries than etcd keeps in memory
		mustSucceed(b, lockAndUnlock(ctx, holder))
	}
	measureNodes(b, r.cluster, holder, "catch up", func() error { return errors.Join(follower.Start(), follower.AwaitReady(ctx)) })
	mustSucceed(b, hold.Err(), hold.Unlock(ctx), holder.Close(), r.cluster.Stop())
	for _, n := range r.cluster.Nodes() {
		mustSucceed(b, os.RemoveAll(n.Data))
	}

	r.cluster = daemons.StartForTest(b, nodes, "--engine", "etcd")
	measureNodes(b, r.cluster, nil, "restore", snapshot("restore", "--old-cluster-gone"))
	holder, hold = holdLock(b, r.cluster, "after")
	measureNodes(b, r.cluster, holder, "compare", func() error { return r.eachValue(ctx, false) })
	mustSucceed(b, hold.Err(), hold.Unlock(ctx), holder.Close())
}

func holdLock(b *testing.B, cluster *daemons.Cluster, name string) (*client.Client, *client.Hold) {
	c, err := client.Dial(b.Context(), cluster.Target())
	mustSucceed(b, err)
	hold, err := c.Mutex(name).LockContext(b.Context())
	mustSucceed(b, err)
	return c, hold
}

// measureNodes runs a step and logs each node's peak usage. If c is not nil, it also logs the longest
// lock/unlock cycle.
func measureNodes(b *testing.B, cluster *daemons.Cluster, c *client.Client, name string, step func() error) {
	var (
		peaks    [nodes]peakMiB
		longest  time.Duration
		sampling sync.WaitGroup
	)
	ctx, stop := context.WithCancel(b.Context())
	sampling.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			for i, n := range cluster.Nodes() {
				peaks[i].sample(n)
			}
		}
	})
	sampling.Go(func() {
		for ; c != nil && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			began := time.Now()
			if err := lockAndUnlock(b.Context(), c); err != nil {
				b.Errorf("%s: %v", name, err)
			}
			longest = max(longest, time.Since(began))
		}
	})
	began := time.Now()
	err := step()
	stop()
	sampling.Wait()
	b.Logf("%s: %.1f s, longest cycle %.2f s, peak MiB %+v", name, time.Since(began).Seconds(), longest.Seconds(), peaks)
	mustSucceed(b, err)
}

// peakMiB is a node's peak usage. Unlike anonymous, rss includes the mapped database, which the kernel can evict.
type peakMiB struct{ rss, anonymous, database, disk int64 }

// sample ignores errors, because processes and files come and go.
func (p *peakMiB) sample(n *daemons.Node) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	for field, peak := range map[string]*int64{"VmRSS:": &p.rss, "RssAnon:": &p.anonymous} {
		var kib int64
		_, rest, _ := strings.Cut(string(status), field)
		_, _ = fmt.Sscan(rest, &kib)
		*peak = max(*peak, kib>>10)
	}
	var total int64
	_ = filepath.Walk(n.Data, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			total += info.Size()
			if info.Name() == "db" {
				p.database = max(p.database, info.Size()>>20)
			}
		}
		return nil
	})
	p.disk = max(p.disk, total>>20)
}
