package kubernetes

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
)

// forEachVariant runs a test for each variant, and for the tls variant with all components.
func forEachVariant(t *testing.T, test func(t *testing.T, m manifests)) {
	for _, variant := range variants {
		t.Run(variant, func(t *testing.T) { test(t, build(t, variant)) })
	}
	t.Run("components", func(t *testing.T) { test(t, build(t, overlay(t, with(components(t)...)))) })
}

func TestSelectorsMatchThePods(t *testing.T) {
	forEachVariant(t, func(t *testing.T, m manifests) {
		pod := m.set.Spec.Template
		selectors := map[string]*metav1.LabelSelector{
			"StatefulSet":         m.set.Spec.Selector,
			"PodDisruptionBudget": m.budget.Spec.Selector,
			"NetworkPolicy":       &m.policy.Spec.PodSelector,
			"policy for nodes":    m.policy.Spec.Ingress[0].From[0].PodSelector,
			"Service coordd":      {MatchLabels: m.clients.Spec.Selector},
			"Service for nodes":   {MatchLabels: m.nodes.Spec.Selector},
		}
		for _, spread := range pod.Spec.TopologySpreadConstraints {
			selectors["spread over "+spread.TopologyKey] = spread.LabelSelector
		}
		for name, s := range selectors {
			selector, err := metav1.LabelSelectorAsSelector(s)
			if err != nil || selector.Empty() || !selector.Matches(labels.Set(pod.Labels)) {
				t.Errorf("%s: the selector %v does not match the labels %v: %v", name, selector, pod.Labels, err)
			}
		}
	})
}

// port returns the number of a port of the container, by name or number.
func (m manifests) port(t *testing.T, port intstr.IntOrString) int {
	t.Helper()
	for _, p := range m.container().Ports {
		if port.StrVal == p.Name || port.IntVal == p.ContainerPort {
			return int(p.ContainerPort)
		}
	}
	t.Errorf("the container has no port %s", port.String())
	return 0
}

func TestPortsExist(t *testing.T) {
	forEachVariant(t, func(t *testing.T, m manifests) {
		c := m.container()
		args, environ := m.commandLine(t, "coordd-0", "default")
		scheme := corev1.URISchemeHTTPS
		if !slices.ContainsFunc(environ, func(e string) bool { return strings.HasPrefix(e, "COORDD_CERT_FILE=") }) {
			scheme = corev1.URISchemeHTTP
		}
		for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			if m.port(t, probe.HTTPGet.Port) != m.port(t, intstr.FromString("admin")) || probe.HTTPGet.Scheme != scheme {
				t.Errorf("the probe %+v does not ask the admin port with %s", probe.HTTPGet, scheme)
			}
		}
		for _, service := range []*corev1.Service{m.clients, m.nodes} {
			for _, p := range service.Spec.Ports {
				if int(p.Port) != m.port(t, p.TargetPort) {
					t.Errorf("Service %s: port %d leads to another one", service.Name, p.Port)
				}
			}
		}
		for _, name := range []string{"client", "admin", "redis"} {
			if !slices.ContainsFunc(m.clients.Spec.Ports, func(p corev1.ServicePort) bool { return p.Name == name }) {
				t.Errorf("programs cannot reach the port %s", name)
			}
		}
		for _, p := range c.Ports {
			if listen := "--listen-" + p.Name + "=:" + strconv.Itoa(int(p.ContainerPort)); !slices.Contains(args, listen) {
				t.Errorf("coordd does not listen on the port %s: %s is missing", p.Name, listen)
			}
		}
	})
}

// TestPolicy checks that nodes may only reach the peer port, and programs all others.
func TestPolicy(t *testing.T) {
	forEachVariant(t, func(t *testing.T, m manifests) {
		var allowed [2][]int
		for i, rule := range m.policy.Spec.Ingress {
			for _, p := range rule.Ports {
				allowed[i] = append(allowed[i], m.port(t, *p.Port))
			}
		}
		for _, p := range m.container().Ports {
			number := int(p.ContainerPort)
			if forNodes := p.Name == "peer"; slices.Contains(allowed[0], number) != forNodes || slices.Contains(allowed[1], number) == forNodes {
				t.Errorf("port %s: nodes may reach %v, programs %v", p.Name, allowed[0], allowed[1])
			}
		}
	})
}

