package app

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"

	"coordd.dev/client"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// Exit codes. The first group is for subcommands that only call the cluster. Subcommands that run a
// child process normally return the child's exit code, and use the second group to report their own
// errors.
const (
	ExitFailed      = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitHeld        = 4
	ExitRefused     = 5
	ExitUnavailable = 6

	ExitNotAcquired = 75
	ExitUnknown     = 76 // a change may or may not have taken effect; used by both groups
	ExitLost        = 79
	ExitTimeout     = 124 // used by both groups
	ExitCoordctl    = 125
	ExitCannotRun   = 126
	ExitNoCommand   = 127
	ExitSignal      = 128 // plus the number of the terminating signal
)

// An ExitCode is an error that makes coordctl exit without printing a message.
type ExitCode int

func (c ExitCode) Error() string { return "exit " + strconv.Itoa(int(c)) }

// A Failure is a user-facing error. It describes what was attempted (Action), why it failed (Reason)
// and what to do next (Hint). Reason and Hint are optional.
type Failure struct {
	Action, Reason, Hint string
	Code                 int
	Err                  error // the underlying error of the node or the client, or nil
	MaybeDone            bool  // the call may have taken effect; see MayHaveHappened
	Unreachable          bool  // no node could be reached; Action says so instead of naming the command
}

// WithCode sets the exit code and returns f.
func (f *Failure) WithCode(code int) *Failure {
	f.Code = code
	return f
}

// IsOutage reports whether the cluster was unavailable or did not respond in time.
func (f *Failure) IsOutage() bool { return f.Code == ExitUnavailable || f.Code == ExitTimeout }

// Explain converts a client or node error into the Reason and Hint of a [Failure]. It strips the
// operation name, because the Failure's Action already describes the operation. It also sanitizes the
// text, which might contain strings supplied by other clients.
func Explain(err error) (reason, hint string) {
	if errors.Is(err, errors.ErrUnsupported) {
		return NotUpgraded, UpgradeHint
	}
	e := rpcerror.Strip(err)
	switch e.Cause.(type) { //nolint:errorlint // looking through a wrapper would drop its text
	case *client.BusyError, *client.MismatchError:
		e = rpcerror.Strip(errors.Unwrap(e.Cause))
	}
	if errors.Is(err, client.ErrForbidden) && e.Hint == "" {
		e.Hint = AskAdminHint
		if why, ok := errors.AsType[*rpcerror.Error](e.Cause); ok { // the details go last, because scripts match the text before them
			e.Cause, e.Hint = client.ErrForbidden, AskAdminHint+": "+why.Error()
		}
	}
	return display.Sanitize(e.Cause.Error()), display.Sanitize(e.Hint)
}

func (f *Failure) Error() string {
	s := f.Action
	if f.Reason != "" {
		s += ": " + f.Reason
	}
	if f.Hint != "" {
		s += "; " + f.Hint
	}
	return s
}

// print writes f to stderr, as one line of text or JSON.
func (f *Failure) print(w io.Writer, asJSON bool) {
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
	}{f.Error(), f.Action, f.Reason, f.Hint, f.Code})
	if err != nil { // marshalling strings and a number cannot fail
		panic(err)
	}
	fmt.Fprintln(w, string(line))
}

// AsFailure converts err to a Failure. If err is not already a Failure, it is assumed to be a usage
// error from cobra.
func AsFailure(err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	return &Failure{Action: err.Error(), Hint: "see coordctl --help", Code: ExitUsage}
}

// Hints that several failures share.
const (
	AskAdminHint       = "ask the administrator of the credentials file for this right"
	StartClusterHint   = endpoint.StartClusterHint
	UpgradeHint        = "upgrade all nodes (check their versions with coordctl status)"
	OutcomeUnknownHint = "the operation may have taken effect: check before retrying"

	omitTLSHint = "omit --cacert, --cert and --key and unset their COORD_ variables"
)

// NotUpgraded is the Reason reported when an operation requires a newer release on the nodes.
const NotUpgraded = "the cluster has a node that is too old for this operation"

// WithEndpointsHint adds a hint about configuring endpoints if coordctl fell back to the default endpoint
// and could not reach it. Services and cron jobs often have this problem, because they do not inherit
// COORD_ENDPOINTS from the user's shell. WithEndpointsHint also drops the advice to start a development
// cluster if the connection settings could not reach such a cluster.
func (a *App) WithEndpointsHint(f *Failure) *Failure {
	if f.Hint == StartClusterHint {
		targets, _ := a.Targets() // the command has already validated the targets
		if f.Hint = endpoint.NoResponseHint(targets); a.UsesTLS() {
			f.Hint = endpoint.CheckNodesHint
		}
	}
	if !f.Unreachable || a.Endpoints != "" || a.Getenv(endpoint.EnvEndpoints) != "" {
		return f
	}
	f.Action = endpoint.EnvEndpoints + " is not set, and " + f.Action
	f.Hint = "set the variable, pass --endpoints, or " + f.Hint
	return f
}
