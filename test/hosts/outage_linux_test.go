package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/overlay"
)

const sampleTTL = 30 * time.Second

// These files in a host's directory make its requests long.
const (
	endlessFile = "endless" // a request that begins to print while it exists never finishes, unless it is told to stop
	stallFile   = "stall"   // the next holder of the lock renames it to stalledFile
	stalledFile = "stalled" // that holder ignores its hold until the file is removed, and is then fenced off
)

var forcedExit = regexp.MustCompile(`coordd: exiting with status 79|panic: .*ending the process`)

// outageMistakes are hosts whose work does not stop when it loses a hold. gunicorn and Celery replace their workers.
var outageMistakes = []spec{
	{name: "mistake-gunicorn-no-check", serve: gunicorn + "--threads 8", prepare: "sed -i /permit.check/d views.py"},
	{name: "mistake-celery-not-fenced", serve: celery, prepare: "sed -i 's/, interrupt=False//' tasks.py"},
	{name: "mistake-go-plain-lock", serve: goServer, edits: []overlay.Edit{{
		File: "test/hosts/testdata/goserver/server.go",
		Old:  `c.Mutex("numbers/"+shop).Do(`,
		New: `func(ctx context.Context, f func(context.Context, client.Token) error) error {
			mu := c.Mutex("numbers/" + shop)
			mu.Lock()
			defer mu.Unlock()
			return f(ctx, 0)
		}(`,
	}}},
}

func TestOutage(t *testing.T) {
	c := startCluster(t)
	names := []string{
		"gunicorn-sync-preload", "gunicorn-threads", "gunicorn-gevent", "fastapi-sync", "fastapi-async", "celery",
		"multiprocessing-fork", "node-esm", "go",
	}
	selected := slices.DeleteFunc(slices.Clone(specs), func(s spec) bool { return !slices.Contains(names, s.name) })
	if len(selected) != len(names) {
		t.Fatalf("only %d of the hosts %q exist", len(selected), names)
	}
	selected = append(selected, outageMistakes...)
	for i := range selected {
		selected[i].outage = true
	}
	hosts, outages := newHosts(t, c, selected), map[*host]*outage{}
	for _, h := range hosts {
		outages[h] = &outage{host: h}
		t.Cleanup(func() { _ = os.Remove(h.path(stalledFile)) }) // it exists only after a failure
	}
	all := func(name string, step func(*outage) error) {
		stepAll(t, hosts, name, func(h *host) error { return step(outages[h]) })
	}

	all("start", (*outage).start)
	all("begin long requests", (*outage).occupy)
	c.whileDown(t, func() {
		time.Sleep(sampleTTL)
		all("send a request during the outage", func(o *outage) error {
			o.waiters = append(o.waiters, o.send(0))
			return nil
		})
		time.Sleep(sampleTTL)
	})
	isMistake := func(h *host) bool { return strings.HasPrefix(h.name, "mistake-") }
	all("find the planted mistakes", func(o *outage) error {
		if !isMistake(o.host) {
			return nil
		}
		defer o.load.cancel()
		return o.awaitForcedExit()
	})
	hosts = slices.DeleteFunc(hosts, isMistake)
	all("check the processes", (*outage).checkProcesses)
	all("resume", (*outage).resume)
	all("check the processes again", (*outage).checkProcesses)
	all("stop", (*outage).stop)
	all("check the journal", (*outage).checkJournal)
	all("check the logs", (*outage).checkLogs)
}

// whileDown calls f while no node responds. The leader refuses connections, and the others are silent.
func (c *cluster) whileDown(t *testing.T, f func()) {
	defer c.killLeader(t)()
	for _, node := range c.Nodes() {
		if node.PID() != 0 {
			testenv.Must(t, node.Signal(syscall.SIGSTOP))
			defer func() { testenv.Must(t, node.Signal(syscall.SIGCONT)) }()
		}
	}
	f()
}

// An outage is the state of one host in TestOutage.
type outage struct {
	*host
	processes []int          // the servers and their descendants, just before the outage
	holders   []<-chan error // the results of the requests that lose a hold
	waiters   []<-chan error // the results of the other requests
}

// send sends one request in the background, and does not retry it.
func (o *outage) send(server int) <-chan error {
	result := make(chan error, 1)
	o.load.running.Go(func() {
		_, err := o.load.send(o.load.ctx, server)
		result <- err
	})
	return result
}

