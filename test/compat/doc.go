// Package compat checks that the current code is compatible with earlier releases and with every storage format that
// coordd has used.
//
// # Releases
//
// The tests cover releases 0.1.0, 0.2.0, 0.3.0 and 0.4.0. `make compat` passes the -full flag, which builds
// each release from the git history. The tests then compare the release's Go API, commands, flags,
// HTTP routes and messages with the current ones. They also perform a rolling upgrade while clients
// hold locks, and test a rollback. In addition, `make compat` injects faults into a mixed-version
// cluster. To test only some releases, run:
//
//	go test -trimpath ./test/compat -args -full -releases '11a6ab38 0bf7213f'
//
// The Python and TypeScript samples in each release's manual must run unchanged against the current clients and
// nodes. samples_test.go lists the code blocks. The samples directory supplies the definitions that the samples omit,
// including stubs for PostgreSQL and Vitest. The Django, FastAPI and Celery samples require those frameworks, but no
// server or broker. A sample that several releases share runs only once.
//
// The behavior directory contains programs that use the Go, Python and TypeScript clients and
// coordctl. Each program exercises one scenario, such as losing a lock, shutting down, or misusing the
// API. TestBehavior checks that the programs behave at least as safely with the current clients as
// with the released ones. $PYTHON selects the interpreter.
//
// TestErrorsAcrossReleases checks error reporting between each release since 0.3.0 and the current code. It
// runs both versions of coordctl against both versions of coordd. In each combination, coordctl must
// exit with the same code and print the cause and hint that the node reported.
//
// # Recordings
//
// Each directory in testdata is a recording: a copy of the data that coordd wrote at a particular
// commit. There is one recording per storage format, and it includes objects of every kind in every
// state. Some recordings come from unreleased commits. For those, the tests check only that the
// current code can read the data. That check needs no git history, and runs regardless of the
// -releases flag.
//
//	commit    state machine version    snapshot format       release
//	b9daec5   3                        5                     0.1.0
//	f7394d9   4                        6
//	73b2ef2   5                        6
//	eeede3b   6                        7
//	eeaa824   7                        8
//	ca6b221   8                        8                     0.2.0
//	11a6ab38  9                        9                     0.3.0
//	0bf7213f  10                       9                     0.4.0
//
// A recording has these files:
//
//	raft.tar.gz    the data directory of a node using the raft engine
//	etcd.tar.gz    the data directory of a node using embedded etcd
//	backup         a backup of the raft node
//	raft.json      the objects reported by the raft node, and its session secrets
//	etcd.json      the objects reported by the etcd node, and its session secrets
//	restored.json  the objects reported by a node restored from the backup
//
// Starting with state machine version 9, recordings also cover principals and quotas, and include these files:
//
//	credentials.json  the credentials file; each principal's token is its name
//	*.details.json    each principal's usage, element and dead-letter timestamps, and Redis key stamps
//
// # Adding a format or a release
//
// When you add a state machine version or storage format, create a new recording. First, extend the
// fill function to create the new kind of state both before and after it takes a snapshot. Next,
// extend TestStoredData to check that state. Then record a commit that includes the new version:
//
//	go test ./test/compat -run TestRecord -args -record COMMIT
//
// Commit the new directory. Never rewrite an existing recording.
//
// When you make a release, add its heading to the changelog, and its commit to the list in release_test.go and to
// RELEASE in the Makefile. Update internal/buildinfo/release.txt, the version table in docs/upgrading.md, and
// oldRelease in test/drill. List the code samples from the release's manual in samples_test.go, and add programs for
// its new guarantees to the behavior directory. If its storage format has no recording yet, create one.
// Finally, record its state machine with internal/core/machine/testdata/releases/record.sh.
package compat
