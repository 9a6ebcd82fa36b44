package process

import (
	"errors"
	"fmt"
	"syscall"

	"coordd.dev/internal/display"
)

// notSignalable returns the processes that coordctl lacks permission to signal.
func notSignalable(all []process) []process {
	var denied []process
	for _, p := range all {
		if errors.Is(syscall.Kill(p.pid, 0), syscall.EPERM) {
			denied = append(denied, p)
		}
	}
	return denied
}

// Survivors are processes that are still running after the command should have stopped.
type Survivors struct {
	processes []process // at least one
	cause     remainingCause
}

// A remainingCause is the reason why processes are still running.
type remainingCause int

const (
	ofOtherUser  remainingCause = iota + 1 // they belong to another user
	notKilledYet                           // KILL has had no effect yet, because they are blocked in the kernel
	inOwnSession                           // they are daemons, which coordctl does not stop
	stillEnding                            // a signal has cancelled the job, and they are slow to exit or ignore it
	leftBehind                             // the command has exited on its own without waiting for them
)

func (s Survivors) String() string {
	first := s.processes[0]
	text := fmt.Sprintf("%s (process %d)", display.Sanitize(first.name), first.pid)
	verb, object := "is", "it"
	if more := len(s.processes) - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
		verb, object = "are", "them"
	}
	text += " " + verb + " still running"
	switch s.cause {
	case ofOtherUser:
		return text + " because this user is not permitted to stop " + object
	case notKilledYet:
		return text + " after SIGKILL"
	case inOwnSession:
		return text + " as a daemon, which coordctl does not stop"
	case stillEnding, leftBehind:
	}
	return text
}
