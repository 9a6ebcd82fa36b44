package process

import (
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
)

// A Reaper waits for ended processes that coordctl did not start. The kernel makes coordctl their
// parent if their own has ended, because it is process 1 of a container or has called AdoptOrphans.
// Without a parent that waits for them they would stay in the process table as zombies.
//
// os/exec waits for the command itself, because it needs the exit status. The zero value reaps nothing
// until Start is called.
type Reaper struct {
	childSignals chan os.Signal // SIGCHLD
	done         chan struct{}  // closed when the goroutine of Start has returned

	// startCommand holds mu until it has set commandPID, so that reap never takes the command for an
	// orphan.
	mu         sync.Mutex
	commandPID int // 0 if there is no command
}

// Start begins to reap.
func (r *Reaper) Start() {
	r.childSignals, r.done = make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(r.childSignals, syscall.SIGCHLD)
	go func() {
		defer close(r.done)
		for range r.childSignals {
			r.reap()
		}
	}()
}

// Stop ends what Start has begun.
func (r *Reaper) Stop() {
	signal.Stop(r.childSignals)
	close(r.childSignals)
	<-r.done
}

func (r *Reaper) reap() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		pid, _ := endedChild()
		if pid == 0 || pid == r.commandPID { // waitCommand reaps the zombies behind the command
			return
		}
		_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // it has ended
	}
}

// startCommand starts the command. It reports whether the command is the only child of coordctl. A
// shell that is replaced by coordctl, with exec, leaves it the children that it had.
func (r *Reaper) startCommand(cmd *exec.Cmd) (only bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, others := endedChild()
	if err := cmd.Start(); err != nil {
		return false, err
	}
	r.commandPID = cmd.Process.Pid
	return !others, nil
}

// waitCommand waits for the command that startCommand has started.
func (r *Reaper) waitCommand(cmd *exec.Cmd) error {
	err := cmd.Wait()
	r.mu.Lock()
	r.commandPID = 0
	r.mu.Unlock()
	if r.childSignals != nil {
		r.reap()
	}
	return err
}
