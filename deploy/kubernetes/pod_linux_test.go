package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"

	"coordd.dev/internal/testenv"
)

// baseEnvironment is what the image and the kubelet set in every container.
var baseEnvironment = []string{
	"PATH=/usr/bin", "COORDD_DATA_DIR=/var/lib/coordd", "KUBERNETES_SERVICE_HOST=" + machineIP, "KUBERNETES_SERVICE_PORT=443",
}

// A pod is a pod of the StatefulSet. Like in Kubernetes, it keeps its name and its volume when it is
// started again, but not its address.
type pod struct {
	machine   *machine
	manifests manifests
	name      string
	root      string // directory of the root file system
	address   string
	endpoint  atomic.Pointer[string] // the address while the pod is ready

	log     *podLog
	running *exec.Cmd
	probing sync.WaitGroup
	stop    context.CancelFunc // of the probes
	isReady chan struct{}      // closed when the pod is ready for the first time since its start
}

// newPod creates a pod of the StatefulSet with an empty data volume.
func newPod(m *machine, manifests manifests, ordinal int) *pod {
	m.t.Helper()
	p := &pod{machine: m, manifests: manifests, name: manifests.podName(ordinal), log: new(podLog)}
	p.makeVolume()
	return p
}

// mountRoot creates a read-only file system with the image's files, and mounts the container's volumes in it.
func (p *pod) mountRoot() {
	m := p.machine
	m.t.Helper()
	root, err := os.MkdirTemp(m.dir, "root")
	testenv.Must(m.t, err, os.Chmod(root, 0o755))
	for _, dir := range []string{"etc", "proc", "tmp", "usr/bin"} {
		testenv.Must(m.t, os.MkdirAll(root+"/"+dir, 0o755))
	}
	mounts := p.manifests.container().VolumeMounts
	for _, mount := range mounts {
		testenv.Must(m.t, os.MkdirAll(root+mount.MountPath, 0o755))
	}
	testenv.Must(m.t, os.WriteFile(root+"/etc/hosts", nil, 0o644))
	m.bind(root, root, true)
	m.bind(m.path("bin"), root+"/usr/bin", true)
	m.bind(m.path("hosts"), root+"/etc/hosts", true)
	m.mount("proc", root+"/proc", "proc", 0)
	for _, mount := range mounts {
		source := m.path("volumes", mount.Name)
		if mount.Name == "data" {
			source = m.path(p.name, "data")
		}
		m.bind(source, root+mount.MountPath, mount.ReadOnly)
	}
	p.root = root
}

// ids returns the container's user, group and fsGroup. If the manifests set no user, it assigns them as OpenShift does.
func (m manifests) ids() (user, group, fsGroup int) {
	s := m.set.Spec.Template.Spec.SecurityContext
	if s.RunAsUser == nil {
		return 1000680000, 0, 1000680000
	}
	return int(*s.RunAsUser), int(*s.RunAsGroup), int(*s.FSGroup)
}

