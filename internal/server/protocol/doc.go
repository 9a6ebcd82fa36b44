// Package protocol translates between API messages (api/coord/v1) and the state machine's commands and
// results (package machine).
//
//   - The Parse functions convert requests to commands. See frame.go and op.go for session streams,
//     and request.go for unary calls.
//   - The Encode functions convert results to responses (outcome.go).
//   - [RefusalError] explains why the state machine rejected a call and what to do next (refusal.go).
//
// Code specific to rate limiters, retry policies and semaphore slots is in limiter.go, retry.go and
// slots.go.
//
// Invariants:
//
//   - The package never produces a command that is too new for the cluster's state machine version
//     (version.go).
//   - On a stream, parsing fails only if a whole frame is malformed. An op with an invalid argument is
//     still converted, and the state machine rejects it later. This prevents gaps in the session's
//     sequence numbers.
//   - A unary call is validated here, before the state machine records its request id. The caller can
//     therefore correct the call and reuse the id.
//   - An oversized string is truncated so that it exceeds its limit by just one byte. This saves space
//     in the log and ensures that the state machine still rejects the string.
//   - Likewise, an invalid list is clipped before it is decoded (lists.go). Each repeated or map field
//     of a request needs an entry in limitOf; a test fails otherwise.
//   - Every response is smaller than 4 MiB, the default limit of gRPC clients.
//
// The package is stateless and enforces neither permissions nor quotas.
package protocol
