// Package testenv lets tests declare what they require from the host, which divides them into two
// tiers.
//
// `make test` passes -short and runs the tests that require only Go and are unaffected by system
// load. These tests do not start processes or open ports, and they wait only in testing/synctest
// virtual time. All other tests call [System] and run under `make test-system`.
//
// The subpackages provide fixtures shared by the main, test and examples modules.
package testenv
