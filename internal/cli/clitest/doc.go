// Package clitest provides test fixtures for coordctl and its packages: fake gRPC nodes and PID
// namespaces. Every fixture skips the test in -short mode.
//
// The package imports neither the server nor any coordctl package, so tests can use it without
// creating an import cycle or linking the server.
package clitest
