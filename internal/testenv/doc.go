// Package testenv lets tests declare what they require from the host. These requirements divide the
// tests into two tiers: quick tests and system tests.
//
// `make test` passes -short to run only the quick tests. Quick tests need nothing but Go and are
// unaffected by system load. They do not start processes or open ports, and they use testing/synctest
// instead of waiting in real time. All other tests call [System] and run under `make test-system`.
//
// A synctest bubble uses virtual time, but goroutine scheduling is still nondeterministic. Call synctest.Wait
// before checking the effect of background work. If tests read the state through a shared helper, put the call
// in that helper.
//
// The package also has the helpers that tests in all modules share: [Must] checks errors, [Eventually] waits
// for a condition, [Log] collects output, [Start] runs a child process, and [StartRelay] injects TCP faults. It
// imports only the standard library. The subpackages provide more specialized fixtures; for example, package
// markdown selects a sample from the manual by page and heading.
package testenv
