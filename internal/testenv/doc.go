// Package testenv lets a test say what it needs from its machine, and so sorts the tests into two tiers.
//
// `make test` passes -short. It runs only tests that need nothing but Go and give the same result on any
// machine, however busy: they start no program, open no port, and wait only in the virtual time of
// testing/synctest. Every other test calls [System], and runs in `make test-system`.
//
// The packages below have fixtures that tests of the product share with the modules test and examples.
package testenv
