package hosts

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/overlay"
)

var (
	full     = flag.Bool("full", false, "run the tests with real hosts")
	only     = flag.String("hosts", "", "run only the hosts whose names match this regular `expression`")
	duration = flag.Duration("duration", time.Minute, "least time for which the hosts get requests")
)

const root = "../.."

// A spec says how to run a host. Its commands are for a shell in a copy of testdata/python and testdata/node.
type spec struct {
	name    string
	prepare string // runs once
	serve   string // runs a server on $PORT until it gets TERM
	proxy   string // between the host and the nodes: nginx, haproxy, or none

	edits  []overlay.Edit // for the Go server
	outage bool           // its processes hold no lock from startup until shutdown, because they would lose it
}

const (
	gunicorn = `env DJANGO_SETTINGS_MODULE=settings python3 -m gunicorn views -b 127.0.0.1:$PORT --no-control-socket --timeout 600 --graceful-timeout 120 `
	uvicorn  = `python3 run_uvicorn.py --host 127.0.0.1 --port $PORT --no-access-log `
	celery   = `python3 -m celery -A tasks worker -n $PORT@localhost -Q $PORT -c 8 --prefetch-multiplier 1 --without-mingle --without-gossip`
	esbuild  = `node_modules/esbuild/bin/esbuild server.mjs --bundle --platform=node --outfile=server.cjs `
	vitest   = `node node_modules/vitest/vitest.mjs run --no-cache --no-color --testTimeout 0 --hookTimeout 0`
	goServer = `"$GO_SERVER"`
)

var specs = []spec{
	{name: "gunicorn-sync-preload", serve: gunicorn + "--workers 8 --preload"},
	{name: "gunicorn-threads", serve: gunicorn + "--threads 8"},
	{name: "gunicorn-gevent", serve: gunicorn + "-k gevent"},
	{name: "gunicorn-gevent-preload", serve: gunicorn + "-k gevent --workers 2 --preload -c patch_late.py"},
	{name: "gunicorn-gevent-patched-preload", serve: gunicorn + "-k gevent --preload -c patch_early.py"},
	{name: "fastapi-sync", serve: uvicorn + "fastapi_sync:app"},
	{name: "fastapi-async", serve: uvicorn + "fastapi_async:app"},
	{name: "celery", serve: celery},
	{name: "multiprocessing-fork", serve: `python3 pool.py fork`},
	{name: "multiprocessing-spawn", serve: `python3 pool.py spawn`},
	{name: "node-esm", serve: "node server.mjs"},
	{name: "node-commonjs", prepare: esbuild + "--external:coordd", serve: "node server.cjs"},
	{name: "node-bundle", prepare: esbuild + "--minify && rm -r node_modules", serve: "node server.cjs"},
	{name: "node-vitest", serve: vitest},
	{name: "go", serve: goServer},
	{name: "python-nginx", serve: gunicorn + "--threads 8", proxy: "nginx"},
	{name: "python-haproxy", serve: uvicorn + "fastapi_async:app", proxy: "haproxy"},
	{name: "node-nginx", serve: "node server.mjs", proxy: "nginx"},
	{name: "node-haproxy", serve: "node server.mjs", proxy: "haproxy"},
}

// newHosts prepares the hosts that the -hosts flag selects.
func newHosts(t *testing.T, c *cluster, specs []spec) (hosts []*host) {
	const imports = "import gunicorn, gevent, django, fastapi, uvicorn, celery, redis"
	if out, err := exec.CommandContext(t.Context(), "python3", "-c", imports).CombinedOutput(); err != nil {
		testenv.Missing(t, "import the frameworks: %v; run make venv, and activate bin/venv\n%s", err, out)
	}
	selected, err := regexp.Compile(*only)
	testenv.Must(t, err)
	for _, s := range specs {
		if selected.MatchString(s.name) {
			hosts = append(hosts, newHost(t, c, s))
		}
	}
	if len(hosts) == 0 {
		t.Fatalf("no host matches %q", *only)
	}
	return hosts
}

