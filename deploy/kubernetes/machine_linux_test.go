package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// directoryVariable names the directory of a machine. It is set in the processes that isolate starts.
const directoryVariable = "COORDD_TEST_MACHINE"

// isolate runs this test again, in a process with namespaces of its own for networks, mounts and
// processes. When that process ends, for whatever reason, the kernel ends all processes that it started,
// and removes their networks and mounts.
func isolate(t *testing.T, programs string) {
	dir := t.TempDir()
	if err := os.Symlink(programs, filepath.Join(dir, "bin")); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // Pdeathsig is about the thread that starts the process
	defer runtime.UnlockOSThread()
	again := exec.Command("/proc/self/exe", "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$", "-test.v", "-test.timeout=5m")
	again.Env = append(os.Environ(), directoryVariable+"="+dir)
	again.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	out, err := again.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

// requirePrograms skips the test if this process cannot create networks. If it could, but a program is
// missing, the test fails in continuous integration.
func requirePrograms(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can create the networks for this test")
	}
	try := exec.Command("true")
	try.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	if err := try.Run(); err != nil {
		t.Skipf("root cannot create namespaces here: %v", err)
	}
	require(t, "the Debian packages iproute2 and coreutils", "ip", "chroot")
}

// require skips the test if a program is missing. In continuous integration, it fails the test instead.
func require(t *testing.T, packages string, programs ...string) {
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			if os.Getenv("CI") != "" {
				t.Fatalf("%v: install %s", err, packages)
			}
			t.Skipf("%v: install %s", err, packages)
		}
	}
}

// A machine is a machine of a Kubernetes cluster, as far as the manifests need one. Its pods are
// network namespaces on a bridge. /etc/hosts takes the place of the DNS.
type machine struct {
	t      *testing.T
	ctx    context.Context
	dir    string            // has coordd and coordctl in bin
	hosts  map[string]string // addresses by name
	lastIP int
}

const (
	machineIP = "10.96.0.1"
	serviceIP = "10.96.255.1"
	namespace = "default"
)

// newMachine sets up the namespaces of this process.
func newMachine(t *testing.T, dir string) *machine {
	m := &machine{t: t, ctx: t.Context(), dir: dir, hosts: make(map[string]string), lastIP: 1}
	m.mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE) // nothing that follows is visible outside
	m.mount("proc", "/proc", "proc", 0)
	m.mount("tmpfs", "/run", "tmpfs", 0) // ip keeps its list of namespaces there
	m.ip("link set lo up")
	m.ip("link add pods address 02:00:00:00:00:01 type bridge") // otherwise it changes when a pod ends
	m.ip("addr add " + machineIP + "/16 dev pods")
	m.ip("addr add " + serviceIP + "/16 dev pods")
	m.ip("link set pods up")
	m.writeHosts()
	m.mount(m.path("hosts"), "/etc/hosts", "", syscall.MS_BIND)
	return m
}

func (m *machine) path(elements ...string) string {
	return filepath.Join(append([]string{m.dir}, elements...)...)
}

func (m *machine) mount(source, target, fstype string, flags uintptr) {
	m.t.Helper()
	if err := syscall.Mount(source, target, fstype, flags, ""); err != nil {
		m.t.Fatalf("mount %s: %v", target, err)
	}
}

// bind makes a directory visible at another place, where it can be read-only.
func (m *machine) bind(source, target string, readOnly bool) {
	m.t.Helper()
	m.mount(source, target, "", syscall.MS_BIND)
	if readOnly {
		m.mount("", target, "", syscall.MS_BIND|syscall.MS_REMOUNT|syscall.MS_RDONLY|syscall.MS_NOSUID)
	}
}

// ip runs a command of iproute2.
func (m *machine) ip(command string) {
	m.t.Helper()
	if out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput(); err != nil {
		m.t.Fatalf("ip %s: %v: %s", command, err, out)
	}
}

// connect gives a pod a network with a new address, which it returns.
func (m *machine) connect(pod string) string {
	m.t.Helper()
	m.lastIP++
	address := fmt.Sprintf("10.96.1.%d", m.lastIP)
	link := fmt.Sprintf("pod%d", m.lastIP)
	m.ip("netns add " + pod)
	m.ip("link add " + link + " type veth peer name eth0 netns " + pod)
	m.ip("link set " + link + " master pods up")
	m.ip("-n " + pod + " addr add " + address + "/16 dev eth0")
	m.ip("-n " + pod + " link set eth0 up")
	m.ip("-n " + pod + " link set lo up")
	return address
}

// setHost changes the address of a name for all pods.
func (m *machine) setHost(name, address string) {
	m.t.Helper()
	m.hosts[name] = address
	m.writeHosts()
}

// writeHosts writes the file in place, because the pods see this file.
func (m *machine) writeHosts() {
	m.t.Helper()
	lines := []string{"127.0.0.1 localhost"}
	for name, address := range m.hosts {
		lines = append(lines, address+" "+name)
	}
	slices.Sort(lines)
	if err := os.WriteFile(m.path("hosts"), []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

// inPod returns a command that runs in the network of a pod, and ends with the test.
func (m *machine) inPod(pod string, environ []string, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(m.ctx, "ip", slices.Concat([]string{"netns", "exec", pod, program}, args)...)
	cmd.Env = environ
	cmd.WaitDelay = time.Minute // for the output of a command that has ended; a busy machine copies it late
	return cmd
}
