// Package resp reads commands and writes replies in the Redis serialization protocol, versions 2 and 3.
//
// Invariants:
//
//   - A [Reader] looks at each byte a constant number of times, however the input is divided.
//   - It keeps no more of a command than its caller allows, whatever lengths the command announces.
//   - No text that is passed to a [Writer] can end a reply early or add another one.
//
// The package is pure, and does not know what any command means.
package resp
