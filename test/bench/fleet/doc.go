// Package fleet implements a worker of the fleet benchmark: a process that runs many separate clients, each with its
// own connections and its own lock. It imports only the public client, so that it can be built against a release.
// It injects no faults and judges no results.
//
// A worker reads one [Request] per line from standard input and immediately responds with a [Status], both encoded as
// JSON. It exits at the end of its input, without releasing anything. COORD_ENDPOINTS, COORD_CACERT, COORD_CERT and
// COORD_KEY describe the cluster. driver/fleet.py and driver/fleet.mjs implement the same protocol.
//
// A client that loses its lock acquires another one, as a service would. The new lock has a new name, so that the
// client does not have to wait for its old session to expire.
package fleet
