package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

// withSession runs f with a new session and closes it afterwards. send, recv, close, map, waitgroup and
// delete use it: they make calls in a session, and run no command under it. A signal also closes the
// session; the exit code is then 128 plus its number.
func (a *app) withSession(ctx context.Context, action string, f func(ctx context.Context, c *client.Client) error) error {
	targets, err := a.targets()
	if err != nil {
		return &failure{action: err.Error(), hint: "write host:port[,host:port...]", code: exitUsage}
	}
	return a.interruptible(ctx, func(ctx context.Context) error {
		c, err := a.dialSession(ctx, action, targets)
		if err != nil {
			return err
		}
		return errors.Join(f(ctx, c), c.Close())
	})
}

func (a *app) dialSession(ctx context.Context, action string, targets []string) (*client.Client, error) {
	limit := time.Duration(a.timeout)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	verb, _, _ := strings.Cut(action, " ")
	c, err := client.Dial(ctx, strings.Join(targets, ","), a.dialOptions("coordctl "+verb)...)
	if err != nil {
		return nil, dialError(action, targets, err, limit, exitUnavailable)
	}
	return c, nil
}

// dialOptions returns the options for all sessions of coordctl. Others see name in lists and messages.
func (a *app) dialOptions(name string, more ...client.Option) []client.Option {
	opts := append([]client.Option{
		client.WithName(strings.ToValidUTF8(name, "\uFFFD")),
		client.WithLogger(slog.New(slog.DiscardHandler)),
	}, more...)
	return append(opts, a.connectionOptions()...)
}

// withAnswerTimeout returns a context with the limit of --timeout, for calls that do not wait for other
// clients.
func (a *app) withAnswerTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, time.Duration(a.timeout), errNoAnswer)
}

// errNoAnswer is the cause of a context that ended because of --timeout.
var errNoAnswer = errors.New("no answer in time")

// sessionError returns the failure of a call in a session, with its exit code, or nil if err is nil.
func sessionError(action string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return &failure{action: action, reason: notUpgraded, hint: upgradeHint, code: exitRefused}
	}
	f := &failure{action: action, code: exitFailed}
	for _, known := range []struct {
		is   error
		code int
		hint string
	}{
		{client.ErrUnknown, exitFailed, outcomeUnknownHint},
		{client.ErrBusy, exitHeld, ""},
		{client.ErrNotFound, exitNotFound, ""},
		{client.ErrClosed, exitRefused, ""},
		{client.ErrMismatch, exitRefused, ""},
		{client.ErrInvalid, exitRefused, ""},
		{client.ErrLimit, exitRefused, ""},
		{client.ErrForbidden, exitRefused, askAdminHint},
		{client.ErrUnavailable, exitUnavailable, "try again"},
		{client.ErrCutShort, exitFailed, "a process ended before its work was done"},
		{errNoAnswer, exitTimeout, ""},
	} {
		if !errors.Is(err, known.is) {
			continue
		}
		f.code, f.hint, f.reason = known.code, known.hint, known.is.Error()
		if errors.Is(err, client.ErrMismatch) {
			f.mismatch = err
		}
		if i := strings.Index(err.Error(), f.reason); i >= 0 { // the text before it names the object, as action does
			f.reason = humanize.Sanitize(err.Error()[i:])
		}
		return f
	}
	f.reason = humanize.Sanitize(err.Error())
	return f
}

// waitFlags are the flags -n and -w of commands that wait, but run no command.
type waitFlags struct {
	nonblock bool
	wait     duration
}

func (f *waitFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.nonblock, "nonblock", "n", false, "give up at once if it has to wait")
	cmd.Flags().VarP(&f.wait, "wait", "w", "give up after `DUR`")
}

func (f *waitFlags) validate(cmd *cobra.Command) error {
	if cmd.Flags().Changed("wait") {
		if f.nonblock {
			return usageError(cmd, "-n and -w cannot be combined")
		}
		f.nonblock = f.wait == 0 // as flock(1) does
	}
	return nil
}

