//go:build onetcd

package engine

import (
	"testing"

	"coordd.dev/coordtest"
	"coordd.dev/coordtest/onetcd"
)

func newEtcd(t testing.TB) coordtest.Option {
	t.Helper()
	return onetcd.New(t)
}
