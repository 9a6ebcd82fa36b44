package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/humanize"
)

// Exit codes. The first block is for commands that only talk to the cluster. The second is for commands
// that run another command, whose own exit codes are passed on.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitHeld        = 4
	exitRefused     = 5
	exitUnavailable = 6

	exitNotAcquired = 75
	exitLost        = 79
	exitTimeout     = 124 // in both blocks
	exitCoordctl    = 125
	exitCannotRun   = 126
	exitNoCommand   = 127
	exitSignal      = 128 // plus the number of the signal that ended the command
)

// An exitCode is an error that ends coordctl without a message.
type exitCode int

func (c exitCode) Error() string { return "exit " + strconv.Itoa(int(c)) }

// A failure is an error for the user: what was to be done, why it failed, and what to do next. reason
// and hint may be empty.
type failure struct {
	action, reason, hint string
	code                 int
	maybeDone            bool  // a node may have carried out the call, although it did not answer
	mismatch             error // the client's error if the object has another limit, capacity or codec, or nil
}

func (f *failure) Error() string {
	s := f.action
	if f.reason != "" {
		s += ": " + f.reason
	}
	if f.hint != "" {
		s += "; " + f.hint
	}
	return s
}

// print writes f to stderr, as one line of text or JSON.
func (f *failure) print(w io.Writer, asJSON bool) {
	if !asJSON {
		fmt.Fprintln(w, "coordctl: "+f.Error())
		return
	}
	line, err := json.Marshal(struct {
		Error string `json:"error"`
		What  string `json:"what"`
		Why   string `json:"why,omitempty"`
		Next  string `json:"next,omitempty"`
		Code  int    `json:"exit_code"`
	}{f.Error(), f.action, f.reason, f.hint, f.code})
	if err != nil { // strings and a number always marshal
		panic(err)
	}
	fmt.Fprintln(w, string(line))
}

// asFailure returns err as a failure. Errors of other types come from cobra, which found a wrong
// command line.
func asFailure(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	return &failure{action: err.Error(), hint: "see coordctl --help", code: exitUsage}
}

// Hints that several failures share.
const (
	askAdminHint       = "ask the administrator of the credentials file for this right"
	upgradeHint        = "upgrade all nodes; coordctl status shows their versions"
	outcomeUnknownHint = "it may have happened or not: check before you repeat it"
)

// notUpgraded is why a cluster refuses what a later release has added.
const notUpgraded = "the cluster has a node that is too old for this"

// dialError returns the failure to open a session. If client.Dial had the time to find out, its error
// names the nodes that it asked and what was wrong with each.
func dialError(action string, targets []string, err error, limit time.Duration, code int) *failure {
	if (errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrWrongCluster)) && code == exitUnavailable {
		code = exitRefused
	}
	message := err.Error()
	dial, _ := errors.AsType[*client.DialError](err)
	switch {
	case !errors.Is(err, client.ErrUnavailable):
		return &failure{action: action, reason: message, code: code}
	case dial != nil && dial.Err == nil:
		return &failure{
			action: "no coordd at " + strings.Join(targets, ","), reason: "no answer in " + humanize.Duration(limit),
			hint: "start one: coordd dev", code: code,
		}
	case dial != nil && dial.Refused:
		f := &failure{action: action, reason: dialReason(err), code: code}
		if errors.Is(err, client.ErrNoLeader) {
			f.hint = "try again"
		}
		return f
	case dial != nil:
		message = dial.Err.Error()
	}
	what, hint, _ := strings.Cut(message, "; ")
	if certs.ParseFault(what) != "" {
		hint = connectionHint(what)
	}
	return &failure{action: what, hint: hint, code: code}
}

// dialReason returns why no session could be opened. If a node refused it because the leader is out of
// reach, the leader may have just died, and the details would not help.
func dialReason(err error) string {
	if dial, ok := errors.AsType[*client.DialError](err); ok && dial.Refused && errors.Is(err, client.ErrNoLeader) {
		return "no leader answers"
	}
	return trimMethodName(err.Error())
}

