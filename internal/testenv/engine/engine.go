// Package engine reads the COORDD_ENGINE environment variable to select the engine for a
// coordtest.Cluster. As with coordd, the value is raft (the default) or etcd. Use this package only in
// real-time tests, because etcd cannot run in a testing/synctest bubble.
//
// The etcd engine also requires the onetcd build tag, which `make test-etcd` sets:
//
//	COORDD_ENGINE=etcd go test -tags onetcd ./client
//
// If you use this package in another test, check that the Makefile's test-etcd target selects that test.
//
// Without the tag, the etcd server is left out of about twenty test binaries. This reduces their link
// time by a third.
package engine

import (
	"os"
	"testing"

	"coordd.dev/coordtest"
)

// FromEnv returns the engine for one cluster.
func FromEnv(t testing.TB) coordtest.Option {
	t.Helper()
	switch name := os.Getenv("COORDD_ENGINE"); name {
	case "", "raft":
		return coordtest.WithEngine(nil)
	case "etcd":
		return newEtcd(t)
	default:
		t.Fatalf("COORDD_ENGINE=%s: must be raft or etcd", name)
		return nil
	}
}
