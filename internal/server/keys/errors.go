package keys

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// These errors mean that the command had no effect. They are usually wrapped in an error with a message for the client.
var (
	ErrNoPasswords     = errors.New("this node has no credentials file, so it needs no password")
	ErrWrongPassword   = errors.New("the password is not a valid token for this user")
	ErrUnauthenticated = errors.New("no valid credentials")
	ErrForbidden       = errors.New("forbidden")
	ErrUnavailable     = errors.New("no leader; try again")
	ErrLimit           = errors.New("a limit is reached")
	ErrInvalid         = errors.New("invalid")
)

// ErrUnknown means that a command may have taken effect.
var ErrUnknown = errors.New("outcome unknown")

// A refusal wraps one of the errors above, replacing its message.
type refusal struct {
	kind error
	text string
}

func refuse(kind error, format string, args ...any) error {
	return &refusal{kind, fmt.Sprintf(format, args...)}
}

func (r *refusal) Error() string { return r.text }

func (r *refusal) Unwrap() error { return r.kind }

// refusalOf converts an API error to a refusal. It returns nil if err is nil or if an immediate retry might succeed.
func refusalOf(err error) error {
	if err == nil {
		return nil
	}
	text := status.Convert(err).Message()
	switch rpcerror.ReasonOf(err) {
	case coordv1.Reason_REASON_UNAUTHENTICATED:
		return &refusal{ErrUnauthenticated, text}
	case coordv1.Reason_REASON_FORBIDDEN:
		return &refusal{ErrForbidden, text}
	case coordv1.Reason_REASON_LIMIT:
		return &refusal{ErrLimit, text}
	case coordv1.Reason_REASON_RESTORED:
		return &refusal{ErrUnavailable, text}
	default:
		return nil
	}
}
