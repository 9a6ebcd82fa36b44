package rpcerror

import (
	"cmp"
	"errors"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
)

// Domain is the ErrorInfo domain that distinguishes a node's errors from those of gRPC and proxies.
const Domain = "coordd.dev"

// The ErrorInfo metadata keys for the fields of an [Error].
const (
	MetaOp    = "op"
	MetaCause = "cause"
	MetaHint  = "hint"
)

// An Error describes a failed operation.
type Error struct {
	Op    string // what was attempted, such as "lock deploy"; may be empty
	Cause error  // why it failed; never nil
	Hint  string // what the user can do about it; may be empty
}

// New returns an Error whose cause is the given text.
func New(op, cause, hint string) *Error { return &Error{op, errors.New(cause), hint} }

func (e *Error) Error() string {
	s := e.Cause.Error()
	if e.Op != "" {
		s = e.Op + ": " + s
	}
	if e.Hint != "" {
		s += "; " + e.Hint
	}
	return s
}

func (e *Error) Unwrap() error { return e.Cause }

// Parts returns e itself. [Strip] calls this method to obtain an error's cause and hint, so other
// error types can support Strip by implementing it.
func (e *Error) Parts() *Error { return e }

// Metadata returns the non-empty parts of e as ErrorInfo metadata, which must be valid UTF-8.
func (e *Error) Metadata() map[string]string {
	m := map[string]string{}
	for key, part := range map[string]string{MetaOp: e.Op, MetaCause: e.Cause.Error(), MetaHint: e.Hint} {
		if part != "" {
			m[key] = strings.ToValidUTF8(part, "\uFFFD")
		}
	}
	return m
}

// Strip unwraps err and returns its innermost cause and outermost hint, discarding the operation
// names. Unwrapping stops at the first error without a Parts method, so text added by other wrappers
// is preserved.
func Strip(err error) *Error {
	structured, ok := err.(interface{ Parts() *Error })
	if !ok {
		return &Error{Cause: err}
	}
	outer := structured.Parts()
	inner := Strip(outer.Cause)
	return &Error{Cause: inner.Cause, Hint: cmp.Or(outer.Hint, inner.Hint)}
}

// Info returns the details of a node's error, or nil if err came from somewhere else.
func Info(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == Domain {
			return info
		}
	}
	return nil
}

// FromStatus returns the parts of a gRPC error. If the error did not come from a node, its whole
// message is the cause.
func FromStatus(err error) *Error {
	m := Info(err).GetMetadata()
	return New(m[MetaOp], cmp.Or(m[MetaCause], status.Convert(err).Message()), m[MetaHint])
}
