// Package onetcd runs a coordtest.Cluster on the etcd engine. Use it if your production cluster stores
// its log in etcd. It starts a single-member etcd server inside the test, with its data in a temporary
// directory.
//
//	cluster := coordtest.NewCluster(t, 3, onetcd.New(t))
//
// These tests run in real time and cannot use a testing/synctest bubble. When the leader is killed or
// partitioned, failover takes one to two seconds, because the leader's etcd lease must expire first.
//
// [coordtest.Cluster.Partition] also disconnects minority nodes from etcd, as if each node were
// colocated with an etcd member.
//
// This package is separate from coordtest so that other tests do not have to compile etcd.
package onetcd

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/coordtest"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

const (
	prefix       = "/coordtest/"
	leaseTTL     = time.Second // the shortest TTL that etcd supports
	startTimeout = 30 * time.Second
)

// New starts an etcd server and returns an option that makes a cluster use it. Each cluster needs its
// own server. When the test ends, the server stops after the cluster does.
func New(t testing.TB) coordtest.Option {
	t.Helper()
	return coordtest.WithEngine(&engine{server: etcdtest.Start(t), conns: make(map[string]conn)})
}

// engine implements coordtest.Engine.
type engine struct {
	server *etcdtest.Server

	mu     sync.Mutex
	conns  map[string]conn // by node name; running nodes only
	cutOff map[string]bool // nodes that cannot reach etcd
}

// A conn is a node's connection to etcd.
type conn struct {
	link   *etcdtest.Link
	client *clientv3.Client
}

func (c conn) setCut(cut bool) {
	if cut {
		c.link.Cut()
	} else {
		c.link.Mend()
	}
}

func (e *engine) Open(node raftstore.Member, _ []raftstore.Member, machine raftstore.Machine, logger *slog.Logger) (raftstore.Engine, error) {
	link := etcdtest.NewLink()
	c := conn{link, e.server.Client(link)}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if _, err := etcdlog.Found(ctx, c.client, prefix, "coordtest"); err != nil {
		return nil, fmt.Errorf("open log of %s: %w", node.ID, err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	c.setCut(e.cutOff[node.ID])
	e.conns[node.ID] = c
	return etcdlog.Open(etcdlog.Config{
		Client: c.client, Prefix: prefix, Self: node, Machine: machine, Logger: logger, TTL: leaseTTL, Compact: true,
	})
}

func (e *engine) Kill(node string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	_ = e.conns[node].client.Close() // always returns context.Canceled
	delete(e.conns, node)
}

func (e *engine) CutOff(nodes map[string]bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.cutOff = nodes
	for node, c := range e.conns {
		c.setCut(nodes[node])
	}
}
