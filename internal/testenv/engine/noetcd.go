//go:build !onetcd

package engine

import (
	"testing"

	"coordd.dev/coordtest"
)

func newEtcd(t testing.TB) coordtest.Option {
	t.Helper()
	t.Fatal("COORDD_ENGINE=etcd: this test is built without etcd; run make test-etcd, or go test -tags onetcd")
	return nil
}
