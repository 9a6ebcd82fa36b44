//go:build chromium

package console

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/url"
	"sync/atomic"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// The objects of the shop that tests and screenshots refer to.
const (
	orderLock   = "orders/42"
	stockLock   = "stock/sku-1187"
	stagingLock = "deploy/staging"
	emailQueue  = "emails"
	deadEmails  = "emails/dead"
)

func objectPath(kind, name string) string {
	return "/console/object?" + url.Values{"kind": {kind}, "name": {name}}.Encode()
}

// deadlock lets checkout on web-1 and inventory on worker-3 each wait for the lock that the other holds.
// The cluster cannot refuse this, because the calls do not carry the contexts of the holds. The channel
// gets the hold that inventory waits for.
func (c *cluster) deadlock() (checkout *client.Client, order *client.Hold, granted <-chan *client.Hold) {
	c.t.Helper()
	checkout, inventory := c.dial("checkout", "web-1"), c.dial("inventory", "worker-3")
	order = c.lock(checkout, orderLock, "confirm order")
	c.lock(inventory, stockLock, "recount stock")
	c.enqueue(checkout, stockLock, "reserve items")
	granted = c.enqueue(inventory, orderLock, "mark backorder")
	c.awaitCycle()
	return checkout, order, granted
}

// refusedDeadlock lets two clients lock accounts/7 and accounts/9 in opposite orders. The calls carry the
// contexts of the holds, so the cluster refuses the last one. Afterwards both locks are free.
func (c *cluster) refusedDeadlock() {
	c.t.Helper()
	payouts, refunds := c.dial("payouts", "billing-1"), c.dial("refunds", "billing-2")
	seven, nine := c.lock(payouts, "accounts/7", "payout"), c.lock(refunds, "accounts/9", "refund")
	done := make(chan error, 1)
	c.calls.Go(func() {
		done <- payouts.Mutex("accounts/9").Do(seven.Context(), func(context.Context, client.Token) error { return nil })
	})
	c.awaitWaiting(payouts, client.KindLock, "accounts/9", 1)
	if _, err := refunds.Mutex("accounts/7").LockContext(nine.Context()); !errors.Is(err, client.ErrDeadlock) {
		c.t.Fatalf("the call that closes the cycle: %v, want a deadlock", err)
	}
	testenv.Must(c.t, nine.Unlock(c.ctx), receive(c.t, done, "the first client"), seven.Unlock(c.ctx))
}

// chain makes waits that end by themselves: two deployments wait for a third, which waits for a migration.
func (c *cluster) chain() {
	c.t.Helper()
	c.lock(c.dial("migrate", "db-admin-1"), "db/schema", "migration 0142")
	deployer := c.dial("deploy", "ci-1")
	c.lock(deployer, "deploy/prod", "release v2.14.0")
	c.enqueue(deployer, "db/schema", "check schema")
	c.enqueue(c.dial("deploy", "ci-2"), "deploy/prod", "release v2.14.1")
	c.enqueue(c.dial("deploy", "ci-3"), "deploy/prod", "rotate certificates")
}

// deadLetters makes the queue of emails, and lets its receiver reject one email for each reason.
func (c *cluster) deadLetters(reasons ...string) *client.Chan[string] {
	c.t.Helper()
	emails := client.NewChan[string](c.dial("mailer", "worker-1"), emailQueue, 1000)
	testenv.Must(c.t, emails.SetRetryPolicy(c.ctx, client.RetryPolicy{MaxAttempts: 5, Backoff: 10 * time.Second, DeadLetter: deadEmails}))
	for i, reason := range reasons {
		testenv.Must(c.t, emails.SendContext(c.ctx, fmt.Sprintf("receipt for order %d", 17+i)))
		d, err := emails.RecvAck(c.ctx)
		testenv.Must(c.t, err)
		testenv.Must(c.t, d.Reject(c.ctx, errors.New(reason)))
	}
	return emails
}

// A shop is the state of a cluster in which every page of the console has something to show.
type shop struct {
	*cluster
	checkout *client.Client // a party to the deadlock
	runners  []*client.Client
	workers  []*client.Client
}

