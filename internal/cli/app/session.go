package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/shell"
)

// WithSession runs f with a new session and closes it afterwards. send, recv, close, map, waitgroup and
// delete use it: they make calls in a session, and run no command under it. A signal also closes the
// session; the exit code is then 128 plus its number.
func (a *App) WithSession(ctx context.Context, action string, f func(ctx context.Context, c *client.Client) error) error {
	targets, err := a.Targets()
	if err != nil {
		return &Failure{Action: err.Error(), Hint: "write host:port[,host:port...]", Code: ExitUsage}
	}
	return a.Interruptible(ctx, func(ctx context.Context) error {
		c, err := a.dialSession(ctx, action, targets)
		if err != nil {
			return err
		}
		return errors.Join(f(ctx, c), c.Close())
	})
}

func (a *App) dialSession(ctx context.Context, action string, targets []string) (*client.Client, error) {
	limit := time.Duration(a.Timeout)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	verb, _, _ := strings.Cut(action, " ")
	c, err := client.Dial(ctx, strings.Join(targets, ","), a.DialOptions("coordctl "+verb)...)
	if err != nil {
		return nil, DialError(action, targets, err, limit, ExitUnavailable)
	}
	return c, nil
}

// DialOptions returns the options for all sessions of coordctl. Others see name in lists and messages.
func (a *App) DialOptions(name string, more ...client.Option) []client.Option {
	opts := append([]client.Option{
		client.WithName(strings.ToValidUTF8(name, "\uFFFD")),
		client.WithLogger(slog.New(limitLog{slog.DiscardHandler, a.Stderr})),
	}, more...)
	return append(opts, a.connectionOptions()...)
}

// A limitLog discards the log of a client, except that it waits because of a limit. That happens when a quota
// refuses to replace a lost session.
type limitLog struct {
	slog.Handler
	stderr io.Writer
}

func (limitLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

func (l limitLog) Handle(_ context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if err, ok := attr.Value.Any().(error); ok && errors.Is(err, client.ErrLimit) {
			fmt.Fprintln(l.stderr, "coordctl: waiting, because a limit is reached: "+humanize.Sanitize(trimMethodName(err.Error())))
		}
	}
	return nil
}

// WithAnswerTimeout returns a context with the limit of --timeout, for calls that do not wait for other
// clients.
func (a *App) WithAnswerTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, time.Duration(a.Timeout), ErrNoAnswer)
}

// ErrNoAnswer is the cause of a context that ended because of --timeout.
var ErrNoAnswer = errors.New("no answer in time")

// SessionError returns the failure of a call in a session, with its exit code, or nil if err is nil.
func SessionError(action string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return &Failure{Action: action, Reason: NotUpgraded, Hint: UpgradeHint, Code: ExitRefused}
	}
	f := &Failure{Action: action, Code: ExitFailed}
	for _, known := range []struct {
		is   error
		code int
		hint string
	}{
		{client.ErrUnknown, ExitFailed, OutcomeUnknownHint},
		{client.ErrBusy, ExitHeld, ""},
		{client.ErrNotFound, ExitNotFound, ""},
		{client.ErrClosed, ExitRefused, ""},
		{client.ErrMismatch, ExitRefused, ""},
		{client.ErrInvalid, ExitRefused, ""},
		{client.ErrLimit, ExitRefused, ""},
		{client.ErrForbidden, ExitRefused, ""},
		{client.ErrUnavailable, ExitUnavailable, "try again"},
		{client.ErrCutShort, ExitFailed, "a process ended before its work was done"},
		{ErrNoAnswer, ExitTimeout, ""},
	} {
		if !errors.Is(err, known.is) {
			continue
		}
		f.Code, f.Hint, f.Reason = known.code, known.hint, known.is.Error()
		if errors.Is(err, client.ErrMismatch) {
			f.mismatch = err
		}
		if i := strings.Index(err.Error(), f.Reason); i >= 0 { // the text before it names the object, as action does
			f.Reason = humanize.Sanitize(err.Error()[i:])
		}
		if errors.Is(err, client.ErrForbidden) {
			f.Reason, f.Hint = ForbiddenText(f.Reason)
		}
		return f
	}
	f.Reason = humanize.Sanitize(err.Error())
	return f
}

// ForbiddenText divides the text of a client.ErrForbidden into the reason and the hint of a failure. The missing right
// goes to the end of the hint, because scripts compare the text before it.
func ForbiddenText(text string) (reason, hint string) {
	forbidden := client.ErrForbidden.Error()
	if before, why, ok := strings.Cut(text, forbidden+": "); ok {
		return before + forbidden, AskAdminHint + ": " + humanize.Sanitize(why)
	}
	return text, AskAdminHint
}

// WithMismatchHint adds a hint to a failure if the object has another capacity, limit or codec.
func WithMismatchHint(err error, kind, name string) error {
	if f, ok := errors.AsType[*Failure](err); ok && f.Code == ExitRefused && f.Hint == "" && f.mismatch != nil {
		f.Reason, _, _ = strings.Cut(f.Reason, "; ") // the advice is for programs
		f.Hint = MismatchHint(f.mismatch, kind, name)
	}
	return err
}

// MismatchHint returns what to do about the client's error that a channel or map has another capacity or
// codec.
func MismatchHint(err error, kind, name string) string {
	if m, ok := errors.AsType[*client.MismatchError](err); ok && m.Resizable {
		return "give that, or change it with coordctl send --resize N " + shell.Operand(name)
	}
	return "coordctl describe " + kind + " " + shell.Operand(name) + " shows what to give"
}
