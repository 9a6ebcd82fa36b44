// Package testenv lets tests declare what they require from the host. These requirements divide the
// tests into two tiers: quick tests and system tests.
//
// `make test` passes -short to run only the quick tests. Quick tests need nothing but Go and are
// unaffected by system load. They do not start processes or open ports, and they use testing/synctest
// instead of waiting in real time. All other tests call [System] and run under `make test-system`.
//
// The subpackages provide fixtures shared by the main, test and examples modules.
package testenv
