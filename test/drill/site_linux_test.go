package drill

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
)

// pollPause slows down polling that is expensive, because it starts a process or a garbage collection.
const pollPause = 250 * time.Millisecond

// A site is a three-node cluster with TLS and access control, optionally behind nginx.
type site struct {
	*daemons.Cluster
	t                   *testing.T
	dir                 string // holds the credentials and logs
	coordd, coordctl    string // built from the current source
	nginx               *daemons.Process
	httpAddr, grpcAddrs string            // the endpoints for the programs
	clientEnv           []string          // additional variables for the programs
	hashes              map[string]string // the output of "coordctl token new", by principal
	restarted           time.Time         // when a node was last restarted
}

// newSite configures the nodes, but does not start them.
func newSite(t *testing.T) *site {
	s := &site{
		t: t, dir: t.TempDir(), hashes: map[string]string{},
		coordd: buildWithUsage(t, daemons.CoorddPackage), coordctl: buildWithUsage(t, daemons.CoordctlPackage),
	}
	cert, key := s.path("node.pem"), s.path("node-key.pem")
	var err error
	s.Cluster, err = daemons.New(s.coordd, s.dir, 3, "--engine", *engine,
		"--credentials-file", s.path("credentials.json"), "--cert-file", cert, "--key-file", key,
		"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", s.path("ca.pem"))
	testenv.Must(t, err)
	s.StopAfter(t)
	s.httpAddr, s.grpcAddrs = s.Target(), s.Target()
	s.newCA("first")
	s.write("ca.pem", s.read("first/ca.pem"))
	s.installCertificates("first")
	for _, principal := range []string{"operator", "app", "pinned"} {
		s.hashes[principal] = s.ctl("token new " + principal + ".token")
	}
	s.writeCredentials("{}")
	return s
}

// startProxy puts nginx in front of the nodes. Clients cannot bypass it, because the nodes advertise its address.
func (s *site) startProxy() {
	block, err := ports.Reserve(4)
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { testenv.Must(s.t, block.Close()) })
	s.httpAddr, s.grpcAddrs = block.Addresses()[0], strings.Join(block.Addresses()[1:], ",")
	for i, n := range s.Nodes() {
		n.Args = append(n.Args, "--advertise-client", block.Addresses()[1+i])
	}
	s.nginx = daemons.StartProxy(s.t, s.dir, "nginx", s.nginxConfig(), block.Addresses(), s.Nodes())
}

// nginxConfig combines the manual's configurations, and enables TLS as the manual describes.
func (s *site) nginxConfig() string {
	config := strings.Join(daemons.ProxyConfigs(s.t, "nginx"), "")
	config = regexp.MustCompile(`listen [\d.:]+`).ReplaceAllString(config, "$0 ssl")
	return strings.NewReplacer("http://", "https://", "grpc://", "grpcs://",
		"/etc/coordd/proxy", s.path("node"), "/etc/coordd", s.dir).Replace(config)
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) read(name string) string {
	data, err := os.ReadFile(s.path(name))
	testenv.Must(s.t, err)
	return string(data)
}

func (s *site) write(name, content string) { testenv.Must(s.t, replaceFile(s.path(name), content)) }

