// Package testenv lets tests declare what they require from the host. These requirements divide the
// tests into two tiers: quick tests and system tests.
//
// `make test` passes -short to run only the quick tests. Quick tests need nothing but Go and are
// unaffected by system load. They do not start processes or open ports, and they use testing/synctest
// instead of waiting in real time. All other tests call [System] and run under `make test-system`.
//
// The package also has the helpers that tests in all modules share: [Must], [Eventually], [Log], [Process]
// and [Relay]. It imports only the standard library. The subpackages provide more specialized fixtures.
package testenv
