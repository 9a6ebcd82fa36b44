package process

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// A job is the command and the processes that it has started.
type job struct {
	report
	name     string      // the command's name
	ownGroup bool        // the command leads a process group that may still have members
	confined bool        // see NewConfinedLauncher
	scanning *sync.Mutex // shared by all confined jobs; nil for other jobs
	session  int         // coordctl's Unix session ID
	root     int         // the ancestor of the job's processes: the keeper, or coordctl if the keeper was killed
	since    uint64      // a time in clock ticks; children of root that started before it are not in the job
	hidden   bool        // in the last scan, the job had processes, but /proc showed none
}

// A process describes the command or one of its descendants.
type process struct {
	pid, parent, group, session int

	name    string
	start   uint64 // in clock ticks; distinguishes processes if a pid is reused
	ignored uint64 // bit n-1 is set if the process ignores signal n
	stopped bool   // the process is suspended, for example by ^Z
	zombie  bool   // the process has exited, but its parent has not reaped it
}

func (p process) is(other process) bool { return p.pid == other.pid && p.start == other.start }

func (p process) ignores(sig syscall.Signal) bool { return p.ignored>>(sig-1)&1 == 1 }

func newJob(keeper int, r report) job {
	session, _ := unix.Getsid(0) // cannot fail for the calling process
	return job{report: r, name: "the command", session: session, root: keeper}
}

// running returns the job's live processes, with parents before their children. Processes that have moved to their
// own session are returned separately, as daemons.
func (j *job) running() (attached, daemons []process) {
	if j.Adopts && j.Empty {
		j.ownGroup, j.hidden = false, false
		return nil, nil
	}
	if j.Ended && !errors.Is(syscall.Kill(j.PID, 0), syscall.ESRCH) {
		j.ownGroup = false // the pid has been reused, so the command's group no longer exists
	}
	// Scan again if nothing was found, because a scan can miss a process whose parent forks it and then exits.
	if attached, daemons = j.scan(); len(attached) == 0 {
		attached, daemons = j.scan()
	}
	return attached, daemons
}

// scan is like [job.running], but makes only one pass over the process table.
func (j *job) scan() (attached, daemons []process) {
	all, ok := j.candidates()
	if !ok || !j.Adopts {
		return j.runningGroup(), nil
	}
	children := make(map[int][]process)
	for _, p := range all {
		// If this job's keeper was killed, root is coordctl, whose children include the keepers of other jobs.
		otherJob := j.confined && p.name == keeperName && j.since != 0
		if p.parent != j.root || p.start >= j.since && p.name != witnessName && !otherJob {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	shown := false // /proc shows the command or a member of its process group, perhaps as a zombie
	for queue := children[j.root]; len(queue) > 0; {
		p := queue[0]
		queue = append(queue[1:], children[p.pid]...)
		delete(children, p.pid)
		shown = shown || p.pid == j.PID || j.ownGroup && p.group == j.PID
		switch {
		case p.zombie, p.name == keeperName: // a nested coordctl's keeper exits with that coordctl and its job
		case j.confined, p.session == j.session, p.session == j.PID:
			attached = append(attached, p)
		default:
			daemons = append(daemons, p)
		}
	}
	if !shown { // /proc may hide the processes of other users
		attached = append(attached, j.runningGroup()...)
	}
	j.hidden = j.root != os.Getpid() && len(attached)+len(daemons) == 0
	return attached, daemons
}

// candidates returns the processes that may belong to the job. Normally these are all processes on the machine.
// That would be too slow for confined jobs, of which there can be a thousand, so for them it lists only the
// descendants of j.root. That list may be incomplete, so a confined job is not considered finished until its keeper
// has no children.
func (j *job) candidates() ([]process, bool) {
	if j.scanning != nil {
		j.scanning.Lock()
		defer j.scanning.Unlock()
	}
	if j.confined {
		if found, ok := descendants(j.root); ok {
			return found, true
		}
	}
	return processes()
}

// runningGroup is like [job.running], but relies only on kill(2). It returns a single entry that represents
// the command and its process group.
func (j *job) runningGroup() []process {
	if errors.Is(j.signal(0), syscall.ESRCH) {
		j.ownGroup = false // the group's id may be reused from now on
		return nil
	}
	p := process{pid: j.PID, parent: j.root, group: j.PID, name: filepath.Base(j.name)}
	if !j.ownGroup {
		p.group, _ = syscall.Getpgid(j.PID)
	}
	return []process{p}
}

// signal sends sig to the command, or to its process group if it leads one.
func (j *job) signal(sig syscall.Signal) error {
	switch {
	case j.ownGroup:
		return syscall.Kill(-j.PID, sig)
	case j.Ended:
		return syscall.ESRCH
	}
	return syscall.Kill(j.PID, sig)
}

// signalEach sends sig to the command, to its process group if it leads one, and to the rest of the given
// processes. It returns the error from signalling the command, unless the command has exited.
func (j *job) signalEach(processes []process, sig syscall.Signal) error {
	others := slices.DeleteFunc(slices.Clone(processes), func(p process) bool {
		return p.pid == j.PID && !j.Ended || j.ownGroup && p.group == j.PID
	})
	kill := func(witnesses bool) {
		for _, p := range others {
			if witnesses == (p.name == witnessName) {
				_ = syscall.Kill(p.pid, sig) // the next call to job.running finds any survivors
			}
		}
	}
	// Signal the witnesses first, so that a nested coordctl knows that its command also receives the signal.
	kill(true)
	err := j.signal(sig)
	kill(false)
	if errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}
