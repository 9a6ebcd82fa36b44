// Package protocol translates between the messages of the API (api/coord/v1) and the commands and
// results of the state machine (package machine).
//
//	request     Parse...    command      frames of a session stream (frame.go, op.go), other calls (request.go)
//	answer      Encode...   result       outcomes, descriptions and their parts (outcome.go)
//	error       ...         result       why the machine refused a call, and what to do next (refusal.go)
//
// limiter.go, retry.go and slots.go have the parts of all three that concern only their subject.
//
// Invariants:
//
//   - No command needs a later version of the machine than the cluster uses (version.go).
//   - An op on a stream with a wrong argument still becomes a command. Its seq has to be used up, so
//     the machine refuses it. Only a frame that makes no sense as a whole is an error here.
//   - A call without a stream is checked here, before the machine knows its request id, so that the
//     caller can correct it and use the id again.
//   - A text that is longer than its limit is cut one byte after the limit. The machine still refuses
//     it, and it takes little space in the log.
//   - An answer has less than 4 MiB, the most that gRPC clients accept by default.
//
// The package does not decide anything: it knows neither rights nor quotas, and keeps no state.
package protocol