// makeVolume creates an empty volume for the data. The kubelet makes the group of a volume fsGroup, and a
// new file system contains a directory that only root can read.
func (p *pod) makeVolume() {
	t, volume := p.machine.t, p.machine.path(p.name, "data")
	t.Helper()
	_, _, group := p.manifests.ids()
	for _, err := range []error{
		os.MkdirAll(volume+"/lost+found", 0o700), os.Chown(volume, 0, group), os.Chmod(volume, 0o775|os.ModeSetgid),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// wipe replaces the volume of a pod that does not run by an empty one.
func (p *pod) wipe() {
	t, volume := p.machine.t, p.machine.path(p.name, "data")
	t.Helper()
	files, err := filepath.Glob(volume + "/*")
	if err != nil || len(files) < 2 {
		t.Fatalf("the volume of %s has no data: %v, %v", p.name, files, err)
	}
	for _, file := range files {
		if err := os.RemoveAll(file); err != nil {
			t.Fatal(err)
		}
	}
	p.makeVolume()
}

// exec returns a command in the container, as `kubectl exec` runs it.
func (p *pod) exec(program string, args ...string) *exec.Cmd {
	p.machine.t.Helper()
	_, environ := p.manifests.commandLine(p.machine.t, p.name, namespace)
	chroot, err := exec.LookPath("chroot")
	if err != nil {
		p.machine.t.Fatal(err)
	}
	uid, gid, fsGroup := p.manifests.ids()
	user := []string{fmt.Sprintf("--userspec=%d:%d", uid, gid), fmt.Sprintf("--groups=%d", fsGroup), p.root, program}
	return p.machine.inPod(p.name, slices.Concat(baseEnvironment, environ), chroot, append(user, args...)...)
}

// start starts pods at the same time, each with a new address.
func start(pods ...*pod) {
	for _, p := range pods {
		p.mountRoot()
		p.address = p.machine.connect(p.name)
		p.machine.setHost(p.name+"."+p.manifests.nodes.Name+"."+namespace+".svc", p.address)
	}
	for _, p := range pods {
		p.run()
	}
}

// run starts coordd and the probes.
func (p *pod) run() {
	t := p.machine.t
	t.Helper()
	args, _ := p.manifests.commandLine(t, p.name, namespace)
	p.log.skip() // await is about this start
	p.running = p.exec("/usr/bin/coordd", args...)
	p.running.Stdout, p.running.Stderr = p.log, p.log
	if err := p.running.Start(); err != nil {
		t.Fatal(err)
	}
	p.isReady = make(chan struct{})
	ctx, stop := context.WithCancel(p.machine.ctx)
	p.stop = stop
	p.probing.Go(func() { p.probe(ctx, p.manifests.container(), p.isReady) })
	t.Cleanup(p.probing.Wait)
}

// awaitReady waits until the readiness probe succeeds.
func (p *pod) awaitReady() {
	p.machine.t.Helper()
	select {
	case <-p.isReady:
	case <-time.After(time.Minute):
		p.machine.t.Fatalf("%s is not ready after a minute; its log:\n%s", p.name, p.log)
	}
}

// delete ends the pod as Kubernetes does, with SIGTERM. It fails the test if coordd needs longer than the
// grace period, or ends with an error.
func (p *pod) delete() {
	t := p.machine.t
	t.Helper()
	p.stop()
	p.probing.Wait()
	p.endpoint.Store(nil)
	if err := p.running.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatalf("%s ended by itself: %v; its log:\n%s", p.name, err, p.log)
	}
	grace := time.Duration(*p.manifests.set.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
	kill := time.AfterFunc(grace, func() { _ = p.running.Process.Kill() })
	defer kill.Stop()
	if err := p.running.Wait(); err != nil {
		t.Fatalf("%s did not stop in order: %v; its log:\n%s", p.name, err, p.log)
	}
	p.machine.ip("netns del " + p.name)
}

// probe asks the probes of the container until ctx ends. It fails the test if the kubelet would restart
// the container.
func (p *pod) probe(ctx context.Context, c corev1.Container, isReady chan struct{}) {
	starting, stop := context.WithCancel(ctx)
	defer stop()
	p.ask(starting, c.StartupProbe, func(err error) {
		if err != nil {
			p.machine.t.Errorf("%s would be killed, because it does not start: %v", p.name, err)
		}
		stop()
	})
	var asking sync.WaitGroup
	defer asking.Wait()
	asking.Go(func() {
		p.ask(ctx, c.LivenessProbe, func(err error) {
			if err != nil {
				p.machine.t.Errorf("%s would be killed: %v", p.name, err)
			}
		})
	})
	announce := sync.OnceFunc(func() { close(isReady) })
	p.ask(ctx, c.ReadinessProbe, func(err error) {
		if err != nil {
			p.endpoint.Store(nil)
			return
		}
		p.endpoint.Store(&p.address)
		announce()
	})
}
