package install

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

//go:embed testdata/boot.sh
var bootScript string

// A machine is a running Debian of its own.
type machine struct {
	t    *testing.T
	root string // its root directory, as seen from outside
	init *os.Process
}

// boot starts a machine with a copy of the base system. It stops at the end of the test.
func boot(t *testing.T) *machine {
	t.Helper()
	m := &machine{t: t, root: filepath.Join(t.TempDir(), "root")}
	if out, err := exec.Command("cp", "-a", "--reflink=auto", baseSystem(t), m.root).CombinedOutput(); err != nil {
		t.Fatalf("copy base system: %v\n%s", err, out)
	}
	cgroup := newCgroup(t)
	console, err := os.Create(filepath.Join(filepath.Dir(m.root), "console"))
	if err != nil {
		t.Fatal(err)
	}
	defer console.Close()
	cmd := exec.Command("sh", "-euc", bootScript, "boot", m.root, cgroup)
	cmd.Stdout, cmd.Stderr = console, console
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Pdeathsig:  syscall.SIGKILL,
		Setsid:     true,
	}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start machine: %v", err)
	}
	m.init = cmd.Process
	t.Cleanup(func() { // the machine ends with its first process, and its mounts with the machine
		if t.Failed() {
			log, _ := m.try("journalctl", "--no-pager", "--unit", "coordd", "--output", "cat")
			t.Logf("log of coordd:\n%s", log)
		}
		_ = m.init.Kill()
		_ = cmd.Wait()
	})
	m.waitBooted(console.Name())
	return m
}

// waitBooted waits until systemd has started everything.
func (m *machine) waitBooted(console string) {
	m.t.Helper()
	deadline := time.Now().Add(commandTimeout)
	for {
		out, err := m.try("systemctl", "is-system-running", "--wait")
		if state := strings.TrimSpace(out); err == nil || state == "degraded" {
			return
		}
		if time.Now().After(deadline) || m.init.Signal(syscall.Signal(0)) != nil {
			log, _ := os.ReadFile(console)
			m.t.Fatalf("the machine does not start: %s\n%s", out, log)
		}
		time.Sleep(100 * time.Millisecond) // systemd does not answer yet
	}
}

// try runs a program in the machine and returns its output.
func (m *machine) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	enter := []string{"--target", strconv.Itoa(m.init.Pid), "--mount", "--pid", "--net", "--uts", "--ipc", "--root", "--wd"}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}
	// A command may leave a daemon behind that has its output, so that a pipe would never end.
	output, err := os.CreateTemp(filepath.Dir(m.root), "output")
	if err != nil {
		return "", err
	}
	defer output.Close()
	cmd.Stdout, cmd.Stderr = output, output
	err = cmd.Run()
	out, readErr := os.ReadFile(output.Name())
	return string(out), errors.Join(err, readErr)
}

// shell runs lines of shell in the home directory of root, until one fails.
func (m *machine) shell(lines string) (string, error) {
	return m.try("bash", "-e", "-c", "cd\n"+lines)
}

// run runs lines of shell in the machine, as a person would type them there.
func (m *machine) run(line string) string {
	m.t.Helper()
	began := time.Now()
	out, err := m.shell(line)
	m.t.Logf("# %s (%v)\n%s", line, time.Since(began).Round(time.Millisecond), out)
	if err != nil {
		m.t.Fatalf("%s: %v", line, err)
	}
	return out
}

// expect runs a line of shell and checks its output, without spaces at the ends.
func (m *machine) expect(line, want string) {
	m.t.Helper()
	if got := strings.TrimSpace(m.run(line)); got != want {
		m.t.Errorf("%s: printed %q, want %q", line, got, want)
	}
}

// contains runs a line of shell and checks that its output contains all of want.
func (m *machine) contains(line string, want ...string) {
	m.t.Helper()
	got := m.run(line)
	for _, w := range want {
		if !strings.Contains(got, w) {
			m.t.Errorf("%s: the output does not contain %q", line, w)
		}
	}
}

// copyIn copies files into the home directory of root, which is where run runs.
func (m *machine) copyIn(paths ...string) {
	m.t.Helper()
	for _, path := range paths {
		if out, err := exec.Command("cp", path, filepath.Join(m.root, "root")).CombinedOutput(); err != nil {
			m.t.Fatalf("copy %s into the machine: %v\n%s", path, err, out)
		}
	}
}

// newCgroup creates a cgroup for a machine, in which its systemd makes one for each service.
func newCgroup(t *testing.T) string {
	t.Helper()
	mounts, err := os.ReadFile("/proc/mounts")
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(mounts) {
		if f := strings.Fields(string(line)); f[2] == "cgroup2" {
			dir, err := os.MkdirTemp(f[1], "coordd-test-")
			if err != nil {
				need(t, "a writable cgroup2: "+err.Error())
			}
			t.Cleanup(func() { removeCgroup(t, dir) })
			return dir
		}
	}
	need(t, "cgroup2")
	return ""
}

// removeCgroup removes a cgroup and those below it. Its files cannot be removed, and need not be.
func removeCgroup(t *testing.T, top string) {
	var dirs []string
	err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	})
	for _, dir := range slices.Backward(dirs) {
		err = errors.Join(err, syscall.Rmdir(dir))
	}
	if err != nil {
		t.Errorf("remove cgroup: %v", err)
	}
}
