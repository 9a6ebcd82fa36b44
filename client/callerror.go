package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// This file converts rejected calls, stream errors and outcome codes into client errors. It is the
// inverse of the server's table that maps error reasons to gRPC errors.

const (
	metaLeader   = "leader"
	metaNodes    = "nodes"
	metaResource = "resource"
	metaRevoked  = "revoked"
	metaIndex    = "index"
)

// A callError is a decoded error from a gRPC call or stream.
type callError struct {
	reason     coordv1.Reason // 0 for network and gRPC transport errors
	message    string
	metadata   map[string]string
	retryAfter time.Duration // minimum retry delay requested by an overloaded node, or 0
	cause      error
}

func newCallError(err error) *callError {
	st := status.Convert(err)
	r := &callError{message: withoutErrorPage(st.Message()), cause: err}
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			if d.GetDomain() == rpcerror.Domain {
				r.reason = coordv1.Reason(coordv1.Reason_value["REASON_"+d.GetReason()])
				r.metadata = d.GetMetadata()
			}
		case *errdetails.RetryInfo:
			r.retryAfter = min(max(0, d.GetRetryDelay().AsDuration()), maxRetryDelay)
		}
	}
	return r
}

func (r *callError) Error() string { return r.message }

func (r *callError) Parts() *rpcerror.Error { return rpcerror.FromStatus(r.cause) }

// Unwrap returns the exported sentinel error for r's reason, or the underlying gRPC error if there is
// none.
func (r *callError) Unwrap() error {
	switch r.reason {
	case coordv1.Reason_REASON_INVALID:
		return ErrInvalid
	case coordv1.Reason_REASON_NO_LEADER:
		return ErrNoLeader
	case coordv1.Reason_REASON_RESTORED:
		return ErrRestoring
	case coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_OVERLOADED:
		return ErrUnavailable
	case coordv1.Reason_REASON_UNAUTHENTICATED, coordv1.Reason_REASON_FORBIDDEN:
		return ErrForbidden
	case coordv1.Reason_REASON_UNKNOWN_OUTCOME:
		return ErrUnknown
	case coordv1.Reason_REASON_SESSION_OVER, coordv1.Reason_REASON_NOT_YOURS:
		return ErrLost
	case coordv1.Reason_REASON_LIMIT:
		return ErrLimit
	case coordv1.Reason_REASON_NOT_FOUND:
		return ErrNotFound
	case coordv1.Reason_REASON_BUSY:
		return ErrBusy
	case coordv1.Reason_REASON_MISMATCH:
		return ErrMismatch
	case coordv1.Reason_REASON_CLOSED:
		return ErrClosed
	case coordv1.Reason_REASON_CUT_SHORT:
		return ErrCutShort
	case coordv1.Reason_REASON_DEADLOCK:
		return ErrDeadlock
	case coordv1.Reason_REASON_WRONG_CLUSTER:
		return ErrWrongCluster
	case coordv1.Reason_REASON_TIMED_OUT, coordv1.Reason_REASON_CALL_OVER: // only for calls that do not use a session stream
	case coordv1.Reason_REASON_UNSPECIFIED, coordv1.Reason_REASON_OLD_EPOCH, coordv1.Reason_REASON_GAP:
	case coordv1.Reason_REASON_UNFIT: // only for calls that administer the cluster
	}
	return r.cause
}

// leader returns the leader address included in the error, if any.
func (r *callError) leader() string { return r.metadata[metaLeader] }

// members returns the member addresses included in the error, if any.
func (r *callError) members() []string {
	if s := r.metadata[metaNodes]; s != "" {
		return strings.Split(s, ",")
	}
	return nil
}

// index returns the log index included in a "not found" error, or 0 if there is none. The index shows
// how current the server's state was when it looked for the object.
func (r *callError) index() uint64 {
	index, _ := strconv.ParseUint(r.metadata[metaIndex], 10, 64) // or 0
	return index
}

// permanent reports whether a retry would fail on every node.
func (r *callError) permanent() bool {
	switch r.reason {
	case coordv1.Reason_REASON_INVALID, coordv1.Reason_REASON_NOT_FOUND, coordv1.Reason_REASON_MISMATCH,
		coordv1.Reason_REASON_UNAUTHENTICATED, coordv1.Reason_REASON_FORBIDDEN:
		return true
	case coordv1.Reason_REASON_UNSPECIFIED:
		return status.Code(r.cause) == codes.Unimplemented
	default:
		return false
	}
}

// isUnverifiable reports whether the node lacks the key to verify the client's token. Only this error
// combines the reason OVERLOADED with the code UNAVAILABLE.
func (r *callError) isUnverifiable() bool {
	return r.reason == coordv1.Reason_REASON_OVERLOADED && status.Code(r.cause) == codes.Unavailable
}

