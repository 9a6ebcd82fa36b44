// Package rpcerror defines the structured error that nodes, the Go client and coordctl share.
//
// An [Error] stores the three parts of the message "op: cause; hint" separately. A caller can
// therefore replace the operation or the hint without parsing text. Nodes send the parts as ErrorInfo
// metadata, and [FromStatus] restores them.
package rpcerror
