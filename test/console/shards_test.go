//go:build chromium

package console

import (
	"context"
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"coordd.dev/client"
)

// runWorker starts a worker of a set of shards, which leaves when stop is called.
func (c *cluster) runWorker(set string, n int, value string) (stop func()) {
	c.t.Helper()
	shards := c.dial("poller", fmt.Sprint("worker-", len(c.clients))).Shards(set, n)
	ctx, stop := context.WithCancel(c.ctx)
	c.calls.Go(func() {
		err := shards.Run(ctx, value, func(ctx context.Context, _ int, _ client.Token) error {
			<-ctx.Done()
			return nil
		})
		if ctx.Err() == nil {
			c.t.Errorf("a worker of %s: %v", set, err)
		}
	})
	return stop
}

func TestShards(t *testing.T) {
	t.Parallel()
	const name, value = `<b id="planted">&mail`, `"><img src=x onerror=alert('value')>`
	axe, c := readAxe(t), startCluster(t)
	b := openTab(t, c.follower())
	check := func(page string) {
		t.Helper()
		b.freeze()
		b.wantNoPlantedElement()
		b.wantAccessible(axe, page)
		b.wantNoSidewaysScrolling(page)
		if *everyPageDir != "" {
			writeImage(t, *everyPageDir, page+"-narrow-dark", run(b, chromedp.FullScreenshot(100)))
			b.emulate(wide, light)
			writeImage(t, *everyPageDir, page+"-wide-light", run(b, chromedp.FullScreenshot(100)))
		}
	}
	stopFirst, stopSecond := c.runWorker(name, 64, value), c.runWorker(name, 64, "10.0.0.2:8080")
	b.watch("/console/")
	b.await("#objects", name, "64 shards, 2 workers")
	b.wantCount("#objects tbody tr", 1)
	b.follow("#objects a", name)
	b.await("#live", "the set is balanced", value)
	check("shards")
	b.follow("#shards a", "63")
	b.want("#findings", "This is shard 63 of the set")
	b.follow("#findings a", name)

	stopFirst()
	stopSecond()
	b.await("#findings", "Nobody owns shards 0-63.", "No worker is running.")
	b.wantCount("#shards .danger", 64)
	check("shards-unowned")
	b.follow("#plain a", "the semaphore")
	b.want("#history", value)
	b.visit("/console/")
	b.want("#objects .unowned", "64 without an owner, no worker")
	check("objects-unowned")
}