// occupy fills all slots and takes the lock with long requests, and adds one waiter for each of the two objects.
func (o *outage) occupy() error {
	// Some hosts release their holds after they have responded.
	err := errors.Join(o.awaitUsers(client.KindSemaphore, "printers/", 0), os.WriteFile(o.path(endlessFile), nil, 0o600))
	if err != nil {
		return err
	}
	for i := range slots {
		o.holders = append(o.holders, o.send(i%2))
	}
	if err := o.awaitUsers(client.KindSemaphore, "printers/", slots); err != nil {
		return err
	}
	o.waiters = append(o.waiters, o.send(0))
	err = errors.Join(o.awaitUsers(client.KindSemaphore, "printers/", slots+1), os.WriteFile(o.path(stallFile), nil, 0o600))
	if err != nil {
		return err
	}
	o.holders = append(o.holders, o.send(1))
	if err := poll("a request stalls", func() bool { return o.exists(stalledFile) }); err != nil {
		return err
	}
	o.waiters = append(o.waiters, o.send(0))
	if err := o.awaitUsers(client.KindLock, "numbers/", 2); err != nil {
		return err
	}
	for _, server := range o.servers {
		o.processes = append(o.processes, processTree(server.PID())...)
	}
	return os.Remove(o.path(endlessFile))
}

// awaitUsers waits until an object of the host has exactly n holders and waiters.
func (o *outage) awaitUsers(kind client.Kind, prefix string, n int) error {
	return poll(fmt.Sprintf("%s%s has %d holders and waiters", prefix, o.name, n), func() bool {
		users, err := o.cluster.holders(kind, prefix+o.name)
		return err == nil && len(users) == n
	})
}

// resume checks that the host serves again while the stalled request still runs, and how the long requests end.
func (o *outage) resume() error {
	o.load.start()
	if err := errors.Join(o.awaitAnswers(), os.Remove(o.path(stalledFile))); err != nil {
		return err
	}
	timeout := time.After(testenv.Patience)
	for i, result := range slices.Concat(o.holders, o.waiters) {
		select {
		case err := <-result:
			switch {
			case err == nil && i < len(o.holders):
				return fmt.Errorf("long request %d has succeeded without its hold", i)
			case err != nil && !errors.Is(err, errUnavailable):
				return fmt.Errorf("long request %d: %w", i, err)
			}
		case <-timeout:
			return fmt.Errorf("long request %d does not end", i)
		}
	}
	return o.awaitAnswers()
}

func (o *outage) checkProcesses() error {
	for _, pid := range o.processes {
		if _, running := parentOf(pid); !running {
			return fmt.Errorf("process %d of %v has exited", pid, o.processes)
		}
	}
	return nil
}

// awaitForcedExit waits until checkProcesses fails, and checks that the client was the cause.
func (o *outage) awaitForcedExit() error {
	if err := poll("a process exits", func() bool { return o.checkProcesses() != nil }); err != nil {
		return err
	}
	for _, server := range o.servers {
		if log, err := os.ReadFile(server.LogFile); err != nil || forcedExit.Match(log) {
			return err
		}
	}
	return errors.New("no log says that the client has ended a process")
}

// processTree returns a process and its descendants.
func processTree(pid int) []int {
	children := map[int][]int{}
	entries, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, entry := range entries {
		var child int
		if _, err := fmt.Sscanf(entry, "/proc/%d", &child); err != nil {
			continue
		}
		if parent, running := parentOf(child); running {
			children[parent] = append(children[parent], child)
		}
	}
	tree := []int{pid}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i]]...)
	}
	return tree
}

// parentOf returns the parent of a process. A zombie is not running.
func parentOf(pid int) (parent int, running bool) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, false
	}
	var state string
	_, err = fmt.Sscan(string(stat[strings.LastIndexByte(string(stat), ')')+1:]), &state, &parent)
	return parent, err == nil && state != "Z"
}

// poll waits for a condition. Unlike testenv.Eventually, it does not end the test, so the other hosts continue.
func poll(what string, condition func() bool) error {
	for began := time.Now(); !condition(); time.Sleep(pollInterval) {
		if time.Since(began) > testenv.Patience {
			return fmt.Errorf("wait until %s: timed out", what)
		}
	}
	return nil
}

func (h *host) path(file string) string { return filepath.Join(h.dir, file) }

func (h *host) exists(file string) bool {
	_, err := os.Stat(h.path(file))
	return err == nil
}
