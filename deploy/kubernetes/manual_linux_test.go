package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/yaml"

	"coordd.dev/internal/testenv"
)

// A reader follows docs/kubernetes.md, with a real control plane and real coordd nodes.
type reader struct {
	*cluster
	api    *controlPlane
	home   string // the working directory, which contains kustomization.yaml
	sample *pod   // the sample client, once it is running
}

// testManual starts a cluster, enables access control, and then uses and operates the cluster.
func testManual(m *machine, api *controlPlane) {
	t := m.t
	api.provision(3)
	base := block(t, "resources: [deploy/kubernetes/tls]")
	r := &reader{cluster: newCluster(m, "tls"), api: api, home: overlay(t, base)}
	r.follow("coordctl cert init")
	r.follow("coordctl lock demo")

	r.follow("secret tls coordd-admin")
	r.follow("cp deploy/")
	r.addTeam("shop")
	write(t, r.home+"/kustomization.yaml", base+block(t, "configMapGenerator"))
	r.follow("coordd check")
	r.follow("coordctl lock demo")

	write(t, r.home+"/shop/kustomization.yaml", block(t, "namespace: shop"))
	r.follow("kubectl create namespace shop")
	r.checkTokens()
	r.checkMetrics()
	testenv.Must(t, r.sample.running.Process.Signal(syscall.SIGTERM))
	_ = r.sample.running.Wait() // reports the signal

	r.follow("coordctl cert node")
	r.rollOut()
	r.follow("snapshot save")
	r.run("kubectl exec coordd-0 -- coordctl upgrade finish")
	r.follow("secret tls coordd-issuer")

	// The remaining operations start and stop the pods directly.
	certs := r.home + "/certs/"
	r.environ = append(r.environ, "COORD_CACERT="+certs+"ca.pem",
		"COORD_CERT="+certs+"client-coordd-admin.pem", "COORD_KEY="+certs+"client-coordd-admin-key.pem")
	r.manifests.set = r.pods[0].manifests.set.DeepCopy()
	testReplace(r.cluster)
	testScale(r.cluster)
	r.pods = r.pods[:3]
	testRestore(r.cluster)
}

// follow runs the commands in the manual's code block that contains the text.
func (r *reader) follow(text string) {
	r.t.Helper()
	for line := range strings.Lines(strings.ReplaceAll(block(r.t, text), "\\\n", "")) {
		r.run(line)
	}
}

var kubectlExec = regexp.MustCompile(`^kubectl exec (coordd-0|deployment/shop -n shop) -- coordctl `)

// run runs a shell command, and stands in for the kubelet if the command needs one.
func (r *reader) run(line string) {
	r.t.Helper()
	cmd := exec.CommandContext(r.ctx, "sh", "-c", line)
	cmd.Dir, cmd.Env = r.home, r.api.environ
	switch match := kubectlExec.FindStringSubmatch(line); {
	case strings.HasPrefix(line, "kubectl rollout status statefulset/"):
		r.rollOut()
	case strings.HasPrefix(line, "kubectl rollout status deployment/"):
		r.startSample()
	case match != nil:
		p := r.sample
		if match[1] == "coordd-0" {
			p = r.pods[0]
		}
		inPod := p.exec("coordctl", patience)
		// The shell stays outside the pod, so that redirections work as they do with kubectl.
		cmd.Args = slices.Concat([]string{"sh", "-c", `env -i "$@" ` + line[len(match[0]):], "sh"}, inPod.Env, []string{inPod.Path}, inPod.Args[1:])
	}
	output(r.t, cmd)
}

// addTeam adds the manual's sample principal to the credentials file, with the given name and namespace. All teams
// can use the names under shop/.
func (r *reader) addTeam(name string) {
	entry := strings.Replace(block(r.t, `"workloads"`), "shop", name, 2)
	file, list := r.home+"/credentials.json", `"principals": [`
	write(r.t, file, strings.Replace(read(r.t, file), list, list+entry, 1))
}

// clients returns a command for each client that acquires a lock and prints OK. The image has no interpreters, so the
// commands use the sample pod's network, variables and volumes from outside its root directory.
func (r *reader) clients(overrides ...string) map[string]*exec.Cmd {
	environ := []string{"PATH=" + os.Getenv("PATH"), "PYTHONPATH=" + repository(r.t, "clients/python/src")}
	for _, e := range r.sample.manifests.container().Env {
		environ = append(environ, strings.Replace(e.Name+"="+e.Value, "=/", "="+r.sample.root+"/", 1))
	}
	command := func(program string, args ...string) *exec.Cmd {
		return r.inPod(r.sample.name, slices.Concat(environ, overrides), program, args...)
	}
	return map[string]*exec.Cmd{
		"Go":     command(r.path("bin/lock")),
		"Python": command("python3", "-c", "import coordd\nwith coordd.Client().lock('shop/python'): print('OK')"),
		"TypeScript": command("node", "-e", "require(process.argv[1]).locks.request('shop/typescript', () => console.log('OK'))",
			repository(r.t, "clients/typescript")),
		"coordctl":  command(r.path("bin/coordctl"), patience, "lock", "shop/coordctl", "--", "echo", "OK"),
		"redis-cli": command("sh", "-c", block(r.t, "redis-cli")),
	}
}

