package drill

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

// A usage is the resources that some processes use.
type usage struct {
	tasks int // goroutines, or threads plus asyncio tasks
	files int // open file descriptors
	heap  int // live bytes after a garbage collection
}

// A tolerance is the growth that does not count as a leak. In addition, the heap may grow by a fifth, for caches and
// compiled code.
type tolerance struct {
	tasks, files, heap int
	tasksPerFile       int // a connection that is opened on demand has its own goroutines
}

func (u usage) exceeds(start usage, slack tolerance) bool {
	files := max(0, u.files-start.files)
	return files > slack.files ||
		u.tasks > start.tasks+slack.tasks+files*slack.tasksPerFile ||
		u.heap > start.heap+slack.heap+start.heap/5
}

// buildWithUsage builds a command that reports its usage in the same way as the drill's own programs.
func buildWithUsage(t *testing.T, pkg string) string {
	source, err := os.ReadFile("testdata/app/usage.go")
	testenv.Must(t, err)
	return daemons.BuildForTest(t, pkg, overlay.Edit{File: strings.TrimPrefix(pkg, "coordd.dev/") + "/drill.go", New: string(source)})
}

func measure(t *testing.T, processes []*daemons.Process) (total usage) {
	for _, p := range processes {
		offset := len(readLog(t, p))
		testenv.Must(t, p.Signal(syscall.SIGWINCH))
		var tasks, heap int
		_, err := fmt.Sscan(awaitOutput(t, p, offset, `usage (\d+ \d+)\n`)[1], &tasks, &heap)
		testenv.Must(t, err)
		system, err := p.Usage()
		testenv.Must(t, err)
		total = usage{total.tasks + tasks, total.files + system.Files, total.heap + heap}
	}
	return total
}

// recordUsage measures the total usage of the processes. It returns a function that waits until the usage is back at
// that level, plus at most slack.
func recordUsage(t *testing.T, name string, slack tolerance, processes ...*daemons.Process) (check func()) {
	start := measure(t, processes)
	return func() {
		testenv.Eventually(t, func() error {
			now := measure(t, processes)
			if now.exceeds(start, slack) {
				time.Sleep(pollPause)
				return fmt.Errorf("the usage of %s grew from %+v to %+v", name, start, now)
			}
			t.Logf("usage of %s: from %+v to %+v", name, start, now)
			return nil
		})
	}
}

// recordColdUsage measures a new cluster of the current version. Its nodes have not yet opened all their connections to
// each other, or created most of their metrics.
func (s *site) recordColdUsage() (check func()) {
	s.startNodes(s.coordd)
	defer s.killNodes()
	s.awaitNodes(isReady)
	if *engine == "etcd" {
		time.Sleep(5 * time.Second) // etcd's members open further connections for their first health probes, after 4 s
	}
	return s.recordNodeUsage(tolerance{tasks: 54, files: 30, tasksPerFile: 3, heap: 15 << 20})
}

// recordWarmUsage measures nodes that have served clients. They open more connections to each other if the leader changes,
// but fewer than there are programs.
func (s *site) recordWarmUsage() (check func()) {
	return s.recordNodeUsage(tolerance{tasks: 2, files: 18, tasksPerFile: 5})
}

// recordNodeUsage adds up the nodes, because a leader uses more than a follower.
func (s *site) recordNodeUsage(slack tolerance) (check func()) {
	var nodes []*daemons.Process
	for _, n := range s.Nodes() {
		nodes = append(nodes, &n.Process)
	}
	return recordUsage(s.t, "the nodes", slack, nodes...)
}

// recordUsage measures the program while all its calls are running.
func (p *program) recordUsage() (check func()) {
	return recordUsage(p.t, p.Name, tolerance{tasks: 2, files: 2, tasksPerFile: 9, heap: 256 << 10}, &p.Process)
}
