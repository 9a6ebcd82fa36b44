package app

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/rpc/endpoint"
)

// WithSession runs f with a new session and closes the session afterwards. It is intended for
// subcommands such as send and map, which run no child process. If a signal arrives, the session is
// closed and the exit code is 128 plus the signal number.
func (a *App) WithSession(ctx context.Context, action string, f func(ctx context.Context, c *client.Client) error) error {
	targets, err := a.Targets()
	if err != nil {
		return err
	}
	return a.Interruptible(ctx, func(ctx context.Context) error {
		c, err := a.dialSession(ctx, action, targets)
		if err != nil {
			return err
		}
		return errors.Join(f(ctx, c), c.Close())
	})
}

func (a *App) dialSession(ctx context.Context, action string, targets []string, more ...client.Option) (*client.Client, error) {
	limit := a.ConnectTimeout()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	verb, _, _ := strings.Cut(action, " ")
	c, err := a.Dial(ctx, targets, "coordctl "+verb, more...)
	if err != nil {
		return nil, DialError(action, targets, err, limit, ExitUnavailable)
	}
	return c, nil
}

// Dial opens a session with coordctl's credentials and common options. name identifies the session
// in listings and messages.
func (a *App) Dial(ctx context.Context, targets []string, name string, more ...client.Option) (*client.Client, error) {
	if a.token != nil {
		ctx = context.WithValue(ctx, endpoint.TokenKey{}, a.token)
	}
	// Only bench uses Lock. It protects no work, and counts a lost lock as an error.
	ctx = context.WithValue(ctx, endpoint.OverrunKey{}, func(error) {})
	opts := append(a.connectionOptions(),
		client.WithName(strings.ToValidUTF8(name, "\uFFFD")),
		client.WithLogger(slog.New(retryLog{slog.DiscardHandler, a.Stderr})),
	)
	return client.Dial(ctx, strings.Join(targets, ","), append(opts, more...)...)
}

// A retryLog discards all client log records except warnings about retries.
type retryLog struct {
	slog.Handler
	stderr io.Writer
}

func (retryLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

func (l retryLog) Handle(_ context.Context, r slog.Record) error {
	PrintClientRetry(l.stderr, r)
	return nil
}

// WithAnswerTimeout returns a context that expires after --timeout. Use it for calls that do not block
// on other clients.
func (a *App) WithAnswerTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, time.Duration(a.Timeout), ErrNoAnswer)
}

// ErrNoAnswer indicates that a context was cancelled because --timeout expired.
var ErrNoAnswer = errors.New("no response in time")

// SessionError converts a Go client error into a Failure with the appropriate exit code. It returns
// nil if err is nil.
func SessionError(action string, err error) error {
	if err == nil {
		return nil
	}
	f := &Failure{Action: action, Code: ExitFailed, Err: err}
	f.Reason, f.Hint = Explain(err)
	for _, known := range []struct {
		is   error
		code int
		hint string
	}{
		{errors.ErrUnsupported, ExitRefused, ""},
		{client.ErrUnknown, ExitUnknown, OutcomeUnknownHint},
		{client.ErrBusy, ExitHeld, ""},
		{client.ErrNotFound, ExitNotFound, ""},
		{client.ErrClosed, ExitRefused, ""},
		{client.ErrWrongCluster, ExitRefused, ""},
		{client.ErrMismatch, ExitRefused, ""},
		{client.ErrInvalid, ExitRefused, ""},
		{client.ErrLimit, ExitRefused, ""},
		{client.ErrForbidden, ExitRefused, ""},
		{client.ErrUnavailable, ExitUnavailable, "try again"},
		{ErrNoAnswer, ExitTimeout, ""},
	} {
		if errors.Is(err, known.is) {
			f.Code, f.Hint = known.code, cmp.Or(known.hint, f.Hint)
			break
		}
	}
	if f.Code == ExitUnavailable { // the client's text would advise starting a new cluster
		f.Reason = client.ErrUnavailable.Error()
	}
	return f
}

// WithMismatchHint adds a hint to err if the object already exists with a different capacity, limit or
// codec.
func WithMismatchHint(err error, kind, name string) error {
	if f, ok := errors.AsType[*Failure](err); ok && errors.Is(f.Err, client.ErrMismatch) {
		f.Hint = MismatchHint(f.Err, kind, name)
	}
	return err
}

// MismatchHint suggests how to resolve a capacity or codec mismatch on a channel or map.
func MismatchHint(err error, kind, name string) string {
	if m, ok := errors.AsType[*client.MismatchError](err); ok && m.Resizable {
		return "use the existing capacity, or change it with coordctl send --resize N " + shell.Operand(name)
	}
	return "to see the existing settings, run: coordctl describe " + kind + " " + shell.Operand(name)
}
