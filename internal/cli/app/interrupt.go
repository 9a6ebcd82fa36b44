package app

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// A SignalError indicates that a context was cancelled by a signal. It is set as the context's cause.
type SignalError struct{ Sig syscall.Signal }

func (e *SignalError) Error() string { return "interrupted by " + unix.SignalName(e.Sig) }

// Interruptible runs f with a context that is cancelled on SIGINT, SIGTERM, SIGHUP, or any additional
// signal passed as an argument. If a signal interrupts f, the exit code is 128 plus the signal number.
func (a *App) Interruptible(ctx context.Context, f func(context.Context) error, more ...os.Signal) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	signals := make(chan os.Signal, 1)
	for _, sig := range append(more, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP) {
		if !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	defer signal.Stop(signals)
	done := make(chan struct{})
	go func() { // exits when ctx is cancelled
		defer close(done)
		select {
		case sig := <-signals:
			if s, ok := sig.(syscall.Signal); ok {
				cancel(&SignalError{s})
			}
		case <-ctx.Done():
		}
	}()
	err := f(ctx)
	cancel(nil)
	<-done
	if e, ok := errors.AsType[*SignalError](context.Cause(ctx)); ok {
		return ExitCode(ExitSignal + int(e.Sig))
	}
	return err
}

// UntilReaderGone runs f with a context that is cancelled when the process reading standard output
// closes its end of the pipe.
func (a *App) UntilReaderGone(ctx context.Context, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopReaderWatch := onReaderGone(a.Stdout, func() { cancel(WriteError(syscall.EPIPE)) })
	defer stopReaderWatch()
	err := f(ctx)
	if gone, ok := errors.AsType[ExitCode](context.Cause(ctx)); ok {
		return gone
	}
	return err
}

// onReaderGone calls f when the read end of w is closed. An idle command would otherwise not detect
// the closed pipe until its next write. The returned function stops the monitoring and, if f is
// running, waits for it to return.
func onReaderGone(w io.Writer, f func()) (stop func()) {
	file, ok := w.(*os.File)
	if !ok {
		return func() {}
	}
	end, wake, err := os.Pipe() // closing wake interrupts the poll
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

// ReadStdin returns a reader for standard input. Reads fail once ctx is cancelled, which lets a signal
// interrupt a blocked read. Call ReadStdin at most once.
func (a *App) ReadStdin(ctx context.Context) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() { // runs until EOF or process exit
		_, err := io.Copy(w, a.Stdin)
		w.CloseWithError(err)
	}()
	return r
}
