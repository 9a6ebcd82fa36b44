// Package rpcerror defines the structured error that nodes, the Go client and coordctl share.
//
// An [Error] stores the three parts of the message "op: cause; hint" separately. A caller can
// therefore replace the operation or the hint without parsing text. Nodes send the parts as ErrorInfo
// metadata, and [FromStatus] restores them.
//
// One table gives the [Class] of each reason for which a node rejects a call: its sentinel error, whether another
// node can help, and whether the call might have taken effect. [Decode] and [Classify] apply the table to a gRPC
// error. The package does not decide what happens next: see packages retry and pool, and coordctl's exit codes.
package rpcerror
