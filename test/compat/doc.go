// Package compat checks that the present source is compatible with earlier releases: with the data
// that they have stored, their Go API, commands and flags, HTTP routes and messages.
//
// Each folder below testdata is named after the tag or commit of a release. It has data that the
// binaries of this release have stored, with at least one object of every kind and state:
//
//	raft.tar.gz    the data directory of a node with the raft engine
//	etcd.tar.gz    the same with an etcd in the node
//	backup         a backup of the first
//	raft.json      the objects of the first as the release described them, and the secrets of its sessions
//	etcd.json      the same for the second
//	restored.json  the objects as the release described them after it had restored the backup
//
// `go test` opens the data. `make compat` also compares the present source with that of each
// release, which it takes from the git history, upgrades a cluster node by node while clients hold
// locks, and tests a cluster with nodes of both under faults.
//
// To add a release, run
//
//	go test ./test/compat -run TestRecord -args -record TAG
//
// and commit the new folder. Recorded files are never written again.
package compat