// flag returns the value of a flag.
func setting(args []string, name string) string {
	for _, arg := range args {
		if value, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}

// TestNodesNameEachOther checks that --join lists the pods by the names that the service gives them.
func TestNodesNameEachOther(t *testing.T) {
	forEachVariant(t, func(t *testing.T, m manifests) {
		if m.set.Spec.ServiceName != m.nodes.Name || !m.nodes.Spec.PublishNotReadyAddresses {
			t.Errorf("the service %s does not name pods that are not ready", m.set.Spec.ServiceName)
		}
		replicas := int(*m.set.Spec.Replicas)
		var join, peers []string
		for i := range replicas {
			pod := m.podName(i)
			args, _ := m.commandLine(t, pod, "shop")
			join = strings.Split(setting(args, "join"), ",")
			peers = append(peers, setting(args, "advertise-peer"))
			host, _, err := net.SplitHostPort(setting(args, "advertise-client"))
			if want := pod + "." + m.nodes.Name + ".shop.svc"; err != nil || host != want || peers[i] != want+":7601" {
				t.Errorf("%s: the advertised addresses are %s and %s, want the host %s", pod, host, peers[i], want)
			}
			if setting(args, "bootstrap-expect") != strconv.Itoa(replicas) {
				t.Errorf("%s: --bootstrap-expect is not %d", pod, replicas)
			}
		}
		if !slices.Equal(join, peers) {
			t.Errorf("--join is %v, but the pods are %v", join, peers)
		}
	})
}

// TestVolumes checks that the data and the certificates are where coordd looks for them.
func TestVolumes(t *testing.T) {
	forEachVariant(t, func(t *testing.T, m manifests) {
		args, environ := m.commandLine(t, "coordd-0", "default")
		data := m.mountPath(m.set.Spec.VolumeClaimTemplates[0].Name)
		if data == "" || data != setting(args, "data-dir") {
			t.Errorf("the volume for the data is at %q, but --data-dir is %s", data, setting(args, "data-dir"))
		}
		for _, e := range environ {
			name, path, _ := strings.Cut(e, "=")
			holdsFile := func(v corev1.Volume) bool { return m.mountPath(v.Name) == filepath.Dir(path) }
			if strings.HasPrefix(path, "/") && !slices.ContainsFunc(m.set.Spec.Template.Spec.Volumes, holdsFile) {
				t.Errorf("%s is in no volume: %s", name, path)
			}
		}
	})
}

// TestMemoryLimit checks that Go's limit leaves a little of the container's limit for what Go does not count.
func TestMemoryLimit(t *testing.T) {
	forEachVariant(t, func(t *testing.T, m manifests) {
		_, environ := m.commandLine(t, "coordd-0", "default")
		i := slices.IndexFunc(environ, func(e string) bool { return strings.HasPrefix(e, "GOMEMLIMIT=") })
		if i < 0 {
			t.Fatal("GOMEMLIMIT is not set")
		}
		// Go writes MiB what Kubernetes writes Mi.
		inGo := resource.MustParse(strings.TrimSuffix(strings.TrimPrefix(environ[i], "GOMEMLIMIT="), "B"))
		limits := m.container().Resources.Limits
		limit := limits.Memory()
		if share := inGo.AsApproximateFloat64() / limit.AsApproximateFloat64(); share < 0.8 || share > 0.95 {
			t.Errorf("%s is %.0f%% of the memory limit %s, want about 90%%", environ[i], 100*share, limit)
		}
	})
}

// TestManifestsPassCheck runs coordd check with each pod's arguments and environment. A temporary directory stands in for
// the volumes.
func TestManifestsPassCheck(t *testing.T) {
	dir := t.TempDir()
	coordd := filepath.Join(dir, "coordd")
	goBuild(t, coordd, "./cmd/coordd")
	from, to := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	ca, err := certs.NewAuthority("test", from, to)
	testenv.Must(t, err)
	pair, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"*.coordd-nodes.default.svc"}, NotBefore: from, NotAfter: to})
	testenv.Must(t, err)
	for name, content := range map[string]string{
		"tls/ca.crt": string(ca.Cert), "tls/tls.crt": string(pair.Cert), "tls/tls.key": string(pair.Key),
		"credentials/credentials.json": read(t, "components/rights/credentials.json"),
	} {
		path := filepath.Join(dir, name)
		testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
	}
	forEachVariant(t, func(t *testing.T, m manifests) {
		for i := range int(*m.set.Spec.Replicas) {
			args, environ := m.commandLine(t, m.podName(i), "default")
			check := exec.Command(coordd, append([]string{"check", "--strict"}, args...)...)
			for _, e := range environ {
				check.Env = append(check.Env, strings.Replace(e, "=/etc/coordd/", "="+dir+"/", 1))
			}
			if out, err := check.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", m.podName(i), err, out)
			}
		}
	})
}

// goBuild builds a command of the module coordd.dev. With -trimpath it shares what make build and make packages compile.
func goBuild(t *testing.T, output, pkg string, environ ...string) {
	t.Helper()
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s", "-o", output, pkg)
	build.Dir, build.Env = "../..", slices.Concat(os.Environ(), []string{"GOWORK=off"}, environ)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
}
