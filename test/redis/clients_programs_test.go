package redis_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// This file has the lockers that are other programs.

const programs = "testdata/clients"

// need skips the test, or fails it if CI is set, unless the command succeeds.
func need(t *testing.T, advice string, command ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = programs
	if err := cmd.Run(); err != nil {
		testenv.Missing(t, "%s: %v; run %s", strings.Join(command, " "), err, advice)
	}
}

func needPython(t *testing.T) {
	need(t, "apt-get install python3-redis", "/usr/bin/python3", "-c", "import redis")
}
func needPHP(t *testing.T)  { need(t, "apt-get install php-cli php-redis", "php", "--ri", "redis") }
func needRuby(t *testing.T) { need(t, "apt-get install ruby ruby-redis", "ruby", "-rredis", "-e", "") }
func needCLI(t *testing.T)  { need(t, "apt-get install redis-tools", "redis-cli", "--version") }
func needNode(t *testing.T) {
	need(t, "make test-redis, with Node.js 26 and npm", "node", "-r", "ioredis", "-r", "redlock", "-e", "0")
}

// startChild starts a process, which is killed when ctx ends.
func startChild(ctx context.Context, t *testing.T, command ...string) (*testenv.Process, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = programs
	return testenv.TryStart(t, cmd)
}

// program returns a way to start one of the programs in testdata/clients. After the command they get the host,
// the port, the name of the lock, and the TTL in milliseconds. They read a step from each line of their input,
// and write a line with the answer or with "error: " and a reason.
func program(command ...string) func(*testing.T, target) locker {
	return func(t *testing.T, to target) locker {
		host, port, _ := net.SplitHostPort(to.node.Redis)
		c, err := startChild(to.ctx, t, append(command[:len(command):len(command)], host, port, to.name, to.milliseconds())...)
		testenv.Must(t, err)
		t.Cleanup(func() { _ = c.Close() }) // it may have been killed
		return func(_ context.Context, s step) (string, error) {
			if _, err := fmt.Fprintln(c.In, s); err != nil {
				return "", err
			}
			answer, err := c.ReadLine()
			if reason, failed := strings.CutPrefix(answer, "error: "); failed {
				return "", errors.New(reason)
			}
			return answer, err
		}
	}
}

// withCLI runs redis-cli for each step, as a shell script would.
func withCLI(_ *testing.T, to target) locker {
	var value string
	return func(ctx context.Context, s step) (string, error) {
		if s == take {
			value = rand.Text()
		}
		args := map[step][]string{
			take:    {"SET", to.name, value, "NX", "PX", to.milliseconds()},
			token:   {"COORD.TOKEN", to.name, value},
			extend:  {"SET", to.name, value, "IFEQ", value, "PX", to.milliseconds()},
			release: {"DELEX", to.name, "IFEQ", value},
		}[s]
		out, err := exec.CommandContext(ctx, "redis-cli", append([]string{"-e", "-u", "redis://" + to.node.Redis}, args...)...).CombinedOutput()
		switch answer := strings.TrimSpace(string(out)); {
		case err != nil:
			return "", fmt.Errorf("%w: %s", err, answer)
		case answer == "", answer == "0":
			return no, nil
		case s != token && (answer == "OK" || answer == "1"):
			return yes, nil
		default:
			return answer, nil
		}
	}
}

// withCoordctl runs `coordctl lock` with a command that prints the token and waits for the end of its input.
// coordctl renews the lease by itself.
func withCoordctl(t *testing.T, to target) locker {
	var holder *testenv.Process
	var printed string
	return func(_ context.Context, s step) (answer string, err error) {
		switch s {
		case take:
			holder, err = startChild(to.ctx, t, to.coordctl, "lock", "--endpoints", to.cluster.Target(), to.name,
				"--", "sh", "-c", "echo $COORD_FENCING_TOKEN; cat")
			if err != nil {
				holder = nil
			} else if printed, err = holder.ReadLine(); err != nil {
				holder, err = nil, errors.Join(err, holder.Close())
			}
		case token:
			return printed, nil
		case release:
			holder, err = nil, holder.Close()
		}
		return yes, err
	}
}

func (to target) milliseconds() string { return strconv.FormatInt(to.ttl.Milliseconds(), 10) }