// checkTokens checks which of the API server's tokens can acquire a lock.
func (r *reader) checkTokens() {
	t := r.t
	for name, cmd := range r.clients() {
		if out := output(t, cmd); !acquired.MatchString(out) {
			t.Errorf("%s did not acquire the lock: %s", name, out)
		}
	}
	r.refused(r.sample.exec("coordctl", patience, "lock", "billing/x", "--", "coordctl", "version"), "no rule for shop allows")
	r.refused(r.clients("COORD_TOKEN_FILE=")["coordctl"], "no credentials")

	file := r.path("token")
	write(t, file, r.api.in(t, "shop").kubectl("create token shop"))
	r.refused(r.clients("COORD_TOKEN_FILE=" + file)["coordctl"], "audience")

	other := r.api.in(t, "other")
	other.kubectl("create serviceaccount shop")
	write(t, file, other.kubectl("create token shop --audience coordd"))
	for _, cmd := range r.clients("COORD_TOKEN_FILE=" + file) {
		r.refused(cmd, "system:serviceaccount:other:shop", "no principal")
	}

	// One more entry gives that namespace access, without a restart.
	generation := func() int64 { return get[appsv1.StatefulSet](r.api, r.api.statefulSets()+"/coordd").Generation }
	before := generation()
	r.addTeam("other")
	r.follow("coordd check")
	if generation() != before {
		t.Error("editing the credentials restarted the nodes")
	}
	eventually(t, func() error { return r.clients("COORD_TOKEN_FILE=" + file)["coordctl"].Run() })
}

var acquired = regexp.MustCompile(`(?m)^OK$`)

// refused checks that a command acquires no lock, and prints each of the reasons. The exit code is not checked,
// because redis-cli exits with 0 after an error reply.
func (r *reader) refused(cmd *exec.Cmd, reasons ...string) {
	r.t.Helper()
	out, _ := cmd.CombinedOutput()
	for _, reason := range reasons {
		if acquired.Match(out) || !strings.Contains(string(out), reason) {
			r.t.Errorf("%s: want a refusal that mentions %q, got: %s", cmd, reason, out)
		}
	}
}

// A podMonitor has the fields that the manual's PodMonitor uses for scraping.
type podMonitor struct {
	Spec struct {
		PodMetricsEndpoints []struct {
			Port, Scheme string
			TLSConfig    struct {
				ServerName string
				CA, Cert   struct{ Secret corev1.SecretKeySelector }
				KeySecret  corev1.SecretKeySelector
			}
		}
	}
}

// checkMetrics scrapes each node with the PodMonitor's settings, and again without its certificate.
func (r *reader) checkMetrics() {
	t := r.t
	r.follow("secret generic coordd-metrics")
	var monitor podMonitor
	testenv.Must(t, yaml.Unmarshal([]byte(block(t, "kind: PodMonitor")), &monitor))
	endpoint := monitor.Spec.PodMetricsEndpoints[0]
	secret := func(s corev1.SecretKeySelector) []byte {
		return get[corev1.Secret](r.api, r.api.path("secrets/"+s.Name)).Data[s.Key]
	}
	cert, err := tls.X509KeyPair(secret(endpoint.TLSConfig.Cert.Secret), secret(endpoint.TLSConfig.KeySecret))
	testenv.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(secret(endpoint.TLSConfig.CA.Secret))
	for want, certs := range map[int][]tls.Certificate{http.StatusOK: {cert}, http.StatusUnauthorized: nil} {
		config := &tls.Config{ServerName: endpoint.TLSConfig.ServerName, RootCAs: roots, Certificates: certs}
		client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
		for _, p := range r.pods {
			response, err := client.Get(fmt.Sprintf("%s://%s:%d/metrics", endpoint.Scheme, p.address, p.manifests.port(t, intstr.FromString(endpoint.Port))))
			testenv.Must(t, err)
			_ = response.Body.Close()
			if response.StatusCode != want {
				t.Errorf("%s: /metrics with %d certificates: got %s, want %d", p.name, len(certs), response.Status, want)
			}
		}
	}
}
