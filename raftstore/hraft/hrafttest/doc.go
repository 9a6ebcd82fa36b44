// Package hrafttest provides in-memory networks and disks with fault injection, for testing package
// hraft. It works inside a testing/synctest bubble.
//
// A [Network] carries connections between hosts, which use addresses of the form "host:port". As with
// TCP, a partition delays data rather than dropping it. Killing a host resets its connections.
//
// A [Disk] outlives the node that uses it. After [Disk.Crash] or the next [Disk.Open], it discards any
// further writes from that node.
package hrafttest
