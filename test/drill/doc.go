// Package drill checks with real processes that a cluster and its clients keep working without an
// operator's help. The drills take minutes, so they run only with the -full flag:
//
//	make drill
//	make drill RUN=TestSlow/dns
//	make drill RUN=TestOperations ENGINE=etcd
//
// TestSlow forms a three-node cluster with TLS and default timeouts where syncs, round trips or DNS
// lookups are slow. Every client must acquire a lock, both before and after the leader is killed. Each
// case runs in its own network and mount namespaces, and has the requirements of package
// coordd.dev/test/bench/latency.
//
// TestOperations runs every long-running call of every client against three nodes with TLS and access
// control, behind the nginx configuration from docs/proxies.md. An operator upgrades the nodes from
// the latest release, restores a backup, rotates tokens and the CA, sets a quota and revokes the sessions.
// After each operation, every call must do new work. Only the restore and the revocation may end holds,
// and no process may leak memory, goroutines, threads or file descriptors. The test needs nginx and the
// Git history.
//
// TestIdentity runs the same calls without nginx, using a local issuer's JWTs that expire after 10 s and
// client certificates that expire after 45 s. Some coordctl processes fetch their tokens as in GitHub
// Actions. Holds, queue positions and watches must survive 30 consecutive token lifetimes, a key
// rotation, and a restart of every node while the issuer is down. When no more tokens are issued, the
// holders must learn why they lose their locks. No token may appear in a log or a debug archive.
// TestIdentityBehindNginx repeats this behind nginx, with a tenth of the lifetimes.
package drill
