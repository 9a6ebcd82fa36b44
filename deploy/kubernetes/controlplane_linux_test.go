package kubernetes

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"coordd.dev/internal/testenv"
)

var withControlPlane = flag.Bool("control-plane", false, "test against a real Kubernetes control plane")

// TestControlPlane runs the tests that need a real control plane. They share one, because it is slow to start.
func TestControlPlane(t *testing.T) {
	if dir := os.Getenv(directoryVariable); dir != "" {
		m := newMachine(t, dir)
		api := startControlPlane(m)
		t.Run("admission", func(t *testing.T) { testAdmission(api.in(t, "admission")) })
		for name, test := range placementTests {
			t.Run(name, func(t *testing.T) { test(api.in(t, name)) })
		}
		testManual(m, api.in(t, namespace))
		return
	}
	if !*withControlPlane {
		t.Skip("starts a Kubernetes control plane: make test-kubernetes")
	}
	requirePrograms(t)
	require(t, "micromamba, so that make can fetch it", "etcd", "kube-apiserver", "kube-scheduler", "kube-controller-manager", "kubectl")
	require(t, "Python 3.15, Node.js 26 and the Debian package redis-tools", "python3", "node", "redis-cli")
	programs := t.TempDir()
	for _, pkg := range []string{"./cmd/coordd", "./cmd/coordctl", "deploy/kubernetes/testdata/lock.go"} {
		goBuild(t, programs, pkg, "CGO_ENABLED=0")
	}
	isolate(t, programs)
}

// A controlPlane is an administrator's client for one namespace.
type controlPlane struct {
	t         *testing.T
	namespace string
	client    *http.Client
	token     string
	environ   []string // for kubectl; inherits only PATH, so that it cannot find the user's own cluster
}

const (
	apiServer  = "https://" + machineIP
	kubeconfig = `
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: apiserver.crt}}]
users: [{name: admin, user: {token: %q}}]
`
)

// startControlPlane starts the control plane in the machine's private network.
func startControlPlane(m *machine) *controlPlane {
	t, dir := m.t, "/run/kubernetes" // on the machine's tmpfs, so that etcd never waits for a disk
	c := &controlPlane{t: t, token: rand.Text()}
	c.environ = []string{"PATH=" + m.path("bin") + ":" + os.Getenv("PATH"), "HOME=" + dir, "KUBECONFIG=" + dir + "/config", "GOGC=400"}
	c.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	testenv.Must(t, err)
	write(t, dir+"/signing.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	write(t, dir+"/tokens", c.token+",admin,1,system:masters\n")
	write(t, dir+"/config", fmt.Sprintf(kubeconfig, apiServer, c.token))

	c.daemon(dir, "etcd")
	// Without a kubelet, nothing would remove the not-ready taint that TaintNodesByCondition adds.
	c.daemon(dir, "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=.", "--secure-port=443",
		"--bind-address="+machineIP, "--advertise-address="+machineIP, "--endpoint-reconciler-type=none",
		"--token-auth-file=tokens", "--authorization-mode=RBAC", "--disable-admission-plugins=TaintNodesByCondition",
		"--service-account-issuer=https://kubernetes.default.svc.cluster.local", "--service-cluster-ip-range=10.97.0.0/24",
		"--service-account-key-file=signing.key", "--service-account-signing-key-file=signing.key")
	eventually(t, func() error { return c.request(http.MethodGet, "/readyz", nil, nil) })
	common := []string{"--kubeconfig=config", "--secure-port=0", "--leader-elect=false", "--kube-api-qps=500"}
	c.daemon(dir, "kube-scheduler", common...)
	c.daemon(dir, "kube-controller-manager", append(common, "--root-ca-file=apiserver.crt",
		"--controllers=statefulset,deployment,replicaset,disruption,persistentvolume-binder,root-ca-cert-publisher")...)
	return c
}

// daemon runs a program until the test ends, and prints the end of its log if the test fails.
func (c *controlPlane) daemon(dir, program string, args ...string) {
	var log bytes.Buffer
	cmd := exec.CommandContext(c.t.Context(), program, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, c.environ, &log, &log
	testenv.Must(c.t, cmd.Start())
	c.t.Cleanup(func() {
		err := cmd.Wait()
		if c.t.Failed() {
			c.t.Logf("%s: %v; the end of its log:\n%s", program, err, log.Bytes()[max(0, log.Len()-2000):])
		}
	})
}

// in returns a client for a namespace that enforces the restricted Pod Security Standard. It creates the namespace if needed.
func (c *controlPlane) in(t *testing.T, namespace string) *controlPlane {
	t.Helper()
	in := *c
	in.t, in.namespace = t, namespace
	in.put("/api/v1/namespaces/"+namespace, `{apiVersion: v1, kind: Namespace, metadata: {labels: {pod-security.kubernetes.io/enforce: restricted}}}`)
	return &in
}

// path returns the path of a core resource in the namespace.
func (c *controlPlane) path(resource string) string {
	return "/api/v1/namespaces/" + c.namespace + "/" + resource
}

// request calls the API server, which is much cheaper than running kubectl. Both body and result may be nil.
func (c *controlPlane) request(method, path string, body, result any) error {
	var content bytes.Buffer
	contentType := "application/json"
	if method == http.MethodPatch {
		contentType = "application/apply-patch+yaml"
	}
	if body != nil {
		testenv.Must(c.t, json.NewEncoder(&content).Encode(body))
	}
	request, err := http.NewRequestWithContext(c.t.Context(), method, apiServer+path, &content)
	testenv.Must(c.t, err)
	request.Header = http.Header{"Authorization": {"Bearer " + c.token}, "Content-Type": {contentType}}
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	reply, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, reply)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(reply, result)
}

// get reads an object or a list.
func get[T any](c *controlPlane, path string) (result T) {
	c.t.Helper()
	testenv.Must(c.t, c.request(http.MethodGet, path, nil, &result))
	return result
}

// put creates or updates an object with server-side apply. The object's name comes from the path.
func (c *controlPlane) put(path, format string, args ...any) {
	c.t.Helper()
	object := &unstructured.Unstructured{}
	testenv.Must(c.t, yaml.Unmarshal(fmt.Appendf(nil, format, args...), object))
	object.SetName(filepath.Base(strings.TrimSuffix(path, "/status")))
	testenv.Must(c.t, c.request(http.MethodPatch, path+"?fieldManager=test&force=true", object, nil))
}

// kubectl runs kubectl in the namespace. The arguments are separated by spaces.
func (c *controlPlane) kubectl(args string) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "kubectl", strings.Fields("--namespace="+c.namespace+" "+args)...)
	cmd.Env = c.environ
	return output(c.t, cmd)
}

// eventually polls until the condition returns nil.
func eventually(t *testing.T, condition func() error) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
