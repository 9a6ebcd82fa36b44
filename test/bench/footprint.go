package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

const rewrittenBytes = 32 << 10

// measureFootprint measures the peak resident memory of a single node with the default settings.
func (b *bench) measureFootprint(ctx context.Context) error {
	t := table{texts: 1}
	t.add("coordd", "MiB while one 32 KiB value is rewritten", "MiB with 500 MiB of values")
	for _, build := range append([]build{{name: presentBuild, coordd: b.coordd}}, b.otherNodes...) {
		peaks, err := b.footprintOf(ctx, build.coordd)
		if err != nil {
			return fmt.Errorf("%s: %w", build.name, err)
		}
		t.add(append([]string{build.name}, peaks...)...)
	}
	t.print(b.text)
	return nil
}

func (b *bench) footprintOf(ctx context.Context, coordd string) (peaks []string, err error) {
	dir, err := b.newDir("footprint")
	if err != nil {
		return nil, err
	}
	d, err := daemons.Start(ctx, coordd, dir, 1)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Stop(), os.RemoveAll(dir)) }()
	c, err := client.Dial(ctx, d.Target(), client.WithInsecure(), client.WithTTL(time.Minute))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for _, stored := range []int64{0, 500 << 20} {
		err := errors.Join(
			storeValues(ctx, c, stored/rewrittenBytes, func(i int64) (string, int64) { return fmt.Sprint("values/", i/8), i }),
			rewrite(ctx, c, "rewritten", 2<<30/rewrittenBytes), // long enough for collections and a snapshot
		)
		usage, failed := d.Nodes()[0].Usage()
		if err = errors.Join(err, failed); err != nil {
			return nil, err
		}
		peaks = append(peaks, formatCount(float64(usage.PeakMemory>>20)))
	}
	return peaks, nil
}

// rewrite stores one map entry n times, which grows the log but not the state.
func rewrite(ctx context.Context, c *client.Client, name string, n int64) error {
	return storeValues(ctx, c, n, func(int64) (string, int64) { return name, 0 })
}

// storeValues stores n values of rewrittenBytes each.
func storeValues(ctx context.Context, c *client.Client, n int64, where func(i int64) (name string, key int64)) error {
	var next atomic.Int64
	value := make([]byte, rewrittenBytes)
	return inParallel(16, func(int) (err error) {
		for i := next.Add(1); i <= n && err == nil; i = next.Add(1) {
			name, key := where(i)
			err = client.NewMap[int64, []byte](c, name, client.WithCodec(client.Raw())).StoreContext(ctx, key, value)
		}
		return err
	})
}

func resetPeakMemory(pid int) error {
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
		return fmt.Errorf("reset peak memory: %w", err)
	}
	return nil
}
