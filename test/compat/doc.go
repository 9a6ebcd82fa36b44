// Package compat checks the compatibility rules in CONTRIBUTING.md: the previous release's programs and nodes work
// with the current code, and so does the data of every release.
//
// # The previous release
//
// `make compat` passes the -full flag, which builds the previous release from the git history. The tests then compare
// its commands, flags, HTTP routes, messages and public Go packages with the current ones. They also perform a rolling
// upgrade while clients hold locks, and a rollback. If the current code has a newer state machine version, these two
// tests also check when the cluster switches to it. A current node must refuse to run beside the release before that one.
// In addition, `make compat` injects faults into a mixed cluster.
//
// The Python and TypeScript samples in the release's manual must run against the current clients and nodes.
// samples_test.go lists the code blocks. The samples directory supplies the definitions that the samples omit,
// including a stub for PostgreSQL. The Django, FastAPI and Celery samples require those frameworks, but no server or
// broker. `make compat` installs them in bin/venv.
//
// If you deliberately break something that these tests check, add an upgrade step to the changelog. Then exempt only
// that change in the test, with a comment that names the step.
//
// # Recordings
//
// Each directory in testdata is a recording: a copy of the data that coordd wrote at a particular
// commit. There is one recording per storage format, and it includes objects of every kind in every
// state. Some recordings come from unreleased commits. TestStoredData opens all of them, and needs
// neither the git history nor -full.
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
//	b101c7f6  11                       9                     0.5.0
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
// When you make a release, add its heading to the changelog. It replaces the previous release in release_test.go, in
// RELEASE in the Makefile, and in oldRelease in test/drill. List the code samples of its manual in samples_test.go,
// and remove any exemptions. Raise core.OldestServed, previousRelease in internal/node and olderCommit, and delete the code
// that serves only the replaced release. Update internal/platform/buildinfo/release.txt and the versions in docs/upgrading.md. If its
// storage format has no recording yet, create one. Finally, record its state machine with
// internal/core/machine/testdata/releases/record.sh.
package compat
