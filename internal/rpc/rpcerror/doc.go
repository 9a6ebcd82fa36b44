// Package rpcerror defines the structured error that nodes, the Go client and coordctl share.
//
// An [Error] stores the three parts of the message "op: cause; hint" separately. A caller can
// therefore replace the operation or the hint without parsing text. Nodes send the parts as ErrorInfo
// metadata, and [FromStatus] restores them.
//
// Nodes up to release 0.3.0 send only the message, so parseReleased has to split it into parts. No
// other function inspects the text of coordd's own errors. The separators ": " and "; " must not
// change, because older coordctl releases rely on them to parse messages.
package rpcerror
