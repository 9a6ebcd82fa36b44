package kubernetes

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// memberCommand matches the command that the log of a new node shows.
const memberCommand = `coordctl member (add|replace)( [\w.:-]+)+`

// runFromLog runs the command that the log of a pod shows in another pod. It repeats the command until
// the other nodes see the new address of the pod.
func (c *cluster) runFromLog(p *pod) {
	c.t.Helper()
	command := strings.Fields(p.log.await(c.t, memberCommand))
	c.repeatUntil("", command[1:]...)
}

// repeatUntil runs coordctl in the first pod until it succeeds, and its output begins with prefix.
func (c *cluster) repeatUntil(prefix string, args ...string) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		out, err := c.pods[0].exec("/usr/bin/coordctl", args...).CombinedOutput()
		if err == nil && strings.HasPrefix(string(out), prefix) {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("coordctl %s: %v: %s", strings.Join(args, " "), err, out)
		}
	}
}

// testReplace replaces a node whose volume is lost.
func testReplace(c *cluster) {
	p := c.pods[1]
	p.delete()
	p.wipe()
	start(p)
	c.runFromLog(p)
	p.awaitReady()
}

// testScale makes a cluster of five nodes, and then one of three again.
func testScale(c *cluster) {
	container := &c.manifests.set.Spec.Template.Spec.Containers[0]
	for i, arg := range container.Args {
		if strings.HasPrefix(arg, "--join=") {
			for _, pod := range []string{"coordd-3", "coordd-4"} {
				container.Args[i] += "," + pod + ".coordd-nodes.$(POD_NAMESPACE).svc:7601"
			}
		}
		if strings.HasPrefix(arg, "--bootstrap-expect=") {
			container.Args[i] = "--bootstrap-expect=5"
		}
	}
	for _, ordinal := range []int{3, 4} {
		p := newPod(c.machine, c.manifests, ordinal)
		c.pods = append(c.pods, p)
		start(p)
	}
	for _, p := range c.pods[3:] {
		c.runFromLog(p)
		p.awaitReady()
	}
	for _, p := range slices.Backward(c.pods[3:]) {
		output(c.t, c.pods[0].exec("/usr/bin/coordctl", patience, "member", "rm", p.name+".coordd-nodes.default.svc:7601"))
	}
	for _, p := range c.pods[3:] {
		p.delete()
	}
	output(c.t, c.coordctl("lock", "-w", "1m", "other", "--", "true"))
}

// testRestore restarts all nodes at once, and restores a backup into a new cluster.
func testRestore(c *cluster) {
	output(c.t, c.coordctl("map", "put", "config", "mode", "slow"))
	backup, err := c.pods[0].exec("/usr/bin/coordctl", patience, "snapshot", "save", "-").Output()
	if err != nil {
		c.t.Fatal(err)
	}
	file := c.path("coordd.backup")
	if err := os.WriteFile(file, backup, 0o600); err != nil {
		c.t.Fatal(err)
	}

	for _, p := range c.pods {
		p.delete()
	}
	start(c.pods[0])
	c.pods[0].log.await(c.t, "no leader is known")
	probing, stop := context.WithCancel(c.ctx)
	defer stop()
	c.pods[0].ask(probing, c.manifests.container().LivenessProbe, func(err error) {
		if err != nil {
			c.t.Errorf("a node that waits for the others would be killed: %v", err)
		}
		stop()
	})
	start(c.pods[1:]...)
	c.checkValue()

	for _, p := range c.pods {
		p.delete()
		p.wipe()
		p.manifests.set = p.manifests.set.DeepCopy()
		container := &p.manifests.set.Spec.Template.Spec.Containers[0]
		container.Env = append(container.Env, corev1.EnvVar{Name: "COORDD_AWAIT_RESTORE", Value: "true"})
	}
	start(c.pods...)
	c.pods[0].log.await(c.t, "waits for a backup")
	// `kubectl port-forward` connects from inside the pod too.
	forwarded := slices.DeleteFunc(slices.Clone(c.environ), func(e string) bool { return strings.HasPrefix(e, "COORD_ENDPOINTS=") })
	output(c.t, c.inPod(c.pods[0].name, forwarded, c.path("bin/coordctl"), patience, "snapshot", "restore", "--old-cluster-gone", file))
	c.checkValue()
}

// checkValue checks that the cluster is ready, and has the value that testRestore has stored.
func (c *cluster) checkValue() {
	c.t.Helper()
	for _, p := range c.pods {
		p.awaitReady()
	}
	if value := output(c.t, c.coordctl("map", "get", "config", "mode")); value != "slow\n" {
		c.t.Errorf("the value is %q", value)
	}
}
