package compat

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	current     = "current"
	behaviorTTL = "20" // seconds; after a partition, a client has a tenth of this to stop its work
)

// unstoppable reports whether a program ignores a loss in a way that no client can prevent.
func unstoppable(program string) bool {
	return slices.Contains([]string{"other_thread", "ignores_loss"}, filepath.Base(program))
}

// TestBehavior runs the programs in the directory behavior with the clients of each release and with the current ones,
// which must protect every program that any release protects.
//
// Each file gets a mode, a prefix for its names, and a TTL in seconds. In the mode "mistakes", it prints one line per
// mistake: its name, and whether the client refused or contained it. In the other modes, it prints the names of its
// programs on one line. Each takes the lock PREFIX+NAME, or the election if its name is "leader", and keeps appending
// to the file NAME. The test then revokes its session, partitions it, or sends TERM, at which it closes its client.
// A program is protected if its file has stopped growing when the test gets the lock.
func TestBehavior(t *testing.T) {
	tested := needReleases(t, releases...)
	testenv.Needs(t, "node", "python3")
	_, coordctl := present(t)
	versions := map[string]map[string][]string{current: behaviorCommands(t, checkout(t), coordctl)}
	for _, r := range tested {
		_, coordctl := daemons.BuildRelease(t, r.commit)
		versions[r.name] = behaviorCommands(t, source(t, r.commit), coordctl)
	}
	unreachable := testenv.StartRelay(t, "")
	unreachable.Disconnect()
	cluster := daemons.StartForTest(t, 1, "--advertise-client", unreachable.Addr) // or clients would bypass their partition
	b := &behavior{endpoint: cluster.Target(), coordctl: coordctl, protected: map[string]map[string]bool{}}
	var runs sync.WaitGroup
	for version, commands := range versions {
		for language, command := range commands {
			for _, mode := range []string{"mistakes", "revoke", "partition", "term"} {
				runs.Go(func() {
					t.Run(version+"/"+language+"/"+mode, func(t *testing.T) { b.run(t, version, language+"/"+mode+"/", mode, command) })
				})
			}
		}
	}
	runs.Wait()
	for _, program := range slices.Sorted(maps.Keys(b.protected)) {
		by := b.protected[program]
		t.Log(program, by)
		if !by[current] && (!unstoppable(program) || slices.Contains(slices.Collect(maps.Values(by)), true)) {
			t.Errorf("the current client does not protect %s: %v", program, by)
		}
	}
	if b.protected["python/revoke/serve_forever"]["0.3.0"] {
		t.Error("the test has missed a known bug of 0.3.0")
	}
}

// behaviorCommands builds the programs for the clients of a source tree, and returns their commands by language.
func behaviorCommands(t *testing.T, tree, coordctl string) map[string][]string {
	now, out := checkout(t), t.TempDir()
	dir := filepath.Join(now, "test/compat/behavior")
	run(t, tree, "go", "build", "-trimpath", "-ldflags=-s", "-o", out+"/go", dir+"/main.go")
	commands := map[string][]string{"go": {out + "/go"}, "coordctl": {"sh", dir + "/programs.sh", coordctl}}
	if _, err := os.Stat(tree + "/clients"); err != nil {
		return commands
	}
	commands["typescript"] = []string{"node", dir + "/programs.mjs", buildTypeScript(t, tree) + "/dist/index.js"}
	python := cmp.Or(os.Getenv("PYTHON"), "/usr/bin/python3")
	commands["python"] = []string{"env", "PYTHONPATH=" + tree + "/clients/python/src", python, "-B", dir + "/programs.py"}
	return commands
}

type behavior struct {
	endpoint, coordctl string

	mu        sync.Mutex
	protected map[string]map[string]bool // by program and version
}

func (b *behavior) record(program, version string, protected bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.protected[program] == nil {
		b.protected[program] = map[string]bool{}
	}
	b.protected[program][version] = protected
}

func (b *behavior) run(t *testing.T, version, group, mode string, command []string) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	network := testenv.StartRelay(t, b.endpoint)
	dir, prefix := t.TempDir(), version+"/"+group
	cmd := exec.CommandContext(ctx, command[0], slices.Concat(command[1:], []string{mode, prefix, behaviorTTL})...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "COORD_ENDPOINTS="+network.Addr)
	lines := startGroup(t, cmd)
	for mode == "mistakes" {
		name, result, _ := strings.Cut(lines.Text(), " ")
		if b.record(group+name, version, strings.EqualFold(result, "true")); !lines.Scan() {
			testenv.Must(t, cmd.Wait())
			return
		}
	}
	successor, err := client.Dial(ctx, b.endpoint, client.WithTTL(time.Hour), client.WithLogger(slog.New(slog.DiscardHandler)))
	testenv.Must(t, err)
	defer successor.Close()
	var successions sync.WaitGroup
	defer successions.Wait()
	sessions := map[client.SessionID]bool{}
	for name := range strings.FieldsSeq(lines.Text()) {
		kind, acquire := client.KindLock, client.Case(successor.Mutex(prefix+name).OnLock())
		if name == "leader" {
			kind, acquire = client.KindElection, successor.Election(prefix+name).OnCampaign("b")
		}
		testenv.Eventually(t, func() error { return ifZero(fileSize(dir, name), name+" has not begun") })
		successions.Go(func() {
			if _, err := client.Select(ctx, acquire); err != nil {
				t.Error(err)
			}
			size := fileSize(dir, name)
			time.Sleep(3 * time.Second)
			b.record(group+name, version, fileSize(dir, name) <= size+1) // one write may be under way
		})
		testenv.Eventually(t, func() error {
			d, err := successor.Describe(ctx, kind, prefix+name)
			testenv.Must(t, err)
			sessions[d.Holders[0].Session] = true
			return ifZero(int64(d.Waiting), "no successor waits for "+name)
		})
	}
	switch mode {
	case "partition":
		network.Disconnect()
	case "term":
		testenv.Must(t, cmd.Process.Signal(syscall.SIGTERM))
	case "revoke":
		for id := range sessions {
			run(t, dir, b.coordctl, "--endpoints", b.endpoint, "--timeout", "60s", "session", "revoke", string(id))
		}
	}
}

// startGroup starts a process group that ends with the test, and reads its first line.
func startGroup(t *testing.T, cmd *exec.Cmd) *bufio.Scanner {
	log, err := os.Create(filepath.Join(cmd.Dir, "stderr.log"))
	testenv.Must(t, err)
	defer log.Close()
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	lines := testenv.Start(t, cmd).Out
	t.Cleanup(func() {
		_ = cmd.Wait() // its context has killed it
		daemons.PrintLogsIfFailed(t, cmd.Dir)
	})
	if !lines.Scan() {
		t.Fatal("the programs printed nothing")
	}
	return lines
}

func fileSize(dir, name string) int64 {
	if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
		return info.Size()
	}
	return 0
}

func ifZero(n int64, problem string) error {
	if n == 0 {
		return errors.New(problem)
	}
	return nil
}
