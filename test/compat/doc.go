// Package compat checks that the current code is compatible with earlier releases and with every storage format that
// coordd has used.
//
// # Releases
//
// The tests cover releases 0.1.0, 0.2.0 and 0.3.0. With -full, which `make compat` sets, they build each release from
// the git history and compare its Go API, commands, flags, HTTP routes and messages with the current ones. They also
// perform a rolling upgrade while clients hold locks, and a rollback. In addition, `make compat` injects faults into
// a mixed-version cluster. To test only some releases, run
//
//	go test -trimpath ./test/compat -args -full -releases 'ca6b221 11a6ab38'
//
// The Python and TypeScript samples in each release's manual must run unchanged against the current clients and
// nodes. samples_test.go lists the code blocks. samples/COMMIT supplies the definitions that the samples omit,
// including stubs for PostgreSQL and Vitest. The Django, FastAPI and Celery samples require those frameworks, but no
// server or broker.
//
// The behavior directory contains Go, Python, TypeScript and coordctl programs that lose a hold, shut down or make a
// common mistake. TestBehavior runs them with both released and current clients, and checks that the current clients
// are at least as safe. $PYTHON selects the interpreter.
//
// TestErrorsAcrossReleases triggers errors with every combination of coordctl and nodes from the latest release and
// the current code. The exit code must be the same in each combination, and the cause and hint reported by the node
// must reach the user.
//
// # Recordings
//
// Each directory in testdata is a recording: data written by coordd at a particular commit, with at least one object
// of every kind and state. There is one recording per format. Unless the commit is also a release, only its stored
// data is tested. These tests do not need the git history and ignore -releases.
//
//	commit    state machine version    snapshot format       release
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
// When you add a state machine version or storage format, extend the fill function to create the new state both
// before and after its snapshot, and extend TestStoredData to check that state. Then choose a commit that includes
// the new version, run
//
//	go test ./test/compat -run TestRecord -args -record COMMIT
//
// and commit the new directory. Never rewrite a recording.
//
// When you make a release, add its commit to the list in release_test.go and to RELEASE in the Makefile, and list its
// manual's samples in samples_test.go. Create a recording if none exists for its format.
package compat
