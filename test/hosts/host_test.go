package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A host is two servers of one kind, and the requests to them. They share a directory with the counter and the journal.
type host struct {
	spec
	cluster *cluster
	dir     string
	servers []*daemons.Process // each has its port as its name
	load    *load
	failed  bool
}

// install copies the client for Node, because Vitest would treat a linked package as a part of the program.
const install = `data=$ROOT/test/hosts/testdata
cp "$data"/python/*.py "$data"/node/*.mjs .
mkdir -p node_modules/coordd
cp -R "$ROOT/clients/typescript/package.json" "$ROOT/clients/typescript/dist" node_modules/coordd
ln -s "$data/node/node_modules/esbuild" "$data/node/node_modules/vitest" node_modules
echo 0 >counter
`

// newHost prepares a host without starting it.
func newHost(t *testing.T, c *cluster, s spec) *host {
	testenv.Needs(t, "node")
	h := &host{spec: s, cluster: c, dir: t.TempDir()}
	checkout, err := filepath.Abs(root)
	testenv.Must(t, err)
	prepare := exec.CommandContext(t.Context(), "sh", "-ec", install+s.prepare)
	prepare.Dir, prepare.Env = h.dir, append(os.Environ(), "ROOT="+checkout)
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("prepare %s: %v\n%s", s.name, err, out)
	}
	env := []string{
		"RUNNING=" + h.running(), "COORD_ENDPOINTS=" + c.endpoints(t, h.dir, s.proxy),
		"PYTHONPATH=" + checkout + "/clients/python/src", "PYTHONDONTWRITEBYTECODE=",
	}
	if s.serve == goServer {
		env = append(env, "GO_SERVER="+daemons.BuildForTest(t, "coordd.dev/test/hosts/testdata/goserver", s.edits...))
	}
	addresses := reserve(t, 2)
	send := overHTTP(s.name, addresses)
	if s.serve == celery {
		broker := reserve(t, 1)[0]
		startDaemon(t, h.dir, broker, "redis-server", "--save '' --bind 127.0.0.1 --port "+port(broker))
		env = append(env, "CELERY_BROKER_URL=redis://"+broker, "CELERY_RESULT_BACKEND=redis://"+broker)
		send = overCelery(t, s.name, broker, addresses)
	}
	serve := "nice -n 10 " + s.serve // on a busy machine, a hundred workers would keep the nodes from electing a leader
	for _, address := range addresses {
		h.servers = append(h.servers, newProcess(t, h.dir, port(address), serve, append([]string{"PORT=" + port(address)}, env...)...))
	}
	h.load = newLoad(t, send)
	return h
}

// running returns the name of the lock that each process holds from startup until shutdown, or "" if there is none.
func (h *host) running() string {
	if h.outage {
		return ""
	}
	return "running/" + h.name
}

// starting limits the hosts that start at a time. Interpreters compute for seconds when they start, and a new client
// waits only 5 s for its first answer.
var starting = make(chan struct{}, 2*runtime.NumCPU())

// start starts the servers that do not run, and waits until both work.
func (h *host) start() error {
	starting <- struct{}{}
	defer func() { <-starting }()
	began := time.Now()
	for i, server := range h.servers {
		if server.Done() == nil {
			if err := server.Start(); err != nil {
				return err
			}
		}
		h.load.probe(i)
	}
	return h.awaitAnswersSince(began)
}

// awaitAnswers waits until each server has answered a request that began after this call.
func (h *host) awaitAnswers() error { return h.awaitAnswersSince(time.Now()) }

func (h *host) awaitAnswersSince(began time.Time) error {
	for ; ; time.Sleep(pollInterval) {
		if done, err := h.load.answeredSince(began); done || err != nil {
			return err
		}
		for _, server := range h.servers {
			if server.PID() == 0 {
				return fmt.Errorf("server %s has ended", server.Name)
			}
		}
		if time.Since(began) > testenv.Patience {
			return errors.New("a server does not answer")
		}
	}
}

// stopOne stops the first server in the middle of its requests. The second one runs for longer than its leases.
func (h *host) stopOne() error {
	if err := terminate(h.servers[0], h.dir); err != nil {
		return err
	}
	return h.checkReleased(func(pid int) bool { return syscall.Kill(pid, 0) != nil })
}

// stop stops both servers in the middle of their requests.
func (h *host) stop() error {
	if err := h.checkHeld(); err != nil {
		return err
	}
	first := make(chan error)
	go func() { first <- terminate(h.servers[0], h.dir) }()
	if err := errors.Join(terminate(h.servers[1], h.dir), <-first, h.load.stop()); err != nil {
		return err
	}
	return h.checkReleased(func(int) bool { return true })
}

// logs returns the end of the output of each of the host's programs.
func (h *host) logs() string {
	var all strings.Builder
	files, _ := filepath.Glob(filepath.Join(h.dir, "*.log")) // the pattern is valid
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil {
			fmt.Fprintf(&all, "%s:\n%s\n", filepath.Base(file), text[max(0, len(text)-2<<10):])
		}
	}
	return all.String()
}
