package kubernetes

import (
	"bufio"
	"flag"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

var full = flag.Bool("full", false, "run nodes with the manifests")

// TestNodes runs the three nodes of each variant with the command lines, probes and users of the
// manifests, and updates them while a program holds a lock. With TLS it also tests the operations that
// docs/kubernetes.md describes. Each test runs in namespaces of its own.
func TestNodes(t *testing.T) {
	dir, programs := os.Getenv(directoryVariable), t.TempDir()
	if dir == "" && !*full {
		t.Skip("runs 23 nodes for half a minute: go test ./kubernetes -parallel 6 -args -full")
	}
	if dir == "" {
		requirePrograms(t)
		// Like those of the image, the programs need no libraries.
		goBuild(t, programs, "./cmd/coordd", "CGO_ENABLED=0")
		goBuild(t, programs, "./cmd/coordctl", "CGO_ENABLED=0")
	}
	run := func(name, variant string, test func(c *cluster)) {
		t.Run(name, func(t *testing.T) {
			if dir == "" {
				t.Parallel()
				isolate(t, programs)
				return
			}
			test(startCluster(t, dir, variant))
		})
	}
	for _, variant := range variants {
		run(variant, variant, testUpdate)
	}
	run("replace", "tls", testReplace)
	run("scale", "tls", testScale)
	run("restore", "tls", testRestore)
	run("renew", "tls", testRenew)
	run("openshift", overlay(t, with("openshift")), func(c *cluster) { c.holdLock("deploy")() })
}

// A cluster has the pods of the StatefulSet and one with a program that uses them.
type cluster struct {
	*machine
	manifests manifests
	pods      []*pod
	flags     []string // of coordctl in the program's pod
	environ   []string
}

// newCluster creates the pods and the Service, but starts nothing.
func newCluster(m *machine, variant string) *cluster {
	t := m.t
	c := &cluster{machine: m, manifests: build(t, variant)}
	c.environ = []string{"PATH=" + os.Getenv("PATH"), "COORD_ENDPOINTS=coordd:7600"}
	c.connect("program")
	for i := range int(*c.manifests.set.Spec.Replicas) {
		c.pods = append(c.pods, newPod(c.machine, c.manifests, i))
	}
	c.serve(c.manifests.clients, c.pods)
	t.Cleanup(func() {
		for _, p := range c.pods {
			if t.Failed() {
				t.Logf("log of %s:\n%s", p.name, p.log)
			}
		}
	})
	return c
}

func startCluster(t *testing.T, dir, variant string) *cluster {
	c := newCluster(newMachine(t, dir), variant)
	if c.manifests.mountPath("tls") == "" {
		c.flags = []string{"--insecure-allow-remote"}
	} else {
		c.makeCertificates()
	}
	start(c.pods...)
	for _, p := range c.pods {
		p.awaitReady()
	}
	return c
}

// patience lets coordctl wait for the answer of a cluster on a busy machine.
const patience = "--timeout=1m"

// coordctl returns a command that runs coordctl in the program's pod.
func (c *cluster) coordctl(args ...string) *exec.Cmd {
	return c.inPod("program", c.environ, c.path("bin/coordctl"), slices.Concat(c.flags, []string{patience}, args)...)
}

// output runs a command and returns what it prints.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// testUpdate restarts one pod after the other, as a rolling update does. A program holds a lock all the
// time, and others can lock in between.
func testUpdate(c *cluster) {
	release := c.holdLock("deploy")
	for _, p := range slices.Backward(c.pods) {
		before := p.address
		p.delete()
		start(p)
		p.awaitReady()
		if p.address == before {
			c.t.Errorf("%s has the address %s again", p.name, before)
		}
		output(c.t, c.coordctl("lock", "-w", "1m", "other", "--", "true"))
	}
	release()
	// The commands with which docs/kubernetes.md checks a new cluster.
	output(c.t, c.pods[0].exec("/usr/bin/coordctl", patience, "lock", "demo", "--", "coordctl", "version"))
	c.repeatUntil("OK: 3 of 3 nodes are ready", append(c.flags, "status")...)
}

// holdLock starts a command under a lock. release ends the command, and fails the test if the lock was
// lost before that.
func (c *cluster) holdLock(name string) (release func()) {
	c.t.Helper()
	holder := c.coordctl("lock", name, "--", "sh", "-c", "echo locked; cat")
	var stderr strings.Builder
	holder.Stderr = &stderr
	stdin, err := holder.StdinPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	stdout, err := holder.StdoutPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	if err := holder.Start(); err != nil {
		c.t.Fatal(err)
	}
	lines := bufio.NewReader(stdout)
	if line, err := lines.ReadString('\n'); err != nil || line != "locked\n" {
		c.t.Fatalf("coordctl lock: %q, %v: %v: %s", line, err, holder.Wait(), stderr.String())
	}
	return func() {
		c.t.Helper()
		_ = stdin.Close()
		_, _ = io.Copy(io.Discard, lines)
		if err := holder.Wait(); err != nil {
			c.t.Errorf("the holder of the lock ended: %v: %s", err, stderr.String())
		}
	}
}