// callError returns the failure of a call to a node, with its exit code.
func callError(action, targets string, err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f // the call was not even made
	}
	if errors.Is(err, errNotMember) {
		return &failure{action: action, reason: "the node at " + targets + " " + err.Error(), hint: "name a member in --endpoints", code: exitUnavailable}
	}
	s := status.Convert(err)
	message := humanize.Sanitize(s.Message()) // it may contain names that other clients chose
	f := &failure{action: action, reason: message, code: exitFailed}
	if head, reason, ok := strings.Cut(message, ": "); ok && (strings.HasSuffix(action, head) || isMethodName(head)) {
		f.reason = reason // a node's error begins with the call, and so does the failure
	}
	switch reasonOf(err) {
	case coordv1.Reason_REASON_INVALID, coordv1.Reason_REASON_NOT_YOURS, coordv1.Reason_REASON_LIMIT,
		coordv1.Reason_REASON_OLD_EPOCH, coordv1.Reason_REASON_GAP, coordv1.Reason_REASON_MISMATCH, coordv1.Reason_REASON_CALL_OVER,
		coordv1.Reason_REASON_CLOSED, coordv1.Reason_REASON_DEADLOCK, coordv1.Reason_REASON_UNAUTHENTICATED,
		coordv1.Reason_REASON_FORBIDDEN, coordv1.Reason_REASON_UNFIT, coordv1.Reason_REASON_WRONG_CLUSTER:
		f.code = exitRefused
		return withUnknownKind(f)
	case coordv1.Reason_REASON_BUSY:
		f.code = exitHeld
		return f
	case coordv1.Reason_REASON_TIMED_OUT:
		f.code = exitTimeout
		return f
	case coordv1.Reason_REASON_NOT_FOUND, coordv1.Reason_REASON_SESSION_OVER:
		f.code = exitNotFound
		return f
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED,
		coordv1.Reason_REASON_RESTORED:
		if f.code = exitUnavailable; !strings.Contains(f.reason, "; ") { // otherwise the node gave a hint
			f.hint = "try again"
		}
		return f
	case coordv1.Reason_REASON_UNKNOWN_OUTCOME:
		f.hint = outcomeUnknownHint
		return f
	case coordv1.Reason_REASON_CUT_SHORT:
		return f
	case coordv1.Reason_REASON_UNSPECIFIED:
	}
	switch s.Code() {
	case codes.Unavailable:
		f.action, f.reason, f.hint, f.code = "no coordd at "+targets, transportReason(message), connectionHint(message), exitUnavailable
	case codes.DeadlineExceeded:
		f.reason, f.code = "no answer from "+targets+" in time", exitTimeout
	case codes.NotFound:
		f.code = exitNotFound
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated, codes.FailedPrecondition, codes.ResourceExhausted:
		f.code = exitRefused
	default:
		if errors.Is(err, context.Canceled) || s.Code() == codes.Canceled {
			f.reason = "cancelled"
		}
	}
	return f
}

// withUnknownKind recognizes the refusal of a node that has no limiters. Such nodes tell it from other
// invalid calls only by their text.
func withUnknownKind(f *failure) *failure {
	if strings.Contains(f.reason, fmt.Sprintf("kind %d is not known", coordv1.Kind_KIND_LIMITER)) {
		f.reason, f.hint = notUpgraded, upgradeHint
	}
	return f
}

// backupError is callError without the name of the call, because action already names the backup file.
func backupError(action, targets string, err error) *failure {
	f := callError(action, targets, err)
	f.reason = strings.TrimPrefix(strings.TrimPrefix(f.reason, "save snapshot: "), "restore snapshot: ")
	return f
}

// withOutcomeHint adds a hint to the error of a call that changes something, if a node may have carried
// out the call without an answer.
func withOutcomeHint(err error) error {
	f, ok := errors.AsType[*failure](err)
	if !ok || !f.maybeDone {
		return err
	}
	switch f.code {
	case exitNotFound:
		f.hint = "or an earlier attempt that was not answered has done it already"
	case exitUnavailable, exitTimeout:
		f.hint = outcomeUnknownHint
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

// connectionHint returns what to do if no node can be used.
func connectionHint(message string) string {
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

// mayHaveHappened reports whether a node may have carried out a call that failed. It has not if it
// refused the call or could not be reached.
func mayHaveHappened(err error) bool {
	if reasonOf(err) != coordv1.Reason_REASON_UNSPECIFIED {
		return false
	}
	s := status.Convert(err)
	if certs.ParseFault(s.Message()) != "" { // no connection was made
		return false
	}
	return s.Code() == codes.DeadlineExceeded || s.Code() == codes.Unavailable && !strings.Contains(s.Message(), "while dialing")
}

// reasonOf returns the reason with which coordd refused a call. It is unspecified for other errors.
func reasonOf(err error) coordv1.Reason {
	return coordv1.Reason(coordv1.Reason_value["REASON_"+errorInfo(err).GetReason()])
}

// errorDomain is the domain of coordd's ErrorInfo details.
const errorDomain = "coordd.dev"

// errorInfo returns the details of a refusal by coordd, or nil for other errors.
func errorInfo(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetDomain() == errorDomain {
			return info
		}
	}
	return nil
}

// withEndpointsHint extends the failure that no coordd answers, if the user named no endpoints:
// services and cron jobs often lack an environment variable that a shell has.
func (a *app) withEndpointsHint(f *failure) *failure {
	if !strings.HasPrefix(f.action, "no coordd at ") || a.endpoints != "" || a.getenv(envEndpoints) != "" {
		return f
	}
	f.action = envEndpoints + " is not set, and " + f.action
	f.hint = "set it, give --endpoints, or " + f.hint
	return f
}