// selectCase waits until c is ready, as long as the flags allow, and returns whether it was. If the
// wait takes long, it tells the user what obstacle returns: why c is not ready, or "" if the cluster
// does not answer.
func (f *waitFlags) selectCase(ctx context.Context, a *app, c client.Case, obstacle func(context.Context) string, action string) (bool, error) {
	cases := []client.Case{c}
	switch {
	case f.nonblock:
		cases = append(cases, client.Default())
	case f.wait > 0:
		cases = append(cases, client.After(time.Duration(f.wait)))
	}
	obstacleText := func() string {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		if s := obstacle(ctx); s != "" {
			return s
		}
		return "no answer from the cluster"
	}
	stopNotice := func() {}
	if !f.nonblock {
		stopNotice = runAfter(quietPeriod, func() {
			fmt.Fprintf(a.stderr, "coordctl: %s: waiting: %s%s\n", action, obstacleText(), a.timeoutHint(f.wait > 0))
		})
	}
	selectCtx := ctx
	if f.nonblock {
		var cancel context.CancelFunc
		selectCtx, cancel = a.withAnswerTimeout(ctx)
		defer cancel()
	}
	selected, err := client.Select(selectCtx, cases...)
	stopNotice()
	switch done, ok := selected.(*client.DoneCase); {
	case err != nil && ctx.Err() != nil && !errors.Is(err, client.ErrUnknown):
		return false, context.Cause(ctx) // a signal, which has its own exit code
	case err != nil:
		return false, sessionError(action, err)
	case selected == c && ok:
		return true, sessionError(action, done.Err)
	case selected == c:
		return true, nil
	case f.nonblock:
		return false, &failure{action: action, reason: "would have to wait: " + obstacleText(), code: exitHeld}
	}
	return false, &failure{action: action, reason: "gave up after " + humanize.Duration(time.Duration(f.wait)) + ": " + obstacleText(), code: exitTimeout}
}

// A signalError is the cause of a context that ended because of a signal.
type signalError struct{ sig syscall.Signal }

func (e *signalError) Error() string { return "interrupted by " + e.sig.String() }

// interruptible runs f with a context that ends at a signal. The exit code is then 128 plus its number.
func (a *app) interruptible(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	signals := make(chan os.Signal, 1)
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	defer signal.Stop(signals)
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		select {
		case sig := <-signals:
			if s, ok := sig.(syscall.Signal); ok {
				cancel(&signalError{s})
			}
		case <-ctx.Done():
		}
	}()
	err := f(ctx)
	cancel(nil)
	<-done
	if e, ok := errors.AsType[*signalError](context.Cause(ctx)); ok {
		return exitCode(exitSignal + int(e.sig))
	}
	return err
}

// untilReaderGone runs f with a context that ends when nobody reads stdout any more.
func (a *app) untilReaderGone(ctx context.Context, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopReaderWatch := onReaderGone(a.stdout, func() { cancel(writeError(syscall.EPIPE)) })
	defer stopReaderWatch()
	err := f(ctx)
	if gone, ok := errors.AsType[exitCode](context.Cause(ctx)); ok {
		return gone
	}
	return err
}

// onReaderGone calls f when nobody reads w any more. It is for commands that may have nothing to write
// for a long time, and would not notice otherwise. stop ends it, and waits for a call of f that has
// begun.
func onReaderGone(w io.Writer, f func()) (stop func()) {
	file, ok := w.(*os.File)
	if !ok {
		return func() {}
	}
	end, wake, err := os.Pipe() // closing wake ends the poll
	if err != nil {
		return func() {} // the next write will fail
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		fds := []unix.PollFd{{Fd: int32(file.Fd())}, {Fd: int32(end.Fd())}}
		for {
			_, err := unix.Poll(fds, -1)
			if errors.Is(err, unix.EINTR) {
				continue
			}
			if err == nil && fds[0].Revents != 0 && fds[1].Revents == 0 {
				f()
			}
			return
		}
	}()
	return func() {
		_ = wake.Close() // fails only if it is closed already
		<-done
		_ = end.Close()
	}
}

// A rawCodec leaves the bytes as they are, but has the name of the codec that encoded them.
type rawCodec struct {
	client.Codec
	name string
}

func (n rawCodec) Name() string { return n.name }

// newRawCodec returns a rawCodec with a name.
func newRawCodec(name string) client.Codec { return rawCodec{client.Raw(), name} }

const codecHelp = "`name` of the codec with which the values are encoded, such as json, the default of Go programs; coordctl itself leaves the bytes as they are"

// bytesJSON is a value in JSON: a string if it is UTF-8, otherwise base64.
type bytesJSON struct {
	Text   *string `json:"value,omitempty"`
	Base64 string  `json:"base64,omitempty"`
}

func newBytesJSON(b []byte) bytesJSON {
	if utf8.Valid(b) {
		return bytesJSON{Text: new(string(b))}
	}
	return bytesJSON{Base64: base64.StdEncoding.EncodeToString(b)}
}

// text returns the value for people.
func (b bytesJSON) text() string {
	if b.Text != nil {
		return *b.Text
	}
	return "base64 " + b.Base64
}

// runAfter calls f after d. stop prevents the call, or waits for it if it has begun.
func runAfter(d time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
			f()
		case <-ctx.Done():
		}
	}()
	return func() { cancel(); <-done }
}
