// Package apierror builds the errors that a node returns when it rejects a call.
//
// Each error is a gRPC status with an ErrorInfo detail, which carries the reason (coordv1.Reason) and
// machine-readable metadata. The message has the form "op: cause; hint". The metadata also carries
// these three parts separately, so that clients never have to parse the message (see package rpcerror).
// Package client converts reasons back into Go errors.
//
// This package maps reasons to gRPC codes. It also defines the errors that several services return
// when the state machine rejects a command or the log fails. Errors for individual ops are built in
// package protocol.
//
// Errors travel in HTTP/2 trailers, which some clients limit to 8 KiB. To stay below that limit, [New]
// truncates long strings and drops details as needed.
package apierror
