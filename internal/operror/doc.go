// Package operror defines the structured error that nodes, the Go client and coordctl share.
//
// An [Error] keeps the parts of the message "op: cause; hint" separate, so that a caller can replace
// the operation or the hint without parsing text. Nodes send the parts as ErrorInfo metadata, and
// [FromStatus] restores them.
//
// parseReleased is the only function that inspects the text of coordd's own errors. It handles
// nodes up to release 0.3.0, which send only the message. coordctl of those releases parses messages
// too, so the separators ": " and "; " must not change.
package operror
