// Package retry decides how a long-running call, such as a worker or a watch, continues after a
// failure. The Go client and coordctl share it.
//
// [Decide] implements the error policy, which is documented in docs/services.md and specified for
// all clients by clients/vectors/values/policy.json. A [Call] holds the policy's state for one call.
// A [WorkerBackoff] limits the retries of a worker whose jobs fail. [Spread] keeps the clients of a
// large fleet from acting at the same moment.
//
// Each worker has its own backoff interval. With one per channel, each success of a healthy worker would reset
// it for a broken one. Slow growth of the interval clears bad jobs sooner, and fast growth saves attempts in an
// outage. `go test -v ./client -run TestBackoff` prints the waiting times and dead letters of each scenario.
//
// The package only makes decisions. Its callers do the waiting, logging and reconnecting.
package retry
