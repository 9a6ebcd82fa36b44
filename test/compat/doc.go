// Package compat checks that the present source is compatible with the releases, and with all formats in
// which coordd has stored data.
//
// # Releases
//
// Users have programs and nodes of the releases, 0.1.0 and 0.2.0. `make compat` takes their source from the
// git history. It compares their Go API, commands, flags, HTTP routes and messages with the present ones,
// upgrades their clusters node by node while clients hold locks, takes an upgrade back,
// and tests a mixed cluster under faults. It also runs the Python and TypeScript programs of 0.2.0's manual,
// unchanged, with the present clients and nodes. The folder samples has what these programs take for granted.
//
// # Recordings
//
// Each folder below testdata is a recording: data that the programs of one commit have stored, with at
// least one object of every kind and state. There is one recording for each format. Only its data are
// tested, unless the commit is also a release.
//
//	commit   version of the machine   format of snapshots   release
//	b9daec5  3                        5                     0.1.0
//	f7394d9  4                        6
//	73b2ef2  5                        6
//	eeede3b  6                        7
//	eeaa824  7                        8
//	ca6b221  8                        8                     0.2.0
//
// A recording has these files:
//
//	raft.tar.gz    the data directory of a node with the raft engine
//	etcd.tar.gz    the same with an etcd in the node
//	backup         a backup of the first
//	raft.json      the objects of the first as the node described them, and the secrets of its sessions
//	etcd.json      the same for the second
//	restored.json  the objects as a node described them after it had restored the backup
//
// # Adding a format or a release
//
// For a new version of the machine or of a stored format, let fill make the new state, and commit that. Then run
//
//	go test ./test/compat -run TestRecord -args -record COMMIT
//
// and commit the new folder. Recorded files are never written again. A version that stores nothing new, such as 9,
// needs no recording. For a release, add its commit to the list in release_test.go and to RELEASE in the Makefile,
// name it in .ci/run, and record it if its format has no recording yet.
package compat