// replaceFile replaces a file atomically.
func replaceFile(path, content string) error {
	if err := os.WriteFile(path+".new", []byte(content), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func (s *site) newCA(dir string) { s.ctl("cert init --hosts coordd.example.org --dir " + dir) }

func (s *site) installCertificates(dir string) {
	for _, name := range []string{"node.pem", "node-key.pem", "client-admin.pem", "client-admin-key.pem"} {
		s.write(name, s.read(dir+"/"+name))
	}
}

func (s *site) writeCredentials(appQuota string) {
	const rules = `[{"kind": "*", "name": "app/*", "verbs": ["read", "acquire"]}]`
	s.write("credentials.json", fmt.Sprintf(`{"principals": [
		{"name": "operator", "tokens": [%s], "rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]},
		{"name": "app", "tokens": [%s], "rules": %s, "quota": %s},
		{"name": "pinned", "tokens": [%s], "rules": %s}
	]}`, s.hashes["operator"], s.hashes["app"], rules, appQuota, s.hashes["pinned"], rules))
}

// environment returns a client's settings. nginx checks the certificate, and the nodes check the token.
func (s *site) environment(principal, endpoints, cluster string) []string {
	return []string{
		"COORD_ENDPOINTS=" + endpoints, "COORD_CLUSTER=" + cluster, "COORD_TOKEN_FILE=" + s.path(principal+".token"),
		"COORD_CACERT=" + s.path("ca.pem"), "COORD_CERT=" + s.path("client-admin.pem"), "COORD_KEY=" + s.path("client-admin-key.pem"),
	}
}

// dial connects as the operator. The caller must close the client.
func (s *site) dial(name string) *client.Client {
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	defer cancel()
	c, err := client.Dial(ctx, s.grpcAddrs, client.WithName(name), client.WithLogger(slog.New(slog.DiscardHandler)),
		client.WithTTL(leaseTTL), client.WithCredentialsFile(s.path("operator.token")),
		client.WithTLSFiles(client.TLSFiles{CA: s.path("ca.pem"), Cert: s.path("client-admin.pem"), Key: s.path("client-admin-key.pem")}))
	testenv.Must(s.t, err)
	return c
}

// tryCtl runs coordctl as the operator, who has direct access to the nodes. It returns the standard output.
func (s *site) tryCtl(args string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, s.coordctl, strings.Fields(args)...)
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, append(os.Environ(), s.environment("operator", s.Target(), "")...), &stderr
	out, err := cmd.Output()
	if err != nil {
		time.Sleep(pollPause)
		err = fmt.Errorf("coordctl %s: %w: %s%s", args, err, out, &stderr)
	}
	return string(out), err
}

func (s *site) ctl(args string) string {
	s.t.Helper()
	out, err := s.tryCtl(args)
	testenv.Must(s.t, err)
	return out
}

// awaitSuccess runs coordctl until it succeeds.
func (s *site) awaitSuccess(args string) {
	s.t.Helper()
	testenv.Eventually(s.t, func() error {
		_, err := s.tryCtl(args)
		return err
	})
}

// awaitRejection runs coordctl until it fails with a message that contains want.
func (s *site) awaitRejection(args, want string) {
	s.t.Helper()
	testenv.Eventually(s.t, func() error {
		_, err := s.tryCtl(args)
		if got := fmt.Sprint(err); !strings.Contains(got, want) {
			return fmt.Errorf("coordctl %s: got %s, want an error with %q", args, got, want)
		}
		return nil
	})
}

type nodeStatus struct {
	Ready   bool   `json:"ready"`
	Cluster string `json:"cluster_id"`
	Version int    `json:"machine_version"`
}

func isReady(n nodeStatus) bool { return n.Ready }

// awaitNodes waits until every node satisfies ok, and returns the status of the first.
func (s *site) awaitNodes(ok func(nodeStatus) bool) (first nodeStatus) {
	s.t.Helper()
	testenv.Eventually(s.t, func() error {
		out, failure := s.tryCtl("status -o json") // also fails while the cluster waits for a backup
		var status struct{ Nodes []nodeStatus }
		if err := json.Unmarshal([]byte(out), &status); err != nil {
			return errors.Join(err, failure)
		}
		for _, n := range status.Nodes[:len(s.Nodes())] {
			if !ok(n) {
				return fmt.Errorf("unexpected status: %s", out)
			}
		}
		first = status.Nodes[0]
		return nil
	})
	return first
}

// startNodes starts a new cluster at the same addresses.
func (s *site) startNodes(binary string, flags ...string) {
	for _, n := range s.Nodes() {
		testenv.Must(s.t, os.RemoveAll(n.Data))
		n.Binary, n.Args = binary, append(n.Args, flags...)
		testenv.Must(s.t, n.Start())
	}
}

func (s *site) killNodes() {
	for _, n := range s.Nodes() {
		testenv.Must(s.t, n.Kill())
	}
}

func (s *site) restart(n *daemons.Node) {
	testenv.Must(s.t, n.Terminate())
	testenv.Must(s.t, n.Start())
	s.awaitNodes(isReady)
	s.restarted = time.Now()
}
