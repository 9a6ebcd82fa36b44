// Package workload runs the workloads of the benchmark's "speed" part with a Go client. The same code drives coordd
// and its peers, which differ only in their [Client]. The package imports no peer's library, so that the benchmark can
// build it against a release of coordd. It does not choose the amount of work or compare results.
//
// A driver reads one [Request] per line and responds with a [Result], both encoded as JSON. speed.py and speed.mjs in
// the driver directory implement the same protocol.
//
// # Queue workloads
//
// Each element is a JSON string that starts with its index. Drivers create the strings before the clock starts, and
// encode and decode them while it runs. A workload that receives fails unless it sees each index exactly once. The clock
// stops when the cluster has confirmed every send and acknowledgement.
//
//   - put: the callers send one element at a time.
//   - bulk: one bulk send.
//   - work: a worker drains a backlog. Its concurrency is the number of callers.
//   - deliveries: a loop drains a backlog, and waits for each acknowledgement to be confirmed.
//   - put+work, bulk+work: a worker runs the jobs while another client sends them.
//   - latency: the time from the start of a send until an idle worker starts the job.
//
// The benchmark prepares and checks these with "fill", which creates a backlog, and "delete", which deletes the queue
// and reports how many elements it had.
//
// # Other workloads
//
// Any other workload is an [Operation] that the callers repeat:
//
//   - map-get, map-put: read or write one key.
//   - watch: write a key, and wait until a watch reports a change.
//   - lock, election: acquire and release an object that no other caller uses.
//   - semaphore: acquire and release a permit of a semaphore that has one per caller.
//   - limiter: take a token from a limiter that never runs out.
//   - waitgroup: add a task and finish it.
//   - once, flight-kept: get a stored result.
//   - flight: run an empty function.
package workload
