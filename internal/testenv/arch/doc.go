// Package arch contains only tests. They enforce the module's architecture:
//
//  1. Packages are grouped into parts by path. A package may import only the parts that
//     arrows_test.go allows. For example, the state machine must not import package query.
//  2. Pure packages use no clock, randomness, goroutines, channels, locks, I/O, logging or contexts.
//     They import only the packages listed in pure_test.go.
//  3. Map iteration order never affects a pure package's output. Ranging over a map requires an
//     "order-free: REASON" comment.
//  4. Only a few packages contain logic that depends on an object's kind.
//  5. Importing the client or the API pulls in only the modules listed in light_test.go. The
//     client-only module requires each module that they import directly.
//  6. Only commands, tests and examples import the OpenTelemetry SDK.
//  7. The root module does not depend on the test and examples modules, and they do not raise its
//     dependency versions.
//  8. The client and coordtest type-check for Windows and macOS. Both coordd and coordctl type-check
//     for macOS.
//  9. The server and node packages do not reinstantiate the state machine's generic tables.
//
// The packages under testdata deliberately break these rules, to prove that the tests detect
// violations.
package arch
