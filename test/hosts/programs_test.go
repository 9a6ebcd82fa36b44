package hosts

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
)

// nginxMain surrounds the manual's configuration, so that nginx needs no file outside its directory.
const nginxMain = `daemon off; pid master.pid; events {}
http {
access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
%s}`

// startProxy starts nginx or haproxy with the manual's configuration, and returns its address.
func startProxy(t *testing.T, dir, program string, nodes ...*daemons.Node) string {
	_, config, _ := strings.Cut(read(t, root+"/docs/proxies.md"), "```"+program+"\n")
	config, _, _ = strings.Cut(config, "```")
	address := reserve(t, 1)[0]
	pairs := []string{"127.0.0.1:7700", address}
	for i, node := range nodes {
		example := fmt.Sprintf("10.0.0.%d:7600", i+1)
		pairs = append(pairs, example+" port 7602", node.Client+" port "+port(node.Admin), example, node.Client)
	}
	config = strings.NewReplacer(pairs...).Replace(config)
	if regexp.MustCompile(`\b10\.\d|\b7[67]0\d\b`).MatchString(config) {
		t.Fatalf("docs/proxies.md has an address that the test does not replace:\n%s", config)
	}
	arguments := "-db -f proxy.conf"
	if program == "nginx" {
		config, arguments = fmt.Sprintf(nginxMain, config), `-e stderr -p "$PWD" -c proxy.conf`
	}
	write(t, filepath.Join(dir, "proxy.conf"), config)
	startDaemon(t, dir, address, program, arguments)
	return address
}

// startDaemon starts a program, and waits until it listens.
func startDaemon(t *testing.T, dir, address, program, arguments string) {
	path, err := exec.LookPath(program)
	if err != nil {
		path = "/usr/sbin/" + program // only root has this directory on its PATH
	}
	testenv.Needs(t, path)
	p := newProcess(t, dir, program, path+" "+arguments)
	check(t, p.Start())
	testenv.Eventually(t, func() error {
		if p.PID() == 0 {
			t.Fatalf("%s has ended:\n%s", program, read(t, p.LogFile))
		}
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// newProcess returns a process for a shell command. The end of the test stops it.
func newProcess(t *testing.T, dir, name, command string, env ...string) *daemons.Process {
	p := &daemons.Process{
		Name: name, Binary: "sh", Args: []string{"-c", "exec " + command}, Env: env, LogFile: filepath.Join(dir, name+".log"),
		Launch: func(cmd *exec.Cmd) error {
			cmd.Dir = dir
			return cmd.Start()
		},
	}
	t.Cleanup(func() {
		if terminate(p, dir) != nil {
			_ = p.Kill() // it may have ended
		}
	})
	return p
}

// terminate sends TERM to a server, and demands that it exits with 0. Vitest would kill its tests, so a server may name
// another process for the signal in the file PORT.pid.
func terminate(server *daemons.Process, dir string) error {
	pid := server.PID()
	if text, err := os.ReadFile(filepath.Join(dir, server.Name+".pid")); err == nil && pid != 0 {
		pid, _ = strconv.Atoi(string(text))
	}
	if pid <= 0 || syscall.Kill(pid, syscall.SIGTERM) != nil {
		return fmt.Errorf("server %s has ended too early", server.Name)
	}
	select {
	case <-server.Done():
	case <-time.After(testenv.Patience):
		return fmt.Errorf("server %s does not stop", server.Name)
	}
	code, err := server.AwaitExit(context.Background())
	if code != 0 {
		return fmt.Errorf("server %s has exited with %d", server.Name, code)
	}
	return err
}

func reserve(t *testing.T, n int) (addresses []string) {
	block, err := ports.Reserve(n)
	check(t, err)
	t.Cleanup(func() { check(t, block.Close()) })
	return block.Addresses()
}

func port(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