func (c *cluster) openShop() *shop {
	c.t.Helper()
	s := &shop{cluster: c}
	c.refusedDeadlock()
	s.checkout, _, _ = c.deadlock()
	c.enqueue(c.dial("checkout", "web-2"), orderLock, "change address")
	c.chain()
	emails := c.deadLetters("550 mailbox unavailable", "template receipt-v3 not found", "552 message too large")
	for i := range 12 {
		testenv.Must(c.t, emails.SendContext(c.ctx, fmt.Sprintf("receipt for order %d", 30+i)))
	}
	for i := range 4 {
		s.runners = append(s.runners, c.dial("deploy", fmt.Sprintf("ci-%d", 4+i)))
		s.workers = append(s.workers, c.dial("export", fmt.Sprintf("worker-%d", 4+i)))
		testenv.Must(c.t, c.lock(s.runners[i], stagingLock, fmt.Sprintf("build %d", 5310+i)).Unlock(c.ctx))
	}
	_, err := c.dial("report", "worker-2").Semaphore("exports", 3, client.WithNote("yearly report")).AcquireHold(c.ctx, 1)
	testenv.Must(c.t, err)
	_, err = c.dial("scheduler", "cron-1").Election("scheduler").Campaign(c.ctx, "cron-1:8080")
	testenv.Must(c.t, err)
	testenv.Must(c.t, s.workers[0].Limiter("mail/outbound", 0.5, 1000).WaitN(c.ctx, 600))
	testenv.Must(c.t, client.NewChan[string](s.checkout, "thumbnails", 500).SendAfter(c.ctx, "sku-1187.jpg", time.Hour))
	c.awaitReplication()
	return s
}

// work keeps the clients of the shop busy until the test ends.
func (s *shop) work() {
	began := time.Now()
	var builds atomic.Int64
	for _, runner := range s.runners {
		s.repeat(func() error {
			lock := runner.Mutex(stagingLock, client.WithNote(fmt.Sprintf("build %d", 5313+builds.Add(1))))
			return lock.Do(s.ctx, func(context.Context, client.Token) error { return s.busy(5 * time.Second) })
		})
	}
	for _, worker := range s.workers {
		exports := worker.Semaphore("exports", 3, client.WithNote("CSV export"))
		s.repeat(func() error {
			return exports.Do(s.ctx, 1, func(context.Context) error { return s.busy(3 * time.Second) })
		})
	}
	payments := s.dial("payments", "billing-3").Limiter("api/payments", 5, 20)
	s.repeat(func() error { return payments.WaitN(s.ctx, 4) })
	for i := range 6 {
		web := s.dial("cart", fmt.Sprintf("web-%d", 3+i))
		s.repeat(func() error {
			cart := web.Mutex(fmt.Sprintf("carts/%d", 9000+rand.N(40)), client.WithNote("update cart"))
			err := cart.Do(s.ctx, func(context.Context, client.Token) error { return s.busy(150 * time.Millisecond) })
			// The load rises and falls, so that the charts have a shape.
			idle := 1.1 + math.Cos(time.Since(began).Seconds()/25)
			return errors.Join(err, s.busy(time.Duration(idle*float64(400*time.Millisecond))))
		})
	}
}

// busy takes a random time with the given mean.
func (s *shop) busy(mean time.Duration) error {
	pause(s.ctx, mean/3+rand.N(mean*4/3))
	return s.ctx.Err()
}

// A view is a page of the console.
type view struct {
	name, path string
	says       string // a part of its text
}

// views returns a page of each kind. It takes the address of a confirmation from the link to it.
func (s *shop) views(b *tab) []view {
	b.t.Helper()
	session := string(s.checkout.Session().ID)
	b.visit(objectPath("lock", orderLock))
	release := eval[string](b, `() => document.querySelector('a[href^="/console/release"]').getAttribute("href")`)
	b.visit(objectPath("channel", emailQueue))
	letter := eval[string](b, `() => document.querySelector("#dead-letters a").getAttribute("href")`)
	b.visit("/console/jobs?name=" + emailQueue)
	job := eval[string](b, `() => document.querySelector("#jobs a").getAttribute("href")`)
	return []view{
		{"objects", "/console/", "A deadlock"},
		{"objects-none", "/console/?q=nothing", "No matching objects"},
		{"lock", objectPath("lock", stagingLock), "Recent holds"},
		{"lock-deadlocked", objectPath("lock", orderLock), "change address"},
		{"semaphore", objectPath("semaphore", "exports"), "yearly report"},
		{"election", objectPath("election", "scheduler"), "cron-1"},
		{"limiter", objectPath("limiter", "mail/outbound"), "mail/outbound"},
		{"queue", objectPath("channel", emailQueue), "550 mailbox unavailable"},
		{"graph", "/console/graph", "Deadlock"},
		{"limiters", "/console/limiters", "mail/outbound"},
		{"queues", "/console/queues", deadEmails},
		{"sessions", "/console/sessions", "db-admin-1"},
		{"session", "/console/session?id=" + session, stockLock},
		{"usage", "/console/usage?prefix=emails/", "channel_bytes"},
		{"letter", letter, "receipt for order 17"},
		{"jobs", "/console/jobs?name=" + emailQueue, "receipt for order 41"},
		{"job", job, "Remove the job"},
		{"members", "/console/members", "healthy"},
		{"activity", "/console/activity", "Commits"},
		{"revoke", "/console/revoke?id=" + session, "Revoke the session"},
		{"release", release, "Release the hold"},
		{"redrive", "/console/redrive?name=" + emailQueue, "Send them back"},
		{"signin", "/console/signin", "Token"},
	}
}
