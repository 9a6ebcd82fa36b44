package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// With this TTL, renewals are due every 3 s, and are retried after 900 ms.
const renewerTTL = 9 * time.Second

func TestOnlyQuietStreamsCarryRenewals(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(client.WithTTL(renewerTTL))
		h := must(c.Mutex("m").LockContext(t.Context()))(t)
		time.Sleep(50 * time.Millisecond) // the leader holds each renewal for 100 ms, to batch it
		for _, quiet := range []bool{false, true, true, true} {
			time.Sleep(renewerTTL / 3)
			wantEqual(t, "the renewal is on the stream", c.RenewsOnStream(), quiet)
		}
		testenv.Must(t, h.Unlock(t.Context()))
		time.Sleep(renewerTTL / 3)
		wantEqual(t, "the renewal after a call is on the stream", c.RenewsOnStream(), false)
	})
}

func TestRenewalOutlivesItsStream(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		c := cluster.Dial(client.WithTTL(renewerTTL), client.WrapConns(d.wrap))
		time.Sleep(renewerTTL/3 + 50*time.Millisecond)
		wantEqual(t, "the renewal is on the stream", c.RenewsOnStream(), true)
		before := c.Session().Deadline
		for _, conn := range d.conns {
			testenv.Must(t, conn.Close())
		}
		time.Sleep(500 * time.Millisecond)
		synctest.Wait()
		wantEqual(t, "the lease was extended", c.Session().Deadline.After(before), true)
	})
}
