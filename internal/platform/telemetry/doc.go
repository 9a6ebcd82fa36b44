// Package telemetry defines coordd's metrics and trace spans, and how trace contexts are encoded in
// messages. It depends only on the OpenTelemetry API; the caller supplies the providers that export
// the data. See docs/monitoring.md for the list of metrics and spans.
//
// [Log], [Server] and [Redis] instrument the replicated log, the server and the Redis port,
// respectively. [Node] reports a node's state as soon as the process starts. [Refusals] counts
// requests that were rejected because a limit was reached. None of these types starts a goroutine.
//
// Invariants:
//
//  1. Metric cardinality is bounded. Only [Quota] and [Queue] carry user-chosen names, and the server
//     reports only a few quotas and queues. All other attributes are constants defined in this package.
//  2. Each node records its own activity, such as applying an entry. Cluster-wide events, such as
//     granting a lock, are recorded only by the leader to avoid double counting.
//  3. This package does not allocate for untraced calls.
//  4. Spans are created after the work finishes, with explicit start and end times. A span is
//     therefore never left open.
package telemetry
