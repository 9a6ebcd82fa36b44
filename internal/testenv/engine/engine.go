// Package engine chooses the engine of a coordtest.Cluster from the environment variable
// COORDD_ENGINE, as coordd does: raft, which is the default, or etcd. Use it in tests that run in
// real time; a testing/synctest bubble only supports raft.
//
// etcd also needs the build tag onetcd, which `make test-etcd` sets:
//
//	COORDD_ENGINE=etcd go test -tags onetcd ./client
//
// Without the tag, the test binaries of about twenty packages do not contain an etcd server and are
// linked in two thirds of the time.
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