func (r *callError) isAboutCredentials() bool {
	return r.reason == coordv1.Reason_REASON_UNAUTHENTICATED || r.isUnverifiable()
}

// sessionOver reports whether the session has ended, and why.
func (r *callError) sessionOver() (clientsession.Reason, bool) {
	switch r.reason {
	case coordv1.Reason_REASON_SESSION_OVER, coordv1.Reason_REASON_NOT_YOURS:
		if r.metadata[metaRevoked] != "" {
			return clientsession.ReasonRevoked, true
		}
		return clientsession.ReasonEnded, true
	default:
		return 0, false
	}
}

// isLinkFault reports whether reconnecting or switching nodes might help. It returns false for errors
// specific to one session or stream.
func (r *callError) isLinkFault() bool {
	switch r.reason {
	case coordv1.Reason_REASON_UNSPECIFIED:
		return !r.isStreamFault()
	case coordv1.Reason_REASON_NO_LEADER, coordv1.Reason_REASON_STOPPING, coordv1.Reason_REASON_WRONG_CLUSTER:
		return true
	default:
		return false
	}
}

// isStreamFault reports whether gRPC aborted only this stream or call, leaving the connection open for
// other sessions. This happens, for example, when a message is too large or cannot be encoded.
func (r *callError) isStreamFault() bool {
	if r.reason != coordv1.Reason_REASON_UNSPECIFIED {
		return false
	}
	switch status.Code(r.cause) {
	case codes.Internal, codes.InvalidArgument, codes.ResourceExhausted:
		return true
	default:
		return false
	}
}

// outcomeError returns the error for a rejected operation.
func outcomeError(o *coordv1.Outcome) error {
	switch o.GetCode() {
	case coordv1.Code_CODE_BUSY:
		if o.GetDescription() == nil {
			return fmt.Errorf("%w: the object is in use (use count %d)", ErrBusy, o.GetValue())
		}
		d := descriptionFrom(o.GetDescription())
		return &BusyError{Kind: d.Kind, Name: d.Name, Holders: d.Holders, Waiting: d.Waiting}
	case coordv1.Code_CODE_TIMED_OUT:
		return fmt.Errorf("%w: the wait limit has been reached", ErrBusy)
	case coordv1.Code_CODE_INVALID:
		if why := o.GetData(); len(why) > 0 {
			return fmt.Errorf("%w: %s", ErrInvalid, why)
		}
		if o.GetValue() > 0 {
			return fmt.Errorf("%w: the request exceeds the limit of %d", ErrInvalid, o.GetValue())
		}
		return ErrInvalid
	case coordv1.Code_CODE_MISMATCH:
		if o.GetValue() == codecDiffers {
			return &MismatchError{Codec: true}
		}
		return &MismatchError{Limit: o.GetValue()}
	case coordv1.Code_CODE_LIMIT:
		if why := o.GetData(); len(why) > 0 {
			return fmt.Errorf("%w: %s", ErrLimit, why)
		}
		return fmt.Errorf("%w: the limit of %d has been reached; delete unused objects or data, or retry later", ErrLimit, o.GetValue())
	case coordv1.Code_CODE_FULL:
		return fmt.Errorf("%w: the session has too many open calls or too much unacknowledged data; retry later", ErrLimit)
	case coordv1.Code_CODE_NOT_FOUND:
		return ErrNotFound
	case coordv1.Code_CODE_CLOSED:
		return ErrClosed
	case coordv1.Code_CODE_CUT_SHORT:
		return ErrCutShort
	case coordv1.Code_CODE_DEADLOCK:
		return deadlockError(o)
	case coordv1.Code_CODE_FORBIDDEN:
		if why := o.GetData(); len(why) > 0 {
			return fmt.Errorf("%w: %w", ErrForbidden, rpcerror.New("", string(why), ""))
		}
		return ErrForbidden
	default:
		return fmt.Errorf("%w: unexpected response code %v", ErrUnknown, o.GetCode())
	}
}

func deadlockError(o *coordv1.Outcome) error {
	e := &DeadlockError{}
	for _, w := range o.GetCycle() {
		wait := Wait{
			Who: Holder{
				Session: sessionID(w.GetSessionId()), Name: w.GetWho().GetName(), Metadata: w.GetWho().GetMetadata(), Note: w.GetNote(),
				Principal: w.GetWho().GetPrincipal(),
			},
			Wants: refFrom(w.GetWants()), Skipped: int(w.GetSkipped()),
		}
		for _, r := range w.GetHolds() {
			wait.Holds = append(wait.Holds, refFrom(r))
		}
		e.Cycle = append(e.Cycle, wait)
	}
	return e
}

func refFrom(r *coordv1.Ref) Ref {
	return Ref{Kind: Kind(r.GetKind()), Name: r.GetName(), At: r.GetSite()}
}

