package e2e

import (
	"context"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// startWithAllPorts starts a single node that also has a Redis port. It uses TLS unless d is empty.
func startWithAllPorts(ctx context.Context, t *testing.T, d certDir) *daemons.Node {
	t.Helper()
	var flags []string
	if d != "" {
		flags = d.nodeFlags()
	}
	c := daemons.NewForTest(t, coorddBinary(t), 1, flags...)
	if d != "" {
		c.UseTLS(d.open(t, "client-admin").ClientConfig("localhost"))
	}
	testenv.Must(t, c.ListenRedis())
	testenv.Must(t, c.Start(ctx))
	return c.Nodes()[0]
}

// startWaiting starts only one of three nodes, and returns its client address and an address that nothing listens on.
func startWaiting(t *testing.T, flags ...string) (waiting, unused string) {
	t.Helper()
	nodes := daemons.NewForTest(t, coorddBinary(t), 3, flags...).Nodes()
	nodes[0].StartListening(t, nodes[0].Client)
	return nodes[0].Client, nodes[1].Client
}

// Each common connection mistake gets a hint that leads to its cause, whether or not the command opens a session.
func TestConnectionHints(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	own, other := newCerts(ctx, t), newCerts(ctx, t)
	plain, secure := startWithAllPorts(ctx, t, ""), startWithAllPorts(ctx, t, own)
	waitingPlain, unused := startWaiting(t)
	waitingSecure, _ := startWaiting(t, own.nodeFlags()...)
	withTLS := own.clientFlags("client-alice")
	const (
		wrongPort = "client port"
		waiting   = "waiting for its peers"
		addTLS    = "requires TLS: pass --cacert"
		omitTLS   = "omit --cacert"
		start     = "coordd dev"
	)
	var running sync.WaitGroup
	for _, tt := range []struct {
		name, endpoint string
		flags          []string
		want           string
	}{
		{"nothing listens", unused, nil, start},
		{"nothing listens, TLS client", unused, withTLS, "check the address"},
		{"peer port", plain.Peer, nil, wrongPort},
		{"admin port", plain.Admin, nil, wrongPort},
		{"Redis port", plain.Redis, nil, wrongPort},
		{"TLS peer port", secure.Peer, withTLS, wrongPort},
		{"TLS admin port", secure.Admin, withTLS, wrongPort},
		{"TLS Redis port", secure.Redis, withTLS, wrongPort},
		{"TLS peer port, plaintext client", secure.Peer, nil, wrongPort},
		{"TLS admin port, plaintext client", secure.Admin, nil, wrongPort},
		{"TLS Redis port, plaintext client", secure.Redis, nil, wrongPort},
		{"peer port, TLS client", plain.Peer, withTLS, wrongPort},
		{"admin port, TLS client", plain.Admin, withTLS, omitTLS},
		{"Redis port, TLS client", plain.Redis, withTLS, omitTLS},
		{"waiting node", waitingPlain, nil, waiting},
		{"waiting node, TLS client", waitingPlain, withTLS, waiting},
		{"waiting TLS node", waitingSecure, withTLS, waiting},
		{"waiting TLS node, plaintext client", waitingSecure, nil, waiting},
		{"TLS node, plaintext client", secure.Client, nil, addTLS},
		{"one of two nodes is down, plaintext client", unused + "," + secure.Client, nil, addTLS},
		{"plaintext node, TLS client", plain.Client, withTLS, omitTLS},
		{"wrong CA", secure.Client, other.clientFlags("client-alice"), "the nodes' CA certificate"},
		{"wrong host name", secure.Client, append(own.clientFlags("client-alice"), "--server-name", "n9.example"), "--server-name"},
		{"no client certificate", secure.Client, []string{"--cacert", own.file("ca")}, "--cert FILE --key FILE"},
	} {
		for _, command := range []string{"status", "session ls", "map get m k", "lock demo -- true"} {
			running.Go(func() {
				out := runUntilConnected(ctx, t, slices.Concat([]string{"--endpoints", tt.endpoint}, tt.flags, strings.Fields(command)))
				hint := out[strings.LastIndex(out, "; ")+1:]
				if !strings.Contains(hint, tt.want) {
					t.Errorf("%s: %s: the hint lacks %q: %s", tt.name, command, tt.want, out)
				}
				for _, misleading := range []string{start, addTLS, "if it uses TLS", omitTLS} {
					if misleading != tt.want && strings.Contains(out, misleading) {
						t.Errorf("%s: %s: the message has %q: %s", tt.name, command, misleading, out)
					}
				}
			})
		}
	}
	running.Wait()
}

// runUntilConnected runs coordctl, which retries most connection errors until its timeout. It starts with a short
// timeout, and doubles it if a busy machine did not respond in time.
func runUntilConnected(ctx context.Context, t *testing.T, args []string) string {
	for seconds := 2; ; seconds *= 2 {
		out, _ := run(ctx, t, append([]string{"--timeout", strconv.Itoa(seconds)}, args...)...)
		if out = lastMessage(out); ctx.Err() != nil || !timedOut.MatchString(out) {
			return out
		}
	}
}

var timedOut = regexp.MustCompile(`no response|no answer`)

func lastMessage(out string) string { return out[max(0, strings.LastIndex(out, "coordctl: ")):] }

// A relative path that does not exist usually means the wrong working directory. A new CA would not help.
func TestMissingRelativeCertificate(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	node := daemons.NewForTest(t, coorddBinary(t), 1).Nodes()[0]
	addresses := []string{"--listen-client", node.Client, "--listen-peer", node.Peer, "--listen-admin", node.Admin}
	d := certDir("certs")
	for _, args := range [][]string{
		slices.Concat([]string{coorddBinary(t)}, addresses, d.nodeFlags()),
		slices.Concat([]string{coordctlBinary(t), "--endpoints", node.Client, "status"}, d.clientFlags("client-admin")),
		{coordctlBinary(t), "--endpoints", node.Client, "--cacert", d.file("ca"), "lock", "demo", "--", "true"},
		{coordctlBinary(t), "--endpoints", node.Client, "--token-file", "token", "status"},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		if text := string(out); err == nil || !strings.Contains(text, "relative to the working directory "+cmd.Dir) ||
			strings.Contains(text, "cert init") || strings.Contains(text, "token new") {
			t.Errorf("%v: %v\n%s", args[1:], err, out)
		}
	}
}
