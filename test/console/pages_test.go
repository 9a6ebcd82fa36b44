//go:build chromium

package console

import (
	"errors"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// This file tests what must hold for every page.

// audit returns the violations of the rules of axe-core, which include its best practices.
const audit = `async () => (await axe.run({resultTypes: ["violations"], preload: false})).violations.map(
	v => v.id + ": " + v.help + ": " + v.nodes.slice(0, 3).map(n => n.html + " " + n.failureSummary).join("; "))`

func readAxe(t *testing.T) string {
	t.Helper()
	axe, err := os.ReadFile("testdata/axe/node_modules/axe-core/axe.min.js")
	need(t, err, "`make test-console` installs axe-core with npm")
	return string(axe)
}

// freeze pauses the updates of a page, so that a check sees one state.
func (b *tab) freeze() {
	b.t.Helper()
	eval[chromedp.Void](b, `() => document.getElementById("pause")?.click()`)
}

func TestAccessibility(t *testing.T) {
	t.Parallel()
	axe := readAxe(t)
	c, b := signedInTab(t)
	views := c.openShop().views(b)
	b.expectFailedRequests()
	views = append(views, view{"problem", "/console/session?id=none", "session id"})
	for _, v := range views {
		b.load(v.path)
		b.want("main", v.says)
		b.freeze()
		b.wantAccessible(axe, v.name)
	}
}

// wantAccessible runs axe-core on the page, and leaves the window narrow and dark.
func (b *tab) wantAccessible(axe, name string) {
	b.t.Helper()
	run(b, chromedp.Evaluate[chromedp.Void](axe))
	// Each rule runs at both widths, and each rule about colors in both schemes.
	b.emulate(wide, light)
	for _, violation := range eval[[]string](b, audit) {
		b.t.Errorf("%s, wide and light: %s", name, violation)
	}
	b.emulate(narrow, dark)
	for _, violation := range eval[[]string](b, audit) {
		b.t.Errorf("%s, narrow and dark: %s", name, violation)
	}
}

// wantNoSidewaysScrolling checks the width of the page. A drawing may scroll within its own box.
func (b *tab) wantNoSidewaysScrolling(name string) {
	b.t.Helper()
	if excess := eval[int](b, overflow); excess > 0 {
		b.t.Errorf("%s is %d pixels wider than the screen", name, excess)
	}
}

const overflow = `() => document.documentElement.scrollWidth - document.documentElement.clientWidth`

func TestNarrowScreen(t *testing.T) {
	t.Parallel()
	c, b := signedInTab(t)
	s := c.openShop()
	long := strings.Repeat("W", 250) // without a place to break the line
	holder := c.dial(long[:60], long[:60])
	c.lock(holder, long, long)
	c.enqueue(s.checkout, long, long)
	testenv.Must(t, client.NewChan[string](holder, long, 1).SendContext(c.ctx, ""), holder.Limiter(long, 0.001, 1).Wait(c.ctx))
	c.awaitReplication()
	b.emulate(narrow, light)
	for _, v := range append(s.views(b),
		view{"long lock", objectPath("lock", long), long},
		view{"long session", "/console/session?id=" + string(holder.Session().ID), long[:60]},
		view{"long revoke", "/console/revoke?id=" + string(holder.Session().ID), long[:60]},
	) {
		b.visit(v.path)
		b.want("main", v.says)
		b.wantNoSidewaysScrolling(v.name)
	}
}

func TestTextsOfClientsStayText(t *testing.T) {
	t.Parallel()
	const (
		name   = `<script>alert("name")</script>`
		note   = `it's "quoted" "><img src=x onerror=alert('note')> &amp; </svg></table>`
		host   = `<b id="planted">`
		reason = `</td><img src=x onerror="alert('reason')">`
	)
	c := startCluster(t)
	holder, waiter := c.dial(note, host), c.dial(name, "web-2")
	session := string(holder.Session().ID)
	c.awaitReplication()
	pages := []struct {
		path, selector string
		says           []string
	}{
		{"/console/?q=" + url.QueryEscape(name), "#objects", []string{name, note, host}},
		{objectPath("lock", name), "#live:has(#timeline svg, #history)", []string{note, host}},
		{"/console/graph", "#graph svg", []string{name, host}},
		{"/console/session?id=" + session, "#live", []string{name, note, host}},
		{objectPath("channel", emailQueue), "#dead-letters", []string{reason}},
	}
	// These tabs are open before the texts exist, so they get them in an update.
	var tabs []*tab
	for _, p := range pages {
		b := openTab(t, c.follower())
		b.watch(p.path)
		tabs = append(tabs, b)
	}
	testenv.Must(t, c.lock(holder, name, note).Unlock(c.ctx))
	c.lock(holder, name, note)
	c.enqueue(waiter, name, note+"\r\n\r\nevent: end\ndata:\n\n") // this would end the stream if it were not a text
	c.deadLetters(reason)

	for i, p := range pages {
		b := tabs[i]
		b.await(p.selector, p.says...)
		b.wantNoPlantedElement()
		b.visit(p.path)
		b.want(p.selector, p.says...)
		b.wantNoPlantedElement()
	}
	b := tabs[0]
	if got := eval[string](b, `() => document.querySelector("input[name=q]").value`); got != name {
		t.Errorf("the search field has %q, want %q", got, name)
	}
	b.follow("#objects a", name)
	b.want("h1", name)
	b.follow("#holders a", "Release")
	b.want("#confirm", name, note, host)
	b.wantNoPlantedElement()
}

func (b *tab) wantNoPlantedElement() {
	b.t.Helper()
	b.wantCount("body script, img, #planted, [onerror]", 0)
}

// The checks of the other tests must notice the faults that they are for.
func TestChecksNoticeFaults(t *testing.T) {
	t.Parallel()
	axe := readAxe(t)
	c := startCluster(t)
	b := openTab(t, c.leader())
	b.visit("/console/members")
	b.freeze()
	eval[chromedp.Void](b, `other => {
		document.querySelector("main").insertAdjacentHTML("beforeend", '<input id="unlabeled"><p style="color: red">');
		document.getElementById("unlabeled").style.width = "2000px";
		document.body.append(Object.assign(document.createElement("a"), {href: other, id: "other", textContent: "other"}));
		setTimeout(() => { throw new Error("planted exception"); });
	}`, "http://"+c.follower().Admin+"/console/")

	if eval[int](b, overflow) <= 0 {
		t.Error("a wide element is not noticed")
	}
	run(b, chromedp.Evaluate[chromedp.Void](axe))
	if violations := eval[[]string](b, audit); !strings.Contains(strings.Join(violations, "\n"), "unlabeled") {
		t.Errorf("a field without a label is not noticed: %q", violations)
	}
	b.follow("#other", "other")
	b.freeze()
	run(b, chromedp.Navigate("about:blank"))
	var faults string
	eventually(t, func() error {
		faults += strings.Join(b.takeFaults(), "\n")
		for _, want := range []string{"Content Security Policy", "planted exception", "another host"} {
			if !strings.Contains(faults, want) {
				return errors.New("the faults lack " + want + ": " + faults)
			}
		}
		return nil
	})
}
