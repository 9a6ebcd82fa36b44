package app

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/humanize"
)

// CallError returns the failure of a call to a node, with its exit code.
func CallError(action, targets string, err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f // the call was not even made
	}
	if errors.Is(err, ErrNotMember) {
		return &Failure{Action: action, Reason: "the node at " + targets + " " + err.Error(), Hint: "name a member in --endpoints", Code: ExitUnavailable}
	}
	s := status.Convert(err)
	message := humanize.Sanitize(s.Message()) // it may contain names that other clients chose
	f := &Failure{Action: action, Reason: message, Code: ExitFailed}
	if head, reason, ok := strings.Cut(message, ": "); ok && (strings.HasSuffix(action, head) || isMethodName(head)) {
		f.Reason = reason // a node's error begins with the call, and so does the failure
	}
	switch ReasonOf(err) {
	case coordv1.Reason_REASON_INVALID, coordv1.Reason_REASON_NOT_YOURS, coordv1.Reason_REASON_LIMIT,
		coordv1.Reason_REASON_OLD_EPOCH, coordv1.Reason_REASON_GAP, coordv1.Reason_REASON_MISMATCH, coordv1.Reason_REASON_CALL_OVER,
		coordv1.Reason_REASON_CLOSED, coordv1.Reason_REASON_DEADLOCK, coordv1.Reason_REASON_UNAUTHENTICATED,
		coordv1.Reason_REASON_FORBIDDEN, coordv1.Reason_REASON_UNFIT, coordv1.Reason_REASON_WRONG_CLUSTER:
		f.Code = ExitRefused
		return withUnknownKind(f)
	case coordv1.Reason_REASON_BUSY:
		f.Code = ExitHeld
		return f
	case coordv1.Reason_REASON_TIMED_OUT:
		f.Code = ExitTimeout
		return f
	case coordv1.Reason_REASON_NOT_FOUND, coordv1.Reason_REASON_SESSION_OVER:
		f.Code = ExitNotFound
		return f
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED,
		coordv1.Reason_REASON_RESTORED:
		if f.Code = ExitUnavailable; !strings.Contains(f.Reason, "; ") { // otherwise the node gave a hint
			f.Hint = "try again"
		}
		return f
	case coordv1.Reason_REASON_UNKNOWN_OUTCOME:
		f.Hint = OutcomeUnknownHint
		return f
	case coordv1.Reason_REASON_CUT_SHORT:
		return f
	case coordv1.Reason_REASON_UNSPECIFIED:
	}
	switch s.Code() {
	case codes.Unavailable:
		f.Action, f.Reason, f.Hint, f.Code = "no coordd at "+targets, transportReason(message), ConnectionHint(message), ExitUnavailable
	case codes.DeadlineExceeded:
		f.Reason, f.Code = "no answer from "+targets+" in time", ExitTimeout
	case codes.NotFound:
		f.Code = ExitNotFound
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated, codes.FailedPrecondition, codes.ResourceExhausted:
		f.Code = ExitRefused
	default:
		if errors.Is(err, context.Canceled) || s.Code() == codes.Canceled {
			f.Reason = "cancelled"
		}
	}
	return f
}

// withUnknownKind recognizes the refusal of a node that has no limiters. Such nodes tell it from other
// invalid calls only by their text.
func withUnknownKind(f *Failure) *Failure {
	if strings.Contains(f.Reason, fmt.Sprintf("kind %d is not known", coordv1.Kind_KIND_LIMITER)) {
		f.Reason, f.Hint = NotUpgraded, UpgradeHint
	}
	return f
}

// WithOutcomeHint adds a hint to the error of a call that changes something, if a node may have carried
// out the call without an answer.
func WithOutcomeHint(err error) error {
	f, ok := errors.AsType[*Failure](err)
	if !ok || !f.MaybeDone {
		return err
	}
	switch f.Code {
	case ExitNotFound:
		f.Hint = "or an earlier attempt that was not answered has done it already"
	case ExitUnavailable, ExitTimeout:
		f.Hint = OutcomeUnknownHint
	}
	return f
}

// isMethodName reports whether word is a method of the API, such as SaveSnapshot.
func isMethodName(word string) bool {
	return word != "" && unicode.IsUpper(rune(word[0])) && !strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsLetter(r) })
}

// trimMethodName removes the name of a method from the start of a node's error.
func trimMethodName(message string) string {
	if head, reason, ok := strings.Cut(message, ": "); ok && isMethodName(head) {
		return reason
	}
	return message
}

// transportReason returns the plainest part of an error of gRPC's transport, which is the last one:
// "connection refused" of "connection error: desc = ... dial tcp 127.0.0.1:1: connect: connection
// refused".
func transportReason(message string) string {
	if f := certs.ParseFault(message); f != "" {
		return string(f)
	}
	message = strings.Trim(message, `"`)
	if i := strings.LastIndex(message, ": "); i >= 0 {
		message = message[i+2:]
	}
	return strings.Trim(message, `"`)
}

// ConnectionHint returns what to do if no node can be used.
func ConnectionHint(message string) string {
	switch f := certs.ParseFault(message); f {
	case "":
		return "start one: coordd dev"
	case certs.FaultUntrustedCA:
		return "give the CA of the nodes with --cacert FILE"
	case certs.FaultExpired:
		return "make a new one with coordctl cert node, which the node reads by itself, or correct the clock of this machine"
	case certs.FaultPlaintext:
		return "leave out --cacert and --cert, or start the node with --cert-file"
	case certs.FaultClientCertRequired:
		return "give one with --cert FILE --key FILE"
	case certs.FaultClientCAUntrusted, certs.FaultClientCertRefused:
		return "give a certificate of the CA in the node's --trusted-ca-file with --cert FILE --key FILE"
	case certs.FaultClientCertExpired:
		return "make a new one with coordctl cert client"
	case certs.FaultTLSVersion:
		return "check which program listens there"
	case certs.FaultConnectionClosed:
		return "check the node's /readyz; if it uses TLS, give --cacert FILE"
	default: // the certificate is for other hosts, which the message names
		return "use one of its names in --endpoints, or as --server-name"
	}
}

// MayHaveHappened reports whether a node may have carried out a call that failed. It has not if it
// refused the call or could not be reached.
func MayHaveHappened(err error) bool {
	if ReasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED {
		return false
	}
	s := status.Convert(err)
	if certs.ParseFault(s.Message()) != "" { // no connection was made
		return false
	}
	return s.Code() == codes.DeadlineExceeded || s.Code() == codes.Unavailable && !strings.Contains(s.Message(), "while dialing")
}

// ReasonOf returns the reason with which coordd refused a call. It is unspecified for other errors.
func ReasonOf(err error) coordv1.Reason {
	return coordv1.Reason(coordv1.Reason_value["REASON_"+ErrorInfo(err).GetReason()])
}

// ErrorInfo returns the details of a refusal by coordd, or nil for other errors.
func ErrorInfo(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == endpoint.ErrorDomain {
			return info
		}
	}
	return nil
}
