// Package stream connects clients to the log. It serves session streams and delivers outcomes to unary
// calls.
//
// A session sends its operations (ops) in frames and receives their outcomes on the same stream:
//
//	client --> attachment.read  --> admission --> log
//	client <-- attachment.write <-- outbox    <-- Hub.Dispatch <-- replica
//
// Cutting a stream means closing it from the server side. The session is not affected.
//
// Invariants:
//
//  1. Streams and unary callers register before their command is proposed, so they cannot miss the
//     result. A stream is identified by its client instance and epoch, and a caller by its session and
//     request id.
//  2. A session has at most one stream per node: the one that attached last in log order. While it is
//     attached, the stream receives all of the session's events in log order.
//  3. A stream's commands are proposed by one goroutine, in arrival order. If a proposal fails, the
//     server closes the stream and the client reattaches. Sequence numbers ensure that each op is
//     applied only once.
//  4. The server closes a stream when this node loses leadership or a snapshot replaces the node's
//     state.
//  5. Dispatch never blocks on a client. If a client reads too slowly, the server closes its stream.
//     The client receives the missed outcomes when it reattaches.
//
// Unlogged reads bypass the log, and add their outcomes to the outbox directly (reads.go).
//
// All decisions about sessions are made by the state machine, not by this package.
package stream