// stepAll takes a step in all hosts at once. It leaves out those that have failed.
func stepAll(t *testing.T, hosts []*host, name string, step func(*host) error) {
	began := time.Now()
	var steps sync.WaitGroup
	for _, h := range hosts {
		steps.Go(func() {
			if h.failed {
				return
			}
			if err := step(h); err != nil {
				h.failed = true
				h.load.cancel()
				t.Errorf("%s: %s: %v\n%s", h.name, name, err, h.logs())
			}
		})
	}
	steps.Wait()
	t.Logf("%s: %.0f s", name, time.Since(began).Seconds())
}

func TestHosts(t *testing.T) {
	c := startCluster(t)
	hosts := newHosts(t, c, specs)
	all := func(name string, step func(*host) error) { stepAll(t, hosts, name, step) }

	all("start", (*host).start)
	end := time.Now().Add(*duration)
	all("work", func(h *host) error {
		h.load.start()
		return h.awaitAnswers()
	})
	c.whileCutOff(t, func() { all("work while a node is cut off", (*host).awaitAnswers) })
	testenv.Must(t, c.Nodes()[0].AwaitReady(t.Context()))
	// No server stops during a fault, because a client that reaches no leader then rightly leaves its holds to the lease.
	all("work after the node is back", (*host).awaitAnswers)
	// The requests under way go on, but new ones would leave a slow machine no time to start the servers.
	paused := time.Now()
	all("stop a server", func(h *host) error {
		h.load.paused.Store(true)
		return h.stopOne()
	})
	all("restart it", (*host).start)
	end = end.Add(time.Since(paused))
	all("work after the restart", func(h *host) error {
		h.load.paused.Store(false)
		return h.awaitAnswers()
	})
	restart := c.killLeader(t)
	all("work after the leader was killed", (*host).awaitAnswers)
	restart()
	all("work with all nodes", (*host).awaitAnswers)
	time.Sleep(time.Until(end))
	all("stop", (*host).stop)
	all("check the journal", func(h *host) error {
		t.Logf("%s has answered %d requests", h.name, len(h.load.numbers()))
		return h.checkJournal()
	})
	all("check the logs", (*host).checkLogs)
}

// The checks find mistakes that are planted in a sample.
func TestPlantedMistakes(t *testing.T) {
	c := startCluster(t)
	var mistakes sync.WaitGroup // t.Parallel would run only one for each processor
	for _, m := range []struct {
		name, old, new, want string
		check                func(*host) error
	}{
		{"shared-lock", "({ token }) =>", `{ mode: "shared" }, ({ token }) =>`, "the count is wrong", (*host).checkJournal},
		{"one-slot", "number, slot,", "number, 0,", "slot 0 has two users", (*host).checkJournal},
		{"no-close", "client.close()", "process.exit()", "still has running/no-close", (*host).stopOne},
		{"refused", "const shop =", `const shop = "x".repeat(300) +`, "503", (*host).awaitAnswers},
	} {
		mistakes.Go(func() {
			t.Run(m.name, func(t *testing.T) {
				h := newHost(t, c, spec{name: m.name, serve: "node server.mjs"})
				file := filepath.Join(h.dir, "server.mjs")
				write(t, file, strings.Replace(read(t, file), m.old, m.new, 1))
				started := h.start()
				h.load.start()
				testenv.Eventually(t, func() error {
					if err := m.check(h); err == nil || !strings.Contains(err.Error(), m.want) {
						return errors.Join(fmt.Errorf("the check does not report %q", m.want), err, started)
					}
					return nil
				})
			})
		})
	}
	mistakes.Wait()
}

func TestManualHasTheSamples(t *testing.T) {
	blocks := markdown.Read(t, root+"/docs/frameworks.md").Code()
	files, err := filepath.Glob("testdata/*/*.*")
	testenv.Must(t, err)
	sample := regexp.MustCompile(`(?s)The sample begins\.\n(.*?\n)\n?\S+ The sample ends\.`)
	samples := 0
	for _, file := range files {
		if m := sample.FindStringSubmatch(read(t, file)); m != nil {
			samples++
			if !slices.Contains(blocks, m[1]) {
				t.Errorf("docs/frameworks.md lacks the sample of %s", file)
			}
		}
	}
	if len(blocks) != samples {
		t.Errorf("docs/frameworks.md has %d blocks of code, but the tests run %d samples", len(blocks), samples)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	testenv.Must(t, err)
	return string(text)
}

func write(t *testing.T, file, text string) {
	t.Helper()
	testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
}
