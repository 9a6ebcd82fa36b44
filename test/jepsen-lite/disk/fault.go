package disk

import (
	"context"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// An Op is a set of kinds of operations.
type Op uint8

const (
	// Sync is fsync and fdatasync of files, and fsync of directories.
	Sync Op = 1 << iota
	// Write changes a file: it writes, allocates or truncates.
	Write
	// Create adds a name: it creates or renames a file or directory.
	Create
	// Remove deletes a file or directory.
	Remove
	// Open opens an existing file for writing.
	Open
	// Lookup resolves one name in a path. Every system call that takes a path begins with lookups.
	Lookup
	// Read is every other operation.
	Read
	// All are all kinds.
	All = Sync | Write | Create | Remove | Open | Lookup | Read
)

// A Fault says how operations fail or are delayed.
type Fault struct {
	Ops Op
	// Files is a pattern of path.Match. It selects the files whose name or path from the root of
	// the disk matches, and all files below directories whose path matches. If it is empty, the
	// fault applies to all files.
	Files string
	// Match, if it is not nil, must also return true. It gets the path from the root of the disk. Its
	// calls are serialized.
	Match func(op Op, path string) bool
	// Delay is added to each operation. With Stall, operations hang until the fault is removed.
	Delay time.Duration
	Stall bool
	// Err is the error that operations return after the delay. With 0, they succeed.
	Err syscall.Errno
	// After is the number of operations that succeed before the fault begins. Times is the number
	// of operations that it affects then; 0 means all until the fault is removed.
	After, Times int
}

// SyncFails lets one sync fail. The data that it should have written is lost.
func SyncFails(files string) Fault { return Fault{Ops: Sync, Files: files, Err: unix.EIO, Times: 1} }

// WritesFail lets every change fail with EIO, as on a broken medium.
func WritesFail() Fault { return Fault{Ops: Write | Create | Remove, Err: unix.EIO} }

// NoSpace lets writes fail, as on a full disk.
func NoSpace() Fault { return Fault{Ops: Write | Create, Err: unix.ENOSPC} }

// ReadOnly lets every change fail, as on a file system that the kernel has remounted read-only.
func ReadOnly() Fault { return Fault{Ops: Write | Create | Remove | Open, Err: unix.EROFS} }

// Stalled lets operations of the given kinds hang.
func Stalled(ops Op) Fault { return Fault{Ops: ops, Stall: true} }

// Slow delays every sync.
func Slow(by time.Duration) Fault { return Fault{Ops: Sync, Delay: by} }

// faults has the faults that were injected and not removed.
type faults struct {
	mu     sync.RWMutex
	all    []*activeFault
	done   chan struct{} // closed by Unmount
	closed bool
}

type activeFault struct {
	Fault
	seen    int // number of operations that matched Ops and Files
	removed chan struct{}
}

// Inject applies a fault to operations until remove is called. If there are several faults, they
// apply in the order in which they were injected, up to the first with an error.
func (f *FS) Inject(fault Fault) (remove func()) {
	injected := &activeFault{Fault: fault, removed: make(chan struct{})}
	fs := &f.faults
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.all = append(fs.all, injected)
	return sync.OnceFunc(func() {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		fs.all = slices.DeleteFunc(fs.all, func(g *activeFault) bool { return g == injected })
		close(injected.removed)
	})
}

func (fs *faults) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if !fs.closed {
		fs.closed = true
		close(fs.done)
	}
}

// matching returns the faults that apply to an operation, and counts the operation. It calls
// findPath only if there are any faults.
func (fs *faults) matching(op Op, findPath func() string) []*activeFault {
	fs.mu.RLock()
	none := len(fs.all) == 0
	fs.mu.RUnlock()
	if none {
		return nil
	}
	path := findPath()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	var matching []*activeFault
	for _, g := range fs.all {
		if g.Ops&op == 0 || !matchesPath(g.Files, path) || g.Match != nil && !g.Match(op, path) {
			continue
		}
		if g.seen++; g.seen <= g.After || g.Times > 0 && g.seen > g.After+g.Times {
			continue
		}
		if matching = append(matching, g); g.Err != 0 {
			break
		}
	}
	return matching
}

// matchesPath reports whether a pattern selects a path; see Fault.Files.
func matchesPath(files, at string) bool {
	if files == "" {
		return true
	}
	if ok, _ := path.Match(files, path.Base(at)); ok {
		return true
	}
	for ; at != "." && at != "/"; at = path.Dir(at) {
		if ok, _ := path.Match(files, at); ok {
			return true
		}
	}
	return false
}

// injectFaults applies the faults for an operation on a node, or on a name in it.
func (f *FS) injectFaults(ctx context.Context, op Op, n *node, name string) syscall.Errno {
	faults := f.faults.matching(op, func() string {
		at, _ := os.Readlink(n.procPath())
		return path.Join(strings.TrimPrefix(strings.TrimPrefix(at, f.backing), "/"), name)
	})
	if len(faults) > 0 {
		f.counts.faults.Add(1)
	}
	for _, g := range faults {
		if errno := f.delayOp(ctx, g); errno != 0 {
			return errno
		}
		if g.Err != 0 {
			return g.Err
		}
	}
	return 0
}

// killCheckInterval is how often a delayed operation checks whether its process is being killed.
// Polling is necessary because the kernel reports only the first signal. If that signal is not fatal,
// the operation keeps waiting and is not notified of a later SIGKILL.
const killCheckInterval = 20 * time.Millisecond

func (f *FS) delayOp(ctx context.Context, g *activeFault) syscall.Errno {
	if !g.Stall && g.Delay == 0 {
		return 0
	}
	var delayed <-chan time.Time
	if !g.Stall {
		timer := time.NewTimer(g.Delay)
		defer timer.Stop()
		delayed = timer.C
	}
	ticker := time.NewTicker(killCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-delayed:
			return 0
		case <-g.removed:
			return 0
		case <-f.faults.done:
			return unix.EIO
		case <-ticker.C:
			if caller, ok := fuse.FromContext(ctx); ok && isBeingKilled(caller.Pid) {
				return unix.EINTR
			}
		}
	}
}

// isBeingKilled reports whether a thread has ended or has a pending SIGKILL.
func isBeingKilled(thread uint32) bool {
	if thread == 0 {
		return false // the thread is in a PID namespace that is not visible from here
	}
	status, err := os.ReadFile("/proc/" + strconv.Itoa(int(thread)) + "/status")
	if err != nil {
		return true
	}
	for line := range strings.Lines(string(status)) {
		if bits, ok := strings.CutPrefix(line, "SigPnd:"); ok {
			pending, err := strconv.ParseUint(strings.TrimSpace(bits), 16, 64)
			return err == nil && pending&(1<<(unix.SIGKILL-1)) != 0
		}
	}
	return false
}
