//go:build chromium

package console

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A screen is a size in CSS pixels.
type screen struct {
	name          string
	width, height int64
}

var (
	wide   = screen{"wide", 1200, 760}
	narrow = screen{"narrow", 360, 740}
)

// The values of prefers-color-scheme.
const (
	light = "light"
	dark  = "dark"
)

// A tab is a browser window with cookies of its own, for the console of one node.
type tab struct {
	t      testing.TB
	ctx    context.Context
	origin string

	mu           sync.Mutex
	faults       []string                   // fail the test at its end
	failuresOK   bool                       // see expectFailedRequests
	streams      map[network.RequestID]bool // the open event streams
	streamsBegun int
}

// openTab opens an empty, wide window. The end of the test closes it.
func openTab(t testing.TB, node *daemons.Node) *tab {
	t.Helper()
	browser, err := startChromium()
	testenv.Must(t, err)
	b := &tab{t: t, origin: "http://" + node.Admin, streams: map[network.RequestID]bool{}}
	ctx, closeTab := chromedp.NewContext(browser, chromedp.WithNewBrowserContext(), chromedp.WithListener(b.observe))
	b.ctx = ctx
	t.Cleanup(func() {
		for _, fault := range b.takeFaults() {
			t.Errorf("in the browser: %s", fault)
		}
		closeTab()
	})
	testenv.Must(t, chromedp.Do(ctx))
	// Only one window has the focus, and tests run in parallel.
	call(b, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	b.emulate(wide, light)
	return b
}

// observe is called for each event of the browser.
func (b *tab) observe(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	fault := func(format string, args ...any) { b.faults = append(b.faults, fmt.Sprintf(format, args...)) }
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if url := e.Request.URL; !strings.HasPrefix(url, b.origin+"/") && !strings.HasPrefix(url, "data:") {
			fault("a request to another host: %s", url)
		}
	case *network.EventResponseReceived:
		if e.Response.MimeType == "text/event-stream" {
			b.streams[e.RequestID] = true
			b.streamsBegun++
		}
	case *network.EventLoadingFinished:
		delete(b.streams, e.RequestID)
	case *network.EventLoadingFailed:
		delete(b.streams, e.RequestID)
	case *page.EventFrameNavigated:
		clear(b.streams)
	case *log.EventEntryAdded:
		serious := e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning
		if serious && !(b.failuresOK && e.Entry.Source == log.EntrySourceNetwork) {
			fault("%s: %s (%s)", e.Entry.Source, e.Entry.Text, e.Entry.URL)
		}
	case *runtime.EventExceptionThrown:
		details, _ := json.Marshal(e.ExceptionDetails) // it was decoded from JSON
		fault("an exception: %s", details)
	case *runtime.EventConsoleAPICalled:
		args, _ := json.Marshal(e.Args)
		fault("console.%s: %s", e.Type, args)
	case *page.EventJavascriptDialogOpening:
		fault("a dialog: %s", e.Message)
	}
}

// takeFaults returns and forgets what observe has found.
func (b *tab) takeFaults() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	faults := b.faults
	b.faults = nil
	return faults
}

// expectFailedRequests accepts from now on that the browser logs requests that fail or are refused.
func (b *tab) expectFailedRequests() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failuresOK = true
}

// awaitStreams waits until the page has n open event streams, and returns how many the tab has ever opened.
func (b *tab) awaitStreams(n int) (begun int) {
	b.t.Helper()
	eventually(b.t, func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if begun = b.streamsBegun; len(b.streams) != n {
			return fmt.Errorf("%d event streams are open, want %d", len(b.streams), n)
		}
		return nil
	})
	return begun
}

