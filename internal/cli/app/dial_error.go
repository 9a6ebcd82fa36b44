package app

import (
	"errors"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/humanize"
)

// DialError returns the failure to open a session. If client.Dial had the time to find out, its error
// names the nodes that it asked and what was wrong with each.
func DialError(action string, targets []string, err error, limit time.Duration, code int) *Failure {
	if (errors.Is(err, client.ErrForbidden) || errors.Is(err, client.ErrWrongCluster) || errors.Is(err, client.ErrLimit)) && code == ExitUnavailable {
		code = ExitRefused
	}
	message := err.Error()
	dial, _ := errors.AsType[*client.DialError](err)
	switch {
	case !errors.Is(err, client.ErrUnavailable):
		return &Failure{Action: action, Reason: message, Code: code}
	case dial != nil && dial.Err == nil:
		return &Failure{
			Action: "no coordd at " + strings.Join(targets, ","), Reason: "no answer in " + humanize.Duration(limit),
			Hint: "start one: coordd dev", Code: code,
		}
	case dial != nil && dial.Refused:
		f := &Failure{Action: action, Reason: DialReason(err), Code: code}
		if errors.Is(err, client.ErrNoLeader) {
			f.Hint = "try again"
		}
		return f
	case dial != nil:
		message = dial.Err.Error()
	}
	what, hint, _ := strings.Cut(message, "; ")
	if certs.ParseFault(what) != "" {
		hint = ConnectionHint(what)
	}
	return &Failure{Action: what, Hint: hint, Code: code}
}

// DialReason returns why no session could be opened. If a node refused it because the leader is out of
// reach, the leader may have just died, and the details would not help.
func DialReason(err error) string {
	if dial, ok := errors.AsType[*client.DialError](err); ok && dial.Refused && errors.Is(err, client.ErrNoLeader) {
		return "no leader answers"
	}
	return trimMethodName(err.Error())
}
