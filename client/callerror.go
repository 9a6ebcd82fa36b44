package client

import (
	"errors"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/rpc/rpcerror"
)

// This file converts stream errors and outcome codes into client errors.

// The ErrorInfo metadata keys that sessions read.
const (
	metaResource = "resource"
	metaRevoked  = "revoked"
	metaIndex    = "index"
)

// sessionOver reports whether the session has ended, and why.
func sessionOver(r *rpcerror.CallError) (clientsession.Reason, bool) {
	if r.Metadata[metaRevoked] != "" {
		return clientsession.ReasonRevoked, errors.Is(r, ErrLost)
	}
	return clientsession.ReasonEnded, errors.Is(r, ErrLost)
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
