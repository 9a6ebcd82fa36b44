// Package console tests the web console in headless Chromium against three-node coordd clusters. It also
// takes the screenshots for the manual and measures the console's overhead on a node.
//
//	make test-console
//	make screenshots CONSOLEFLAGS='-every-page /tmp/pages'
//	make bench-console CONSOLEFLAGS='-rounds 1 -window 4s'
//
// The tests require the build tag chromium, so that other test runs do not compile the browser driver.
// They use the browser specified by $CHROMIUM, or look for chromium in $PATH. If no browser is found,
// the tests are skipped. When $CI is set, they fail instead.
//
// A test also fails if a page sends a request to another host, opens a dialog, or logs an error or warning
// to the browser console. Tests that need no browser are in internal/frontend/console.
package console
