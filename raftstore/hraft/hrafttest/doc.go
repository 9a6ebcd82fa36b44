// Package hrafttest provides in-memory networks and disks with fault injection, for testing package
// hraft. It works inside a testing/synctest bubble.
//
// A [Network] carries connections between hosts, which use addresses of the form "host:port". As with
// TCP, a partition delays data rather than dropping it. Killing a host resets its connections.
//
// A [Disk] outlives the node that uses it. Once [Disk.Crash] is called or the disk is reopened with
// [Disk.Open], any further writes from the old node are discarded.
package hrafttest