// connectionError briefly describes why an endpoint is unusable. It takes both the gRPC error (err)
// and the dialer's error (dialled, which can be nil), because gRPC does not wrap the dialer's error.
func connectionError(err, dialled error) error {
	var errno syscall.Errno
	var dns *net.DNSError
	st, isStatus := status.FromError(err)
	switch {
	case errors.As(dialled, &errno):
		return errno
	case errors.As(dialled, &dns):
		return errors.New(dns.Err)
	case errors.Is(err, context.DeadlineExceeded), st.Code() == codes.DeadlineExceeded:
		return errSilentEndpoint
	case dialled != nil, !isStatus:
		return cmp.Or(dialled, err)
	case certs.ParseFault(st.Message()) != "":
		return certs.ParseFault(st.Message())
	case st.Code() == codes.Unimplemented, strings.Contains(st.Message(), "preface"): // not HTTP/2
		return errNotCoordd
	}
	return errors.New(strings.TrimPrefix(withoutErrorPage(st.Message()), "connection error: desc = "))
}

// withoutErrorPage removes a proxy's error page, which gRPC appends to the HTTP status.
func withoutErrorPage(message string) string {
	message, _, _ = strings.Cut(message, "; transport: received unexpected content-type")
	return message
}

var (
	errSilentEndpoint = errors.New("no answer")
	errNotCoordd      = errors.New("the endpoint responded, but is not a coordd server")
)

// An unreachableError reports a failed leader search, with the error from each endpoint.
type unreachableError struct {
	faults       []endpointFault
	answered     bool // a node in the client's cluster responded
	otherCluster bool // a node in a different cluster responded
	wasConnected bool // the client has used the cluster before
}

type endpointFault struct {
	addr  string
	fault error
}

// isTLS reports whether the endpoint accepted the connection but the handshake failed.
func (f endpointFault) isTLS() bool {
	return errors.As(f.fault, new(certs.Fault)) && !errors.Is(f.fault, certs.FaultOtherProtocol)
}

// isMisconfigured reports whether the handshake will keep failing until someone fixes the TLS setup.
func (f endpointFault) isMisconfigured() bool {
	return f.isTLS() && !errors.Is(f.fault, certs.FaultConnectionClosed)
}

func (e *unreachableError) Error() string { return e.Parts().Error() }

func (e *unreachableError) Parts() *rpcerror.Error {
	var b strings.Builder
	switch {
	case e.answered:
		b.WriteString("no leader")
	case e.otherCluster:
		b.WriteString("no node of the cluster")
	default:
		b.WriteString("no coordd")
	}
	for i, f := range e.faults {
		if i > 0 {
			b.WriteString(", nor")
		}
		fmt.Fprintf(&b, " at %s: %s", f.addr, f.fault)
	}
	return rpcerror.New("", b.String(), e.hint())
}

// hint suggests what the user can do about the error. It returns "" if the error already says what is wrong.
func (e *unreachableError) hint() string {
	if e.answered || e.otherCluster || slices.ContainsFunc(e.faults, endpointFault.isTLS) {
		return ""
	}
	var silent []string
	for _, f := range e.faults {
		switch {
		case errors.Is(f.fault, certs.FaultOtherProtocol), errors.Is(f.fault, errNotCoordd):
			return endpoint.WrongPortHint
		case errors.Is(f.fault, errSilentEndpoint), errors.As(f.fault, new(syscall.Errno)):
			silent = append(silent, f.addr)
		}
	}
	if e.wasConnected || len(silent) < len(e.faults) { // for example, a proxy has no backend
		return endpoint.CheckNodesHint
	}
	return endpoint.NoResponseHint(silent)
}

// tlsRefused reports whether TLS is misconfigured. Two conditions must hold: the handshake failed on
// every endpoint, and at least one failure was a configuration error such as an unknown CA.
//
// If TLS is misconfigured, Dial fails immediately. An established client keeps retrying, since an
// operator might be fixing the problem.
func (e *unreachableError) tlsRefused() bool {
	other := func(f endpointFault) bool { return !f.isTLS() }
	return !e.answered && !e.otherCluster && slices.ContainsFunc(e.faults, endpointFault.isMisconfigured) && !slices.ContainsFunc(e.faults, other)
}

// As makes [errors.As] find the most specific [certs.Fault] among the endpoints.
func (e *unreachableError) As(target any) bool {
	i := slices.IndexFunc(e.faults, endpointFault.isMisconfigured)
	if i < 0 {
		i = slices.IndexFunc(e.faults, endpointFault.isTLS)
	}
	return i >= 0 && errors.As(e.faults[i].fault, target)
}

func (e *unreachableError) Unwrap() error {
	if e.answered {
		return ErrNoLeader
	}
	return ErrUnavailable
}
