// Package hosts tests the clients inside host programs: web servers, Celery, multiprocessing and Vitest. It runs the
// samples from docs/frameworks.md, some of them behind the proxies from docs/proxies.md. For protocol tests, see
// package clients.
//
// For each host program, TestHosts starts two servers and sends 16 requests at a time. Each request
// increments a counter under a lock, acquires one of four semaphore slots, and records the counter
// value and slot in a journal. Meanwhile, the test partitions a node, restarts a server and kills the
// leader. It checks that:
//
//   - every host keeps serving after each fault, and no request fails;
//   - the counter values are consecutive, and no slot is used by two requests at once;
//   - a graceful shutdown releases all holds. To exercise this check, every process holds a shared
//     lock from startup until shutdown.
//
// TestOutage stops a cluster for twice the TTL, while requests hold locks and permits or wait for them. No process
// may exit, not even a worker that its master would replace. Each request that loses a hold must get a 503 or be
// retried, and every host must resume serving. Hosts with a planted mistake must lose a process.
//
// TestRollingDeployment replaces Python queue workers whose jobs outlast the grace period. No job may be lost or use
// up an attempt.
//
// In each test, all hosts run concurrently against one cluster. Once you have run `make test-hosts`, you can
// quickly test a subset:
//
//	. bin/venv/bin/activate
//	go test -trimpath ./test/hosts -v -run TestHosts -args -full -hosts 'gevent|nginx' -duration 0
package hosts
