package daemons

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/overlay"
)

// nginxMain wraps the configuration from the manual, so that nginx needs no files outside its directory.
const nginxMain = `daemon off; pid master.pid; worker_processes 4; events {}
http {
access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
%s}`

// ProxyConfigs returns the code blocks in docs/proxies.md for a program, which is nginx or haproxy.
func ProxyConfigs(t testing.TB, program string) []string {
	t.Helper()
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return markdown.Read(t, filepath.Join(root, "docs", "proxies.md")).Code(program)
}

// StartProxy runs nginx or haproxy in dir until the test finishes. config must come from [ProxyConfigs].
// StartProxy replaces the example node addresses in it with those of nodes, and the listen addresses (ports
// 7700 and up) with listen.
func StartProxy(t testing.TB, dir, program, config string, listen []string, nodes []*Node) *Process {
	t.Helper()
	binary, err := exec.LookPath(program)
	if err != nil {
		binary = "/usr/sbin/" + program // only root has this directory on its PATH
	}
	testenv.Needs(t, binary)
	config = replaceAddresses(config, listen, nodes)
	if regexp.MustCompile(`\b10\.\d|\b7[67]0\d\b`).MatchString(config) {
		t.Fatalf("docs/proxies.md has an address that the test does not replace:\n%s", config)
	}
	file := filepath.Join(dir, "proxy.conf")
	p := &Process{Name: program, Binary: binary, Args: []string{"-db", "-f", file}, LogFile: filepath.Join(dir, program+".log")}
	if program == "nginx" {
		config, p.Args = fmt.Sprintf(nginxMain, config), []string{"-e", "stderr", "-p", dir, "-c", file}
	}
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Terminate() }) // HAProxy does not exit with 0
	p.StartListening(t, listen[0])
	return p
}

func replaceAddresses(config string, listen []string, nodes []*Node) string {
	var pairs []string
	for i, address := range listen {
		pairs = append(pairs, fmt.Sprintf("127.0.0.1:%d", 7700+i), address)
	}
	for i, n := range nodes {
		example := fmt.Sprintf("10.0.0.%d:7600", i+1)
		_, adminPort, _ := strings.Cut(n.Admin, ":")
		pairs = append(pairs, example+" port 7602", n.listenClient+" port "+adminPort, example, n.listenClient)
	}
	return strings.NewReplacer(pairs...).Replace(config)
}

// StartListening starts the process and waits until it accepts connections at address.
func (p *Process) StartListening(t testing.TB, address string) {
	t.Helper()
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, func() error {
		if p.PID() == 0 {
			log, _ := os.ReadFile(p.LogFile) // the test fails either way
			t.Fatalf("%s has exited:\n%s", p.Name, log)
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
