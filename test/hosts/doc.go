// Package hosts tests the Python and TypeScript clients inside host programs: web servers, Celery, multiprocessing
// and Vitest. It runs the samples from docs/frameworks.md, some of them behind the proxies from docs/proxies.md. For
// protocol tests, see package clients.
//
// For each host program, the test starts two servers and sends 16 requests at a time. Each request
// increments a counter under a lock, acquires one of four semaphore slots, and records the counter
// value and slot in a journal. Meanwhile, the test partitions a node, restarts a server and kills the
// leader. It checks that:
//
//   - every host keeps serving after each fault, and no request fails;
//   - the counter values are consecutive, and no slot is used by two requests at once;
//   - a graceful shutdown releases all holds. To exercise this check, every process holds a shared
//     lock from startup until shutdown.
//
// All hosts run concurrently against one cluster. Once you have run `make test-hosts`, you can quickly test a subset:
//
//	go test -trimpath ./test/hosts -v -run TestHosts -args -full -hosts 'gevent|nginx' -duration 0
package hosts
