package app

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// interruptedKey is the context key for the function that [SetInterrupted] calls.
type interruptedKey struct{}

// WithExit returns the context for [App.Execute], and a function that exits the process with the
// resulting code.
//
// After Ctrl-C, bash aborts a script only if the running program is terminated by SIGINT. It assumes
// that a program that exits normally, even with code 130, has handled the interrupt. If the command
// was interrupted in a terminal's foreground, exit therefore re-raises SIGINT.
func WithExit(ctx context.Context) (_ context.Context, exit func(code int)) {
	var override *bool
	ctx = context.WithValue(ctx, interruptedKey{}, func(interrupted bool) { override = &interrupted })
	return ctx, func(code int) {
		interrupted := code == ExitSignal+int(syscall.SIGINT)
		if override != nil {
			interrupted = *override
		}
		// Do not re-raise the signal as PID 1. The signal cannot terminate that process, so Go would exit with code
		// 2.
		if interrupted && inForeground() && os.Getpid() != 1 {
			signal.Reset(syscall.SIGINT)
			_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
			time.Sleep(time.Second) // another thread might receive the signal
		}
		os.Exit(code)
	}
}

// SetInterrupted records whether SIGINT ended the command. Use it if exit code 130 is not a reliable
// indication, for example because the code comes from a child process.
func SetInterrupted(ctx context.Context, interrupted bool) {
	if set, ok := ctx.Value(interruptedKey{}).(func(bool)); ok {
		set(interrupted)
	}
}

// inForeground reports whether the process is in the foreground process group of its controlling
// terminal.
func inForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}