func try[T any](b *tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func run[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	result, err := try(b, action)
	testenv.Must(b.t, err)
	return result
}

// call sends a command of the DevTools protocol.
func call[P, R any](b *tab, command cdp.Command[P, R], params P) R {
	b.t.Helper()
	return run(b, func(ctx context.Context, target *chromedp.Target) (R, error) {
		return cdp.Call(ctx, target, command, params)
	})
}

// script calls a JavaScript function in the page. That also works while the page's own scripts are off.
func script[T any](function string, args ...any) chromedp.Action[T] {
	list, _ := json.Marshal(append([]any{}, args...)) // strings and numbers
	return chromedp.Evaluate[T](fmt.Sprintf("(%s)(...%s)", function, list), chromedp.EvalAwaitPromise)
}

func eval[T any](b *tab, function string, args ...any) T {
	b.t.Helper()
	return run(b, script[T](function, args...))
}

func (b *tab) emulate(s screen, scheme string) {
	b.t.Helper()
	run(b, chromedp.EmulateViewport(s.width, s.height))
	call(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
}

func (b *tab) disableJavaScript() {
	b.t.Helper()
	call(b, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
}

// load navigates to a path, and returns the status of the page.
func (b *tab) load(path string) int {
	b.t.Helper()
	return int(run(b, chromedp.NavigateResponse(b.origin+path)).Status)
}

// visit is load for a page that must be served.
func (b *tab) visit(path string) {
	b.t.Helper()
	if status := b.load(path); status != http.StatusOK {
		b.t.Fatalf("%s has the status %d: %s", path, status, b.text("body"))
	}
}

// navigate runs an action that leads to another page, and waits for that page.
func (b *tab) navigate(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	_, err := chromedp.RunResponse(ctx, action)
	testenv.Must(b.t, err)
}

// click clicks the first visible element that matches the selector and contains the text. It does not
// move the mouse, because an update may move the element meanwhile.
func click(selector, text string) chromedp.Action[chromedp.Void] {
	return script[chromedp.Void](`(selector, text) => {
		const e = [...document.querySelectorAll(selector)].find(e => e.textContent.includes(text) && e.checkVisibility());
		if (!e) throw new Error("no visible " + selector + " with the text " + text + " in: " + document.body.innerText);
		e.click();
	}`, selector, text)
}

// follow clicks a link or a button, and waits for the next page.
func (b *tab) follow(selector, text string) {
	b.t.Helper()
	b.navigate(click(selector, text))
}

// fill types a text into a field, in place of its content.
func (b *tab) fill(selector, text string) {
	b.t.Helper()
	eval[chromedp.Void](b, `selector => { const e = document.querySelector(selector); e.focus(); e.select(); }`, selector)
	run(b, chromedp.KeyEvent(text))
}

// submit fills in a field, presses Enter, and waits for the next page.
func (b *tab) submit(selector, text string) {
	b.t.Helper()
	b.fill(selector, text)
	b.navigate(chromedp.KeyEvent("\r"))
}

const textsScript = `selector => [...document.querySelectorAll(selector)].map(e => (e.innerText ?? e.textContent).replace(/\s+/g, " ").trim())`

// texts returns the text of each element that matches, with single spaces.
func (b *tab) texts(selector string) []string {
	b.t.Helper()
	return eval[[]string](b, textsScript, selector)
}

func (b *tab) text(selector string) string {
	b.t.Helper()
	return strings.Join(b.texts(selector), "\n")
}

// contains returns an error unless one element that matches has all parts in its text.
func (b *tab) contains(selector string, parts ...string) error {
	texts, err := try(b, script[[]string](textsScript, selector))
	if err != nil {
		return err
	}
next:
	for _, text := range texts {
		for _, part := range parts {
			if !strings.Contains(text, part) {
				continue next
			}
		}
		return nil
	}
	body, _ := try(b, script[[]string](textsScript, "body")) // only for the message
	return fmt.Errorf("no %s has %q; the page says: %.3000s", selector, parts, strings.Join(body, ""))
}

// want ends the test unless an element that matches has all parts in its text.
func (b *tab) want(selector string, parts ...string) {
	b.t.Helper()
	testenv.Must(b.t, b.contains(selector, parts...))
}

// await is want for a page that has yet to change.
func (b *tab) await(selector string, parts ...string) {
	b.t.Helper()
	eventually(b.t, func() error { return b.contains(selector, parts...) })
}

// wantCount checks how many elements match.
func (b *tab) wantCount(selector string, n int) {
	b.t.Helper()
	if got := b.texts(selector); len(got) != n {
		b.t.Fatalf("%d elements match %s, want %d: %.200q", len(got), selector, n, got)
	}
}

// watch opens a page and waits until it is live. The result checks that it was not loaded again since.
func (b *tab) watch(path string) (wantSameDocument func()) {
	b.t.Helper()
	b.visit(path)
	b.await(`body[data-live="on"]`)
	b.awaitStreams(1)
	const identity = `() => performance.timeOrigin`
	first := eval[float64](b, identity)
	return func() {
		b.t.Helper()
		if eval[float64](b, identity) != first {
			b.t.Error("the page was loaded again")
		}
	}
}

func (b *tab) signIn(token string) {
	b.t.Helper()
	b.visit("/console/signin")
	b.submit("input[name=token]", token)
	b.want(`form[action="/console/signout"]`)
}

func (b *tab) cookies() []*network.Cookie {
	b.t.Helper()
	return call(b, network.GetCookies, network.GetCookiesParams{}).Cookies
}
