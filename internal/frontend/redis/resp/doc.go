// Package resp reads commands and writes replies in the Redis serialization protocol, versions 2 and 3.
//
// Invariants:
//
//   - A [Reader] examines each byte a constant number of times, no matter how the input is fragmented.
//   - A Reader enforces the caller's limit on command size. It never buffers more than that,
//     regardless of the lengths declared in the input.
//   - Text passed to a [Writer] cannot terminate a reply early or inject another reply.
//
// The package is pure, and does not interpret commands. It exists because tidwall/redcon lacks RESP3 and
// size limits, and panics on some invalid lengths.
package resp
