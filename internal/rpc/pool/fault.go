package pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// This file decides what a failed call says about its link, and describes why no node can be used.

// The ErrorInfo metadata keys with which a node refers a client to others.
const (
	metaLeader = "leader"
	metaNodes  = "nodes"
)

// isLinkFault reports whether reconnecting or switching nodes might help. It returns false for errors
// specific to one session or stream.
func isLinkFault(e *rpcerror.CallError) bool {
	return rpcerror.ClassOf(e.Reason).Scope == rpcerror.NodeUnusable || e.Reason == coordv1.Reason_REASON_UNSPECIFIED && !isStreamFault(e)
}

// isStreamFault reports whether gRPC aborted only this stream or call, leaving the connection open for
// other sessions. This happens, for example, when a message is too large or cannot be encoded.
func isStreamFault(e *rpcerror.CallError) bool {
	return e.Reason == coordv1.Reason_REASON_UNSPECIFIED &&
		(e.Code == codes.Internal || e.Code == codes.InvalidArgument || e.Code == codes.ResourceExhausted)
}

func isAboutCredentials(e *rpcerror.CallError) bool {
	return e.Reason == coordv1.Reason_REASON_UNAUTHENTICATED || e.IsKeyPending()
}

// CredentialsFault describes a token or certificate error. It returns "" for other errors.
func CredentialsFault(err error) string {
	if r, ok := errors.AsType[*rpcerror.CallError](err); ok && isAboutCredentials(r) {
		return "authentication failed: " + r.Parts().Cause.Error()
	}
	if u, ok := errors.AsType[*UnreachableError](err); ok {
		if i := slices.IndexFunc(u.faults, endpointFault.isMisconfigured); i >= 0 {
			return "no TLS connection to " + u.faults[i].addr + ": " + u.faults[i].fault.Error()
		}
	}
	return ""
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
	return errors.New(strings.TrimPrefix(rpcerror.Decode(err).Error(), "connection error: desc = "))
}

var (
	errSilentEndpoint = errors.New("no answer")
	errNotCoordd      = errors.New("the endpoint responded, but is not a coordd server")
)

// An UnreachableError reports a failed leader search, with the error from each endpoint.
type UnreachableError struct {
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

func (e *UnreachableError) Error() string { return e.Parts().Error() }

// Parts lets [rpcerror.Strip] separate the cause and the hint.
func (e *UnreachableError) Parts() *rpcerror.Error {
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
func (e *UnreachableError) hint() string {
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

// TLSRefused reports whether TLS is misconfigured. Two conditions must hold: the handshake failed on
// every endpoint, and at least one failure was a configuration error such as an unknown CA.
//
// If TLS is misconfigured, Dial fails immediately. An established client keeps retrying, since an
// operator might be fixing the problem.
func (e *UnreachableError) TLSRefused() bool {
	other := func(f endpointFault) bool { return !f.isTLS() }
	return !e.answered && !e.otherCluster && slices.ContainsFunc(e.faults, endpointFault.isMisconfigured) && !slices.ContainsFunc(e.faults, other)
}

// As makes [errors.As] find the most specific [certs.Fault] among the endpoints.
func (e *UnreachableError) As(target any) bool {
	i := slices.IndexFunc(e.faults, endpointFault.isMisconfigured)
	if i < 0 {
		i = slices.IndexFunc(e.faults, endpointFault.isTLS)
	}
	return i >= 0 && errors.As(e.faults[i].fault, target)
}

// Unwrap returns ErrNoLeader if a node of the cluster has responded, and ErrUnavailable otherwise.
func (e *UnreachableError) Unwrap() error {
	if e.answered {
		return rpcerror.ErrNoLeader
	}
	return rpcerror.ErrUnavailable
}
