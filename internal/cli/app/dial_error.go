package app

import (
	"errors"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/rpcerror"
)

// DialError converts an error from [client.Dial] into a Failure. The message lists each node that was
// tried, along with its error. If Dial timed out before any attempt finished, the list is omitted.
func DialError(action string, targets []string, err error, limit time.Duration, code int) *Failure {
	if (errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrWrongCluster) || errors.Is(err, client.ErrLimit)) && code == ExitUnavailable {
		code = ExitRefused
	}
	f := &Failure{Action: action, Reason: err.Error(), Code: code, Err: err}
	dial, _ := errors.AsType[*client.DialError](err)
	switch {
	case !errors.Is(err, client.ErrUnavailable):
	case dial != nil && dial.Err == nil:
		f.Action, f.Reason = "no coordd at "+strings.Join(targets, ","), "no response within "+display.Duration(limit)
		f.Hint, f.Unreachable = StartClusterHint, true
	case dial != nil && dial.Refused:
		if f.Reason = DialReason(err); errors.Is(err, client.ErrNoLeader) {
			f.Hint = "try again"
		}
	default:
		if dial != nil {
			err = dial.Err
		}
		f.Action, f.Hint = Explain(err)
		if fault, ok := errors.AsType[certs.Fault](err); ok {
			f.Hint = connectionHint(fault)
		}
		f.Reason, f.Unreachable = "", f.Hint != "" && !errors.Is(err, client.ErrNoLeader)
	}
	return f
}

// DialReason describes why a session could not be opened. If the leader was unreachable, DialReason
// simply returns "no leader is responding", because the underlying connection error is not helpful
// after a leader crash.
func DialReason(err error) string {
	dial, ok := errors.AsType[*client.DialError](err)
	switch {
	case !ok || !dial.Refused:
		return err.Error()
	case errors.Is(err, client.ErrNoLeader):
		return "no leader is responding"
	}
	return rpcerror.Strip(dial.Err).Error()
}
