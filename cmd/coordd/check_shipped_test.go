package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/node"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
)

// These tests show that the configurations in the packages, the manual and the help text pass coordd check. The
// Kubernetes manifests and the image are checked under deploy.

// enterSite changes to a directory with all the files that the samples refer to. It returns a function that reads
// a file of the repository, and redirects the paths in it to that directory.
func enterSite(t *testing.T) (read func(name string) string) {
	t.Helper()
	root, err := filepath.Abs("../..")
	testenv.Must(t, err)
	t.Chdir(t.TempDir())
	from, to := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	ca, err := certs.NewAuthority("test", from, to)
	testenv.Must(t, err)
	pair, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"}, NotBefore: from, NotAfter: to})
	testenv.Must(t, err)
	for name, content := range map[string][]byte{
		"ca.pem": ca.Cert, "etcd-ca.pem": ca.Cert, "node.pem": pair.Cert, "node-key.pem": pair.Key, "etcd.password": []byte("secret"),
	} {
		testenv.Must(t, os.WriteFile(name, content, 0o600))
	}
	return func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		testenv.Must(t, err)
		return strings.NewReplacer("/etc/coordd/", "", "/var/", "var/").Replace(string(text))
	}
}

func wantCheckToPass(t *testing.T, source, args string) {
	t.Helper()
	var out testenv.Log
	if code := execute(nil, strings.Fields("coordd check "+args), nil, &out, &out); code != 0 {
		t.Errorf("%s: coordd check %s: exit code %d:\n%s", source, args, code, &out)
	}
}

func TestPackagedSettingsPassCheck(t *testing.T) {
	read := enterSite(t)
	for _, name := range []string{"coordd.json", "cluster.json"} {
		testenv.Must(t, os.WriteFile(name, []byte(read("deploy/packages/files/"+name)), 0o600))
		wantCheckToPass(t, name, "--strict --config "+name)
	}
}

func TestSamplesPassCheck(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	testenv.Must(t, err)
	read := enterSite(t)
	testenv.Must(t, os.WriteFile("credentials.json", []byte(read("deploy/kubernetes/components/rights/credentials.json")), 0o600))
	testenv.Must(t, os.WriteFile("coordd.json", []byte(read("deploy/packages/files/cluster.json")), 0o600))
	samples := map[string]string{"the help text": strings.ReplaceAll(serveExample, "/var/", "var/")}
	for _, path := range append(pages, "README.md", "examples/README.md") {
		path = strings.TrimPrefix(path, "../../")
		page, err := markdown.Parse(path, read(path))
		testenv.Must(t, err)
		samples[path] = strings.Join(page.Code(), "\n")
	}
	command := regexp.MustCompile(`(?m)^\s*(?:\$ |ExecStart=/usr/bin/)?coordd (--.*?)(?: 2>.*| &| #.*)?$`)
	// An ellipsis stands for the security settings of the other nodes.
	expand := strings.NewReplacer("\\\n", "", "${n}", "1", "$n", "1", " ...\n", " --config coordd.json\n")
	found := 0
	for source, text := range samples {
		for _, m := range command.FindAllStringSubmatch(expand.Replace(text), -1) {
			found++
			wantCheckToPass(t, source, m[1])
		}
	}
	if found < 8 {
		t.Errorf("only %d command lines were found", found)
	}
}

func TestDevNodesAreValid(t *testing.T) {
	port, busy := openDevPorts(t)
	defer busy.Close()
	for _, engine := range []string{node.EngineRaft, node.EngineEtcd} {
		nodes, err := devNodes(devConfig{nodes: 3, port: port, engine: engine}, t.TempDir(), false, io.Discard)
		testenv.Must(t, err)
		for _, n := range nodes {
			testenv.Must(t, n.cfg.Validate(), n.ports.Close())
		}
	}
}
