// Package coordtest runs a cluster of coordd nodes inside a test. Use it to test a program that
// uses package client, also while nodes fail, the network is partitioned or a lease is lost.
//
//	cluster := coordtest.NewCluster(t, 3)
//	c := cluster.Dial()
//	mu := c.Mutex("disk")
//
// The nodes run the code of coordd, with gRPC and a replicated log. Only their network and disks
// are in memory. A test therefore needs no ports and no files, and it can run inside a
// testing/synctest bubble, where time is virtual: a test can wait for the end of a lease without
// waiting in real time. The cluster and its clients stop when the test ends.
//
// [Cluster.KillLeader] and [Node.Kill] end nodes as kill -9 does. [Cluster.Partition],
// [Cluster.Pause], [Node.Pause] and [Node.Isolate] interrupt connections, and [Cluster.Expire] ends
// the session of a client. Such a fault is in force when the method returns. Data that is sent over
// an interrupted connection is delayed, not lost, as with TCP.
//
// [Node.DialRedis] connects a Redis client to a node.
//
// If a method cannot do what it is asked for, it fails the test. So does a node that finds that its state differs
// from that of the cluster; it then stops.
//
// With package coordtest/onetcd, the nodes keep their log in etcd. Such a cluster cannot run inside
// a bubble.
//
// This package does not compile with github.com/hashicorp/go-metrics v0.7.0; docs/go.md has a workaround.
package coordtest
