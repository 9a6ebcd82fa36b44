//go:build chromium

package console

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

const (
	manyLocks   = 100_000
	manyWaiters = 10_000
	lastPage    = manyWaiters / rowsPerPage
	rowsPerPage = 50
	hotLock     = "orders/054321"
)

// crowd lets ten clients hold manyLocks locks, and ten others wait manyWaiters times for hotLock. The
// first and the last waiter have the notes "first" and "last". It returns one of the holders.
func (c *cluster) crowd() *client.Client {
	c.t.Helper()
	var holders, waiters []*client.Client
	for i := range 10 {
		holders = append(holders, c.dial("checkout", fmt.Sprintf("web-%d", i+1)))
		waiters = append(waiters, c.dial("inventory", fmt.Sprintf("worker-%d", i+1)))
	}
	var locking errgroup.Group
	locking.SetLimit(2000)
	for i := range manyLocks {
		locking.Go(func() error {
			_, err := holders[i%len(holders)].Mutex(fmt.Sprintf("orders/%06d", i)).LockContext(c.ctx)
			return err
		})
	}
	testenv.Must(c.t, locking.Wait())

	c.enqueue(waiters[0], hotLock, "first")
	for i := range manyWaiters - 2 {
		// The wait ends with the test. awaitWaiting notices if it ends earlier.
		c.calls.Go(func() { _, _ = waiters[i%len(waiters)].Mutex(hotLock).LockContext(c.ctx) })
	}
	c.awaitWaiting(waiters[0], client.KindLock, hotLock, manyWaiters-1)
	c.enqueue(waiters[0], hotLock, "last")
	c.awaitReplication()
	return holders[0]
}

func TestManyLocksAndWaiters(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.crowd()
	b := openTab(t, c.follower())
	const rows = "#objects tbody tr"

	b.visit("/console/")
	b.want("#cluster", "10,000 waiting", "100,000 held")
	b.want("#pager", "1 to 50 of 100,000")
	b.wantCount(rows, rowsPerPage)
	b.want(rows+":nth-child(1)", hotLock, "10,000", "web-2")
	b.want(rows+":nth-child(2)", "orders/000000", "web-1")
	b.follow("#pager a", "Last")
	b.want("#pager", "99,951 to 100,000 of 100,000")
	b.want(rows+":last-child", "orders/099999", "web-10")

	b.submit("input[name=q]", "54321")
	b.wantCount(rows, 1)
	b.submit("input[name=q]", "/0543")
	b.want("#pager", "1 to 50 of 100")
	b.want(rows+":first-child", hotLock)
	b.follow("#pager a", "Next")
	b.want(rows+":last-child", "orders/054399")
	b.follow("#pager a", "Previous")

	b.follow("#objects a", hotLock)
	b.want("#holders", "web-2")
	b.wantCount("#waiters tbody tr", rowsPerPage)
	b.want("#waiters tbody tr:first-child", "1. worker-1", "first")
	b.follow("#pager a", "Last")
	b.want("#pager", "9,951 to 10,000 of 10,000")
	b.wantCount("#waiters tbody tr", rowsPerPage)
	b.want("#waiters tbody tr:last-child", "10,000. worker-1", "last")
	b.emulate(narrow, light)
	b.wantNoSidewaysScrolling("the last page of the queue")

	b.follow("nav a", "Waits")
	b.want("#graph svg", hotLock, "web-2")
}
