// Package hosts contains only tests. They run the samples of docs/frameworks.md in the programs that host the clients
// for Python and TypeScript: web servers, Celery, multiprocessing and Vitest, some of them behind the proxies of
// docs/proxies.md. Package clients tests the protocol.
//
// Each host has two servers, and gets 16 requests at a time. A request takes the next number under a lock, uses one of
// four slots, and writes both into a journal. Meanwhile a node is cut off, one server is restarted, and the
// leader is killed. The test demands that:
//
//   - each host goes on after each fault, and answers no request with an error;
//   - the numbers are 1, 2, 3 and so on, and no slot has two users at a time;
//   - a process that has stopped in order holds nothing. Each one keeps a shared lock until its end for this purpose.
//
// All hosts share one cluster and run at the same time. After one `make test-hosts`, this runs some of them briefly:
//
//	go test -trimpath ./test/hosts -v -run TestHosts -args -full -hosts 'gevent|nginx' -duration 0
package hosts
