package process

import (
	"os"
	"os/signal"
	"syscall"
)

// ReapOrphans reaps coordctl's children until stop is called. The kernel makes coordctl the parent of
// orphans if it is process 1 of a container, or has run a command. Unless they are reaped, they remain in
// the process table as zombies.
//
// The exit statuses are discarded, because the keeper reports the command's.
func ReapOrphans() (stop func()) {
	ended, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(ended, syscall.SIGCHLD)
	go func() {
		defer close(done)
		for range ended {
			reap(func(int, syscall.WaitStatus) {})
		}
	}()
	return func() {
		signal.Stop(ended)
		close(ended)
		<-done
	}
}

// reap calls f for each child that has ended. It reports whether the process has no children left.
func reap(f func(pid int, status syscall.WaitStatus)) (childless bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			return err != nil // with WNOHANG, the only error is ECHILD
		}
		f(pid, status)
	}
}
