// Package drill checks with real processes that a cluster and its clients keep working without an
// operator's help. The drills take minutes, so they run only with the -full flag:
//
//	make drill
//	make drill RUN=TestSlow/dns
//
// TestSlow forms a three-node cluster with TLS and default timeouts where syncs, round trips or DNS
// lookups are slow. Every client must acquire a lock, both before and after the leader is killed. Each
// case runs in its own network and mount namespaces, and has the requirements of package
// coordd.dev/test/bench/latency.
package drill
