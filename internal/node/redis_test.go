package node

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/testenv"
)

// askRedis sends a command and returns the first line of the reply. conf is nil for plain text.
func askRedis(address string, conf *tls.Config, command string) (string, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if conf != nil {
		conn = tls.Client(conn, conf)
	}
	_ = conn.SetDeadline(time.Now().Add(testenv.Patience))
	if _, err := io.WriteString(conn, command+"\r\n"); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	return strings.TrimSpace(line), err
}

// awaitRedis repeats a command until it gets this reply.
func awaitRedis(t *testing.T, address string, conf *tls.Config, command, want string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		if got, err := askRedis(address, conf, command); got != want {
			return fmt.Errorf("%s: got %q, want %q: %w", command, got, want, err)
		}
		return nil
	})
}

// startWithRedis runs a node with a Redis port, and returns the address of that.
func startWithRedis(t *testing.T, change func(*Config)) (*process, string) {
	t.Helper()
	cfg, ports := localConfig(t, "n1")
	closePorts(t, ports)
	cfg.ListenRedis = "127.0.0.1:0"
	change(&cfg)
	ports = openPorts(t, cfg)
	address := ports.Redis.Addr().String()
	return startNode(t, cfg, ports), address
}

func TestRedisPort(t *testing.T) {
	w := newCertDir(t)
	w.issue(w.ca, "node", validFor, "127.0.0.1")
	alice := w.clientConfig(w.issue(w.ca, "alice", validFor))
	alice.NextProtos = []string{"redis"} // a port that offered h2 would refuse this
	p, address := startWithRedis(t, func(c *Config) {
		w.useTLS(c, "node")
		c.Redis.UniqueValues = true
	})
	p.awaitReady(t)
	p.log.Await(t, "redis="+address)
	awaitRedis(t, address, alice, "SET k v NX", "+OK")
	for command, want := range map[string]string{"SET k v NX": "+OK", "SET k w NX": "$-1"} {
		if got, err := askRedis(address, alice, command); got != want {
			t.Errorf("with --redis-unique-values, %s: got %q, %v; want %q", command, got, err, want)
		}
	}
	if got, err := askRedis(address, w.clientConfig(), "PING"); err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("without a certificate: got %q, %v", got, err)
	}
	if got, err := askRedis(address, nil, "PING"); !strings.Contains(got, "use rediss://") {
		t.Errorf("without TLS: got %q, %v", got, err)
	}
}

func TestIdleRedisConnectionDoesNotDelayStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCertDir(t)
		w.issue(w.ca, "node", validFor, "127.0.0.1")
		p := startInBubble(t, func(c *Config) { w.useTLS(c, "node") })
		conn, err := p.connect(t.Context(), "tcp", p.cfg.ListenRedis)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := tls.Client(conn, w.clientConfig(w.issue(w.ca, "alice", validFor))).Handshake(); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		p.stop(t)
		if log := p.log.String(); time.Since(start) >= redisStopTimeout || strings.Contains(log, "aborted") {
			t.Errorf("the stop took %v:\n%s", time.Since(start), log)
		}
	})
}

// A client of a node without a cluster fails at once, so that it can try another node.
func TestRedisPortRefusesBeforeTheServerRuns(t *testing.T) {
	p, address := startWithRedis(t, func(c *Config) {
		other, ports := localConfig(t, "n2")
		closePorts(t, ports)
		c.Join, c.BootstrapExpect = []string{c.ListenPeer, other.ListenPeer}, 2
	})
	p.log.Await(t, "waiting for peers")
	if got, err := askRedis(address, nil, "PING"); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("got %q, %v; want a closed connection", got, err)
	}
}
