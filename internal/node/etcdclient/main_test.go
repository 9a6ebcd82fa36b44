package etcdclient

import (
	"testing"
	_ "unsafe" // for go:linkname
)

// Each clientv3 watch waits on this channel, which is never closed. It is created outside any synctest
// bubble, so it would stop virtual time. A nil channel behaves the same without that effect.
//
//go:linkname neverDone go.etcd.io/etcd/client/v3.valCtxCh
var neverDone chan struct{}

func TestMain(m *testing.M) {
	neverDone = nil
	m.Run()
}
