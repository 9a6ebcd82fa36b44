package hosts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
)

// startProxy starts nginx or haproxy with the manual's configuration, and returns its address.
func startProxy(t *testing.T, dir, program string, nodes ...*daemons.Node) string {
	addresses := reserve(t, 1)
	daemons.StartProxy(t, dir, program, daemons.ProxyConfigs(t, program)[0], addresses, nodes)
	return addresses[0]
}

// startDaemon starts a program, and waits until it listens.
func startDaemon(t *testing.T, dir, address, program, arguments string) {
	testenv.Needs(t, program)
	newProcess(t, dir, program, program+" "+arguments).StartListening(t, address)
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
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, block.Close()) })
	return block.Addresses()
}

func port(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }
