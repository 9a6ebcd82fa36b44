package process

import (
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/cli/app"
)

// NewConfinedLauncher returns a launcher for one of several jobs that run side by side. The caller must close it.
// coordctl outlives such a job and may start it again, so a confined job leaves nothing behind:
//
//   - It has a process group of its own, also with a terminal, and no standard input.
//   - Daemons are a part of it like other processes. What is left when the command ends gets TERM, and is waited for.
//   - Its keeper kills it at the time that deadline has last returned, in case coordctl is suspended.
//
// Only one launcher at a time may be in Start, or a keeper would inherit the connection of another one. All launchers
// share scanning, and hold it while they read /proc: hundreds of busy goroutines would delay the renewal of the lease.
func NewConfinedLauncher(a *app.App, scanning *sync.Mutex, deadline func() time.Time) *Launcher {
	adoptOrphans() // in case a keeper is killed
	return &Launcher{app: a, scanning: scanning, deadline: deadline}
}

func (l *Launcher) confines() bool { return l.deadline != nil }

// An instant is a time on the monotonic clock of the system, which is the same in all processes.
type instant time.Duration

func instantNow() instant {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // fails only for an unknown clock
	return instant(now.Nano())
}

// instantOf converts t to an instant. If the process is paused during the call, the result is too early,
// never too late.
func instantOf(t time.Time) instant { return instantNow() + instant(time.Until(t)) }

// extendDeadline periodically sends a confined job's deadline to the keeper, until stop is called or lost
// is closed. It uses its own goroutine, because a supervisor can be slow while many jobs are stopping.
func (c *Child) extendDeadline(lost <-chan struct{}) (stop func()) {
	keeper, done := c.keeper, make(chan struct{})
	var extending sync.WaitGroup
	extending.Go(func() {
		for {
			deadline := c.launcher.deadline()
			if keeper.out.Encode(request{Deadline: instantOf(deadline)}) != nil {
				return // the keeper has exited
			}
			select {
			case <-time.After(max(time.Until(deadline)/2, exitCheckInterval)):
			case <-lost:
				return
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		extending.Wait()
	}
}

// noteNewGroups adds process groups to c.unreached. It adds the group of each of a confined job's remaining
// processes, unless that group has already been signalled.
func (c *Child) noteNewGroups(left []process) {
	for _, p := range left {
		if !slices.ContainsFunc(c.before, func(b process) bool { return b.group == p.group }) {
			c.unreached[-p.group] = true
			c.before = append(c.before, p)
		}
	}
}

// stop shuts down the job as if coordctl had received TERM. It does nothing if the job is already stopping,
// because many programs treat a second signal as a request to exit immediately.
func (s *shutdown) stop() {
	for len(s.Signals) > 0 {
		s.handle(<-s.Signals)
	}
	if !s.child.interrupted && s.reason == NotStopped {
		s.handle(syscall.SIGTERM)
	}
}
