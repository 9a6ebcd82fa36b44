// Package compat checks that the current source is compatible with the releases, and with all formats in
// which coordd has stored data.
//
// # Releases
//
// Users run programs and nodes of releases 0.1.0, 0.2.0 and 0.3.0. With -full, which `make compat` sets, the tests
// take their source from the git history. They compare each release's Go API, commands, flags, HTTP routes and
// messages with the current ones, upgrade its cluster node by node while clients hold locks, and roll an upgrade
// back. `make compat` also tests a mixed cluster under faults. To build and test only some releases, run
//
//	go test -trimpath ./test/compat -args -full -releases 'ca6b221 11a6ab38'
//
// The Python and TypeScript code in each release's manual runs unchanged with the current clients and nodes.
// samples_test.go lists the code blocks, and samples/COMMIT defines the names that they leave to the reader,
// including stand-ins for PostgreSQL and Vitest. The samples for Django, FastAPI and Celery need those frameworks,
// but run without a server or broker.
//
// The programs in behavior lose a hold, shut down, or make a common mistake, in Go, Python, TypeScript and coordctl.
// TestBehavior runs them with the clients of each release and with the current ones, which must protect at least as
// well. $PYTHON selects the interpreter.
//
// # Recordings
//
// Each folder below testdata is a recording: data that the programs of one commit have stored, with at
// least one object of every kind and state. There is one recording for each format. Only its data are
// tested, unless the commit is also a release. These tests need no git history, and ignore -releases.
//
//	commit    version of the machine   format of snapshots   release
//	b9daec5   3                        5                     0.1.0
//	f7394d9   4                        6
//	73b2ef2   5                        6
//	eeede3b   6                        7
//	eeaa824   7                        8
//	ca6b221   8                        8                     0.2.0
//	11a6ab38  9                        9                     0.3.0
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
// From version 9 on, the nodes have principals and quotas, and a recording also has these files:
//
//	credentials.json  the credentials file; each principal's token is its name
//	*.details.json    each principal's usage, the times of elements and dead letters, and the stamps of keys
//
// # Adding a format or a release
//
// For a new version of the machine or of a stored format, extend fill to create the new state both before and after
// its snapshot, and extend TestStoredData to check it. Then, with a commit that has the current version, run
//
//	go test ./test/compat -run TestRecord -args -record COMMIT
//
// and commit the new folder. Never rewrite a recording.
//
// For a release, add its commit to the list in release_test.go and to RELEASE in the Makefile, describe its manual
// in samples_test.go, and record it if its format has no recording yet.
package compat
