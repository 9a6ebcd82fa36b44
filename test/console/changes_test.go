//go:build chromium

package console

import (
	"errors"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// This file tests signing in, and the changes that an operator makes. The pages are those of a follower,
// which has to pass each change and its principal to the leader.

// signedInTab starts a cluster with credentials, and signs in as the operator.
func signedInTab(t *testing.T) (*cluster, *tab) {
	t.Helper()
	c := startClusterWithCredentials(t)
	b := openTab(t, c.follower())
	b.signIn(c.tokens[operator])
	return c, b
}

// wantRevoked waits until the client of a hold knows that an operator took it away.
func wantRevoked(t *testing.T, h *client.Hold) {
	t.Helper()
	receive(t, h.Lost(), "the loss of "+h.Name())
	if lost, ok := errors.AsType[*client.LostError](h.Err()); !ok || lost.Reason != client.ReasonRevoked {
		t.Fatalf("the hold of %s ended with %v, want a revocation", h.Name(), h.Err())
	}
}

func TestRevokeSession(t *testing.T) {
	t.Parallel()
	c, b := signedInTab(t)
	checkout, order, granted := c.deadlock()
	session := string(checkout.Session().ID)
	c.awaitReplication()

	b.follow("nav a", "Sessions")
	b.follow("#sessions a.button", "web-1")
	b.want("#confirm", session, "web-1", "1 hold", "1 wait")
	b.want("#objects", orderLock, stockLock)
	testenv.Must(t, order.Err()) // so far the page has only asked

	b.follow("#confirm button", "Revoke")
	b.want("#result", session)
	wantRevoked(t, order)
	c.awaitAudit("RevokeSession", session)
	_ = order.Unlock(c.ctx) // the error says again that the hold is lost
	receive(t, granted, "the grant to the other client")
	b.visit(objectPath("lock", orderLock))
	b.await("#holders", "worker-3")
	b.want("#history tbody tr", "web-1")
}

func TestReleaseHold(t *testing.T) {
	t.Parallel()
	c, b := signedInTab(t)
	checkout, order, granted := c.deadlock()
	other := c.lock(checkout, "orders/43", "")
	c.awaitReplication()

	b.visit(objectPath("lock", orderLock))
	b.follow("#holders a", "Release")
	b.want("#confirm", orderLock, "web-1", "confirm order", "worker-3")
	testenv.Must(t, order.Err())

	b.follow("#confirm button", "Release")
	b.want("h1", "The hold is revoked")
	wantRevoked(t, order)
	c.awaitAudit("RevokeHold", "lock/"+orderLock)
	_ = order.Unlock(c.ctx) // the error says again that the hold is lost
	next := receive(t, granted, "the grant to the other client")
	if err := other.Err(); err != nil {
		t.Errorf("another hold of the same session has ended: %v", err)
	}

	// With the checkbox, the lock is free although its client does not give it back.
	granted = c.enqueue(c.dial("checkout", "web-2"), orderLock, "")
	c.awaitReplication()
	b.visit(objectPath("lock", orderLock))
	b.follow("#holders a", "Release")
	run(b, click("#confirm label", "End it now"))
	b.follow("#confirm button", "Release")
	b.want("main", "The hold has ended", "fencing tokens")
	receive(t, granted, "the grant to the third client")
	wantRevoked(t, next)
}

func TestSendDeadLettersBack(t *testing.T) {
	t.Parallel()
	c, b := signedInTab(t)
	emails := c.deadLetters("mailbox unavailable", "template not found", "message too large")
	c.awaitReplication()

	b.follow("nav a", "Queues")
	b.want("#queues tr", emailQueue, "3 in "+deadEmails)
	b.follow("#queues a", "Send back")
	b.want("#confirm", "3 dead letters", deadEmails)
	b.want("#dead-letters", "mailbox unavailable", "message too large")
	b.submit("input[name=count]", "2")
	b.want("#result", "2 of 2")
	c.awaitAudit("Redrive", emailQueue)

	for _, want := range []string{"receipt for order 17", "receipt for order 18"} {
		if got, _, err := emails.TryRecvContext(c.ctx); got != want || err != nil {
			t.Errorf("received %q, %v; want %q", got, err, want)
		}
	}
	b.follow("nav a", "Queues")
	b.await("#queues tr", emailQueue, "1 in "+deadEmails)
}

// tabTo presses Tab until an element with the text has the focus, and checks that the focus can be seen.
func (b *tab) tabTo(text string) {
	b.t.Helper()
	var passed []string
	for range 50 {
		run(b, chromedp.KeyEvent(kb.Tab))
		focused := eval[string](b, `() => { const e = document.activeElement; return e === document.body ? "" : (e.labels?.[0] ?? e).textContent; }`)
		if passed = append(passed, focused); !strings.Contains(focused, text) {
			continue
		}
		if eval[string](b, `() => getComputedStyle(document.activeElement).outlineStyle`) == "none" {
			b.t.Errorf("%q has the focus, but no outline", focused)
		}
		return
	}
	b.t.Fatalf("Tab does not reach %q, only %q", text, passed)
}

func TestRevokeByKeyboard(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	_, order, granted := c.deadlock()
	c.awaitReplication()
	b := openTab(t, c.follower())
	enter := chromedp.KeyEvent(kb.Enter)

	b.visit("/")
	b.tabTo("Sessions")
	b.navigate(enter)
	b.tabTo("Skip to content")
	run(b, enter)
	b.await("main:focus")
	b.tabTo("Revoke the session of web-1")
	b.navigate(enter)
	b.tabTo("End it now")
	run(b, chromedp.KeyEvent(" "))
	b.tabTo("Revoke the session")
	b.navigate(enter)

	b.want("#result", "has ended")
	receive(t, granted, "the grant to the other client")
	wantRevoked(t, order)
}

func TestWithoutJavaScript(t *testing.T) {
	t.Parallel()
	c := startClusterWithCredentials(t)
	s := c.openShop()
	b := openTab(t, c.follower())
	b.disableJavaScript()
	b.signIn(c.tokens[operator])
	for _, v := range s.views(b) {
		b.visit(v.path)
		b.want("main", v.says)
		b.wantCount("#pause:not([hidden]), body[data-live]", 0)
	}

	b.visit("/console/")
	b.submit("input[name=q]", "ORDERS")
	b.wantCount("#objects tbody tr", 1)
	c.lock(s.checkout, "orders/43", "")
	c.awaitReplication()
	eventually(t, func() error {
		b.follow("#reload", "Reload")
		return b.contains("#objects", orderLock, "orders/43")
	})

	b.follow("#objects a", orderLock)
	b.follow("#holders a", "Release")
	b.follow("#confirm button", "Release")
	c.awaitAudit("RevokeHold", orderLock)
	b.visit("/console/redrive?name=" + emailQueue)
	b.follow("#confirm button", "Send them back")
	b.want("#result", "3 of 3")
	b.follow("nav a", "Sessions")
	b.follow("#sessions a.button", "db-admin-1")
	b.follow("#confirm button", "Revoke")
	b.want("h1", "revoked")
	b.follow("header button", "Sign out")
	b.want("h1", "Sign in")
	if n := b.awaitStreams(0); n != 0 {
		t.Errorf("the pages opened %d event streams", n)
	}
}

func TestSignIn(t *testing.T) {
	t.Parallel()
	c := startClusterWithCredentials(t)
	c.deadlock()
	c.awaitReplication()
	token := c.tokens[operator]
	b := openTab(t, c.follower())
	b.expectFailedRequests()

	b.load(objectPath("lock", orderLock))
	b.want("h1", "Sign in")
	b.submit("input[name=token]", "a wrong token")
	b.want("#problem", "not recognized")
	b.submit("input[name=token]", token)
	b.want("#holders", "web-1") // the page that was asked for
	b.want("header", operator)
	if visible := eval[string](b, `() => document.cookie`); visible != "" {
		t.Errorf("scripts can read the cookies %q", visible)
	}
	cookies := b.cookies()
	if len(cookies) == 0 {
		t.Error("there is no cookie")
	}
	for _, cookie := range cookies {
		if strings.Contains(cookie.Value, token) || cookie.SameSite == "" || cookie.SameSite == "None" {
			t.Errorf("the cookie %s has the token, or goes to other sites: %+v", cookie.Name, cookie)
		}
	}

	b.awaitStreams(1)
	delete(c.tokens, operator)
	c.writeCredentials()
	b.await("h1", "Sign in")
	b.awaitStreams(0)
	b.load("/console/")
	if text := b.text("body"); !strings.Contains(text, "Sign in") || strings.Contains(text, orderLock) {
		t.Errorf("after the removal of the token, the console says: %s", text)
	}
}
