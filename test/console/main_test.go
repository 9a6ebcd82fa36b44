//go:build chromium

package console

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"coordd.dev/internal/testenv"
)

const (
	patience     = 2 * time.Minute // for one step; it only ends a test that hangs
	pollInterval = 50 * time.Millisecond
)

var stopChromium = func() {}

// startChromium starts the browser that all tests share, with a new profile. TestMain stops it.
var startChromium = sync.OnceValues(func() (context.Context, error) {
	path, err := findChromium()
	if err != nil {
		return nil, err
	}
	// chromedp turns the sandbox off for root only.
	allocator, stopAllocator := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.StartTimeout(patience), chromedp.DisableGPU,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		chromedp.Flag("disable-lcd-text", true), chromedp.Flag("hide-scrollbars", true),
		// Most of these start further processes for each window or page.
		chromedp.Flag("disable-features", "Translate,InitialWebUI,WebUIReloadButton,WebUIOmniboxPopup,WebUIOmniboxAimPopup,"+
			"PreloadTopChromeWebUI,SpareRendererForSitePerProcess,BackForwardCache"),
	)...)
	ctx, stop := chromedp.NewContext(allocator)
	stopChromium = func() { stop(); stopAllocator() }
	return ctx, chromedp.Do(ctx)
})

func findChromium() (string, error) { return exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium")) }

func TestMain(m *testing.M) {
	code, err := runTests(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func runTests(m *testing.M) (code int, err error) {
	defer func() { stopChromium() }()
	// The tests mostly wait for the next update of a page. The flag -parallel still overrides this.
	if err := flag.Set("test.parallel", "3"); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// need skips a test for which something is not installed, or fails it if CI is set.
func need(t testing.TB, missing error, advice string) {
	t.Helper()
	if missing != nil {
		testenv.Missing(t, "%v; %s", missing, advice)
	}
}

// eventually calls check until it returns nil. If that takes too long, the test fails with the last error.
func eventually(t testing.TB, check func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for err := check(); err != nil; err = check() {
		if now := <-tick.C; now.After(deadline) {
			t.Fatalf("after %v: %v", patience, err)
		}
	}
}

// pause lets time pass for a scene or a measurement, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
