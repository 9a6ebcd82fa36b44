// Package console tests the console in headless Chromium, against clusters of three coordd processes.
// It also makes the screenshots of the documents, and measures what the console costs a node.
//
//	make test-console
//	make screenshots CONSOLEFLAGS='-every-page /tmp/pages'
//	make bench-console CONSOLEFLAGS='-rounds 1 -window 4s'
//
// The files have the build tag chromium, so that other test runs do not compile the library that
// drives the browser. The browser is $CHROMIUM, or chromium on the PATH. Without it the tests are
// skipped, or fail if CI is set.
//
// Every test also fails if a page asks another host for anything, opens a dialog, or causes an error
// or a warning in the browser's console. The tests of internal/node/console cover what needs no browser.
package console
