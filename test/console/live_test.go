//go:build chromium

package console

import (
	"testing"

	"github.com/chromedp/chromedp"

	"coordd.dev/internal/testenv"
)

// This file tests what changes in a page while it is open.

func TestDeadlockIsDrawn(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.chain()
	c.awaitReplication()
	b := openTab(t, c.follower())
	wantSameDocument := b.watch("/console/graph")
	b.await("#graph svg", "db/schema", "deploy/prod", "ci-1")
	b.wantCount("#graph .deadlock, #graph .figure-cycle, #refused", 0)

	_, order, granted := c.deadlock()
	c.enqueue(c.dial("checkout", "web-2"), orderLock, "")
	b.await("#graph .deadlock svg", "web-2")
	b.wantCount("#graph .deadlock", 1)
	b.want("#graph .deadlock figcaption", "Deadlock")
	const cycle = "#graph svg .figure-node.figure-cycle"
	b.wantCount(cycle, 4) // web-2 waits, but is no part of the cycle
	for _, name := range []string{"web-1", "worker-3", orderLock, stockLock} {
		b.want(cycle, name)
	}
	// The update must have made elements of SVG, and the style sheet must mark them.
	outlines := eval[[]string](b, `(...selectors) => selectors.map(selector => {
		const e = document.querySelector(selector);
		return e instanceof SVGElement && e.getBoundingClientRect().width > 0 ? getComputedStyle(e).stroke : "";
	})`, cycle+" rect", "#graph .figure-node:not(.figure-cycle) rect")
	if outlines[0] == "" || outlines[1] == "" || outlines[0] == outlines[1] {
		t.Errorf("the outlines inside and outside the cycle are %q, want two colors", outlines)
	}

	list := openTab(t, c.leader())
	list.visit("/console/")
	list.await("#deadlocks", "A deadlock")

	c.refusedDeadlock()
	b.await("#refused svg", "billing-1", "billing-2", "accounts/7", "accounts/9")
	b.want("#refused figcaption", "Refused")

	testenv.Must(t, order.Unlock(c.ctx))
	receive(t, granted, "the grant that ends the deadlock")
	b.await("#graph:not(:has(.deadlock, .figure-cycle))")
	list.await("#live:not(:has(#deadlocks))")
	wantSameDocument()
}

func TestLeaderIsKilled(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	old := c.leader()
	onFollower, onLeader := openTab(t, c.follower()), openTab(t, old)
	onLeader.expectFailedRequests()
	wantSameMembers, wantSameObjects := onFollower.watch("/console/members"), onLeader.watch("/console/")
	row := func(name string) string {
		return "#" + eval[string](onFollower,
			`name => [...document.querySelectorAll("#members tbody tr")].find(r => r.cells[0].firstChild.textContent.trim() === name).id`, name)
	}
	onFollower.await(row(old.Name), "leader", "healthy")

	testenv.Must(t, old.Kill())
	onLeader.await(`body[data-live="lost"] #connection`, "connection", "lost")
	onFollower.await(row(old.Name), "not responding")
	onFollower.await("#majority", "2 of 3")
	eventually(t, func() error { // on a busy machine the first successor may not last
		successor := c.leader().Name
		if err := onFollower.contains(row(successor), "leader", "healthy"); err != nil {
			return err
		}
		return onFollower.contains("#cluster", "leader "+successor)
	})

	c.lock(c.dial("deploy", "ci-1"), "taken/meanwhile", "")
	testenv.Must(t, old.Start())
	onLeader.await(`body[data-live="on"] #objects`, "taken/meanwhile")
	onLeader.want("#connection", "Live")
	onFollower.await(row(old.Name), "healthy")
	onFollower.await("#live:not(:has(#majority))")
	wantSameMembers()
	wantSameObjects()
}

func TestUpdateKeepsFocusAndInput(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	holder := c.dial("checkout", "web-1")
	c.lock(holder, "a", "")
	c.lock(holder, "b", "")
	c.awaitReplication()
	b := openTab(t, c.follower())
	b.watch("/console/")

	b.fill("input[name=q]", "half a na")
	c.lock(holder, "c", "")
	b.await("#objects tbody tr:nth-child(3)")
	run(b, chromedp.KeyEvent("me"))
	if got := eval[string](b, `() => document.activeElement.value ?? "no field has the focus"`); got != "half a name" {
		t.Errorf("after an update the field has %q", got)
	}

	// A waiter moves the row of the focused link from the bottom to the top.
	eval[chromedp.Void](b, `() => document.querySelector("#objects tbody tr:last-child a").focus()`)
	c.enqueue(c.dial("checkout", "web-2"), "c", "")
	b.await("#objects tbody tr:first-child a:focus", "c")
	b.navigate(chromedp.KeyEvent("\r"))
	b.want("#waiters", "web-2")
}

func TestPauseClosesTheStream(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	node := c.follower()
	b, running := openTab(t, node), openTab(t, node)
	b.watch("/console/")
	running.watch("/console/")

	run(b, click("#pause", "Pause"))
	b.want(`body[data-live="paused"] #connection`, "Paused")
	begun := b.awaitStreams(0)
	// The page that is not paused shows that two updates have been due.
	holder := c.dial("checkout", "web-1")
	for _, name := range []string{"orders/1", "orders/2"} {
		c.lock(holder, name, "")
		running.await("#objects", name)
	}
	b.wantCount("#objects", 0)
	if n := b.awaitStreams(0); n != begun {
		t.Errorf("the paused page opened %d event streams", n-begun)
	}

	run(b, click("#pause", "Resume"))
	b.await(`body[data-live="on"] #objects`, "orders/1", "orders/2")
	b.awaitStreams(1)
}
