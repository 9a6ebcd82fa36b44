// Package clitest has fixtures for the tests of coordctl and its packages: gRPC servers that stand in for
// nodes, and process namespaces. All of them skip the test under -short.
//
// It imports neither the server nor a package of coordctl, so each of these packages can use it in its tests
// without linking a server.
package clitest
