// Package arch contains only tests. They check the structure of the module:
//
//  1. Each package belongs to a part, by its path, and imports only the parts that arrows_test.go allows.
//  2. The pure packages have no clock, randomness, goroutine, channel, lock, I/O, logging or context. They
//     import only what pure_test.go lists.
//  3. No map order reaches the output of a pure package. A range over a map needs a comment
//     "order-free: REASON".
//  4. Only few packages depend on the kind of an object.
//  5. Programs that import the client or the API get only the modules that light_test.go lists.
//  6. Only commands, tests and examples import an SDK of OpenTelemetry.
//  7. The root module needs neither the module test nor examples, and they do not raise its versions.
//  8. The client and coordtest type-check for Windows and macOS, and both programs for macOS.
//  9. The server and the node do not compile the generic tables of the machine again.
//
// Packages below testdata break these rules, to show that the tests notice it.
package arch
