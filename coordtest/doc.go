// Package coordtest runs a coordd cluster inside a test. Use it to test code built on package client,
// including how that code handles node failures, network partitions and expired leases.
//
//	cluster := coordtest.NewCluster(t, 3)
//	c := cluster.Dial()
//	mu := c.Mutex("disk")
//
// The nodes run the real coordd code, including gRPC and log replication, on an in-memory network and
// in-memory disks. Tests therefore need no ports or files. They can also run in a testing/synctest
// bubble, where waiting for a lease to expire takes no real time. The cluster and its clients shut
// down when the test ends.
//
// The following methods inject faults, which take effect before the method returns:
//
//   - [Cluster.KillLeader] and [Node.Kill] crash a node, like kill -9.
//   - [Cluster.Partition], [Cluster.Pause], [Node.Pause] and [Node.Isolate] interrupt connections. As
//     with TCP, data sent in the meantime is delayed rather than lost.
//   - [Cluster.Expire] expires a client's session.
//
// Methods report errors by failing the test. If a node's state diverges from the rest of the cluster,
// the node stops and the test fails as well. So does a client that would end the process, because a lock
// acquired with a method such as Lock was lost and not released in time; see [Cluster.Dial].
//
// To connect a Redis client, use [Node.DialRedis].
//
// To store the cluster's log in etcd, use package coordtest/onetcd. That package does not work in a
// synctest bubble.
//
// This package does not compile with github.com/hashicorp/go-metrics v0.7.0. See docs/go.md for a
// workaround.
package coordtest
