package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A certDir is a directory with the certificates that `coordctl cert` makes.
type certDir string

func newCerts(ctx context.Context, t *testing.T) certDir {
	t.Helper()
	dir := certDir(filepath.Join(t.TempDir(), "certs"))
	for _, args := range [][]string{{"cert", "init"}, {"cert", "client", "alice"}} {
		if out, err := run(ctx, t, append(args, "--dir", string(dir))...); err != nil {
			t.Fatalf("coordctl %v: %v\n%s", args, err, out)
		}
	}
	return dir
}

func (d certDir) file(name string) string { return filepath.Join(string(d), name+".pem") }

// nodeFlags returns the flags of coordd that `coordctl cert init` recommends.
func (d certDir) nodeFlags() []string {
	return []string{
		"--cert-file", d.file("node"), "--key-file", d.file("node-key"), "--trusted-ca-file", d.file("ca"), "--client-cert-auth",
		"--peer-cert-file", d.file("node"), "--peer-key-file", d.file("node-key"), "--peer-trusted-ca-file", d.file("ca"),
	}
}

// clientFlags returns the flags of coordctl for a certificate.
func (d certDir) clientFlags(name string) []string {
	return []string{"--cacert", d.file("ca"), "--cert", d.file(name), "--key", d.file(name + "-key")}
}

func (d certDir) open(t *testing.T, name string) *certs.Source {
	t.Helper()
	s, err := certs.Open(certs.Files{Cert: d.file(name), Key: d.file(name + "-key"), CA: d.file("ca")}, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	return s
}

// issue makes a certificate that is valid for some time, relative to now.
func (d certDir) issue(t *testing.T, name string, from, until time.Duration) {
	t.Helper()
	ca, err := certs.ReadAuthority(d.file("ca"), d.file("ca-key"))
	testenv.Must(t, err)
	p, err := ca.Issue(certs.Subject{Name: name, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until)})
	testenv.Must(t, err)
	testenv.Must(t, p.Write(d.file(name), d.file(name+"-key")))
}

// startTLSCluster starts three nodes that use TLS on all ports and ask clients for certificates.
func startTLSCluster(ctx context.Context, t *testing.T, d certDir, flags ...string) *daemons.Cluster {
	t.Helper()
	c := daemons.NewForTest(t, coorddBinary(t), 3, append(d.nodeFlags(), flags...)...)
	c.UseTLS(d.open(t, "client-admin").ClientConfig("localhost"))
	testenv.Must(t, c.Start(ctx))
	return c
}

// A cluster with the certificates of `coordctl cert` serves clients, also after its leader was
// killed. A client with a wrong certificate is told what to do.
func TestMutualTLS(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	own, other := newCerts(ctx, t), newCerts(ctx, t)
	c := startTLSCluster(ctx, t, own)
	alice := own.clientFlags("client-alice")
	lockDemo := func() {
		t.Helper()
		out, err := coordctl(ctx, t, c, slices.Concat(alice, []string{"lock", "-w", "60", "demo", "--", "printenv", "COORD_LOCK_NAME"})...)
		if err != nil || !strings.Contains(out, "demo\n") {
			t.Errorf("lock: %v\n%s", err, out)
		}
	}
	lockDemo()
	for _, n := range c.Nodes() { // followers forward the call to the leader
		if out, err := run(ctx, t, slices.Concat([]string{"--endpoints", n.Client, "--timeout", "60", "session", "ls"}, alice)...); err != nil {
			t.Errorf("session ls at %s: %v\n%s", n.Name, err, out)
		}
	}
	t.Run("curl", func(t *testing.T) { testCurl(ctx, t, own, c.Nodes()[0].Client) })
	goClient := dial(ctx, t, c, client.WithTLS(own.open(t, "client-alice").ClientConfig("")))
	testenv.Must(t, lock(ctx, t, goClient, "go").Unlock(ctx))
	killLeader(ctx, t, c)
	lockDemo()

	noCert := []string{"--cacert", own.file("ca")}
	for name, tt := range map[string]struct {
		flags         []string
		fault, advice string
	}{
		"no certificate": {noCert, "it requires a client certificate", "pass a certificate with --cert FILE --key FILE"},
		"no TLS":         {nil, "it closed the connection", c.Nodes()[0].Client + " requires TLS: pass --cacert FILE"},
		"another CA for the node": {
			other.clientFlags("client-alice"), "its certificate is signed by an untrusted CA",
			"pass the nodes' CA certificate with --cacert FILE",
		},
		"certificate of another CA": {
			append(noCert, "--cert", other.file("client-alice"), "--key", other.file("client-alice-key")),
			"it does not trust the CA of this client's certificate", "use --cert FILE --key FILE with a certificate signed by a CA in the node's --trusted-ca-file",
		},
		"another host": {
			append(alice, "--server-name", "n9.example"), "its certificate is for another host: certificate is valid for localhost, not n9.example",
			"use one of the certificate's names",
		},
	} {
		for _, command := range [][]string{{"session", "ls"}, {"lock", "-w", "5", "demo", "--", "true"}, {"map", "get", "m", "k"}} {
			out, err := run(ctx, t, slices.Concat([]string{"--endpoints", c.Target()}, tt.flags, command)...)
			// The faults of other nodes may stand between the two.
			if err == nil || !strings.Contains(out, tt.fault) || !strings.Contains(out, "; "+tt.advice) {
				t.Errorf("%s, %v: %v\n%s\nwant %q and %q", name, command, err, out, tt.fault, tt.advice)
			}
		}
	}
	own.issue(t, "old", -2*time.Hour, -time.Hour)
	own.issue(t, "soon", time.Hour, 2*time.Hour)
	for name, want := range map[string]string{"old": "old.pem: the certificate expired on", "soon": "soon.pem: the certificate is not valid before"} {
		if out, err := coordctl(ctx, t, c, append(own.clientFlags(name), "status")...); err == nil || !strings.Contains(out, want) {
			t.Errorf("certificate %s: %v, want %q\n%s", name, err, want, out)
		}
	}
}

// testCurl reads JSON from a client port with TLS, with each set of protocols that curl can offer.
func testCurl(ctx context.Context, t *testing.T, d certDir, address string) {
	testenv.Needs(t, "curl")
	for _, protocols := range []string{"--http2", "--http1.1", "--no-alpn"} {
		args := append(d.clientFlags("client-alice"), protocols, "-sS", "--noproxy", "*", "https://"+address+"/v1/status")
		if out, err := exec.CommandContext(ctx, "curl", args...).CombinedOutput(); err != nil || !strings.Contains(string(out), `"cluster_id"`) {
			t.Errorf("curl %s: %v\n%s", protocols, err, out)
		}
	}
}

// A client that uses TLS is told that the node does not.
func TestTLSClientOfPlainNode(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	flags := newCerts(ctx, t).clientFlags("client-alice")
	c := daemons.StartForTest(t, 1)
	for _, command := range [][]string{{"session", "ls"}, {"status"}, {"lock", "-w", "5", "demo", "--", "true"}} {
		out, err := run(ctx, t, slices.Concat([]string{"--endpoints", c.Target()}, flags, command)...)
		if err == nil || !strings.Contains(out, "it does not use TLS; omit --cacert, --cert and --key") {
			t.Errorf("%v: %v\n%s", command, err, out)
		}
	}
}

// The CA is replaced by the steps of docs/security.md, each followed by a rolling restart. Clients
// that read their files again keep their holds. A client that trusts only the old CA loses its hold
// and reports the reason.
func TestReplaceCA(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	own, next := newCerts(ctx, t), newCerts(ctx, t)
	c := startTLSCluster(ctx, t, own)

	const ttl = time.Hour // longer than the test: only a release frees such a lock
	command := exec.CommandContext(ctx, coordctlBinary(t), slices.Concat([]string{"--endpoints", c.Target()}, own.clientFlags("client-alice"),
		[]string{"lock", "--ttl", ttl.String(), "command", "--", "sleep", "600"})...)
	var output strings.Builder
	command.Stderr = &output
	testenv.Must(t, command.Start())
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }()
	t.Cleanup(func() { _ = command.Process.Signal(os.Interrupt) }) // it fails if the command has ended
	files := client.TLSFiles{CA: own.file("ca"), Cert: own.file("client-alice"), Key: own.file("client-alice-key")}
	rereading := dial(ctx, t, c, client.WithTTL(ttl), client.WithTLSFiles(files))
	rereads := lock(ctx, t, rereading, "rereads")
	testenv.Eventually(t, func() error { // until coordctl holds its lock
		_, err := rereading.Describe(ctx, client.KindLock, "command")
		return err
	})
	fixed := lock(ctx, t, dial(ctx, t, c, client.WithTTL(awaitedTTL), client.WithTLS(own.open(t, "client-alice").ClientConfig(""))), "fixed")

	read := func(d certDir, name string) string {
		b, err := os.ReadFile(d.file(name))
		testenv.Must(t, err)
		return string(b)
	}
	replace := func(name, content string) { // in one step, as the document says
		testenv.Must(t, os.WriteFile(own.file(name)+".new", []byte(content), 0o600), os.Rename(own.file(name)+".new", own.file(name)))
	}
	restartAll := func() {
		for _, n := range c.Nodes() {
			testenv.Must(t, n.Terminate(), n.Start(), n.AwaitReady(ctx))
		}
	}
	replace("ca", read(own, "ca")+read(next, "ca")) // step 1: trust both CAs
	c.UseTLS(own.open(t, "client-admin").ClientConfig("localhost"))
	restartAll()
	for _, name := range []string{"node", "client-alice", "client-admin"} { // step 2: new certificates
		replace(name+"-key", read(next, name+"-key"))
		replace(name, read(next, name))
	}
	restartAll()
	replace("ca", read(next, "ca")) // step 3: trust only the new CA
	restartAll()

	select {
	case <-fixed.Context().Done():
	case <-ctx.Done():
		t.Fatal("a client that trusts only the old CA keeps its hold")
	}
	if cause := context.Cause(fixed.Context()); !strings.Contains(cause.Error(), "its certificate is signed by an untrusted CA") {
		t.Errorf("the hold was lost with %v, which does not name the certificate", cause)
	}
	if err := errors.Join(rereads.Err(), rereads.Unlock(ctx)); err != nil {
		t.Errorf("a client that reads its files again has lost its hold: %v", err)
	}
	select {
	case err := <-ended:
		t.Fatalf("coordctl lock ended: %v\n%s", err, &output)
	default:
	}
	testenv.Must(t, command.Process.Signal(os.Interrupt))
	if err := <-ended; err == nil {
		t.Error("the interrupted command succeeded")
	}
	lock(ctx, t, rereading, "command") // coordctl has reached the cluster to release it
}

// The peer port refuses everything that is not a member with a valid certificate, and writes the
// reason to the audit log.
func TestPeerPort(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	own, other := newCerts(ctx, t), newCerts(ctx, t)
	own.issue(t, "expired", -2*time.Hour, -time.Hour)
	c := startTLSCluster(ctx, t, own, "--audit-log", "stderr")
	node, member := c.Nodes()[0], c.Nodes()[1]
	cluster := leaderStatus(ctx, t, c).GetClusterId()
	const unknownID, unusedAddress = "0123456789abcdef", "127.0.0.1:9"
	for name, test := range map[string]struct {
		dir                    certDir
		cert, cluster, address string
		reason                 string // in the audit log, and in the answer if there is one
	}{
		"no member":                 {own, "node", cluster, unusedAddress, "is not a member of this cluster"},
		"certificate of a client":   {own, "client-alice", cluster, unusedAddress, "this is a client certificate"},
		"expired certificate":       {own, "expired", cluster, unusedAddress, "expired"},
		"certificate of another CA": {other, "node", cluster, unusedAddress, "certificate is not accepted"},
		"no certificate":            {own, "", cluster, unusedAddress, "certificate is not accepted"},
		"address of another host":   {own, "node", cluster, "n9.example:7601", "not valid for n9.example"},
		"member of another cluster": {own, "node", "another", member.Peer, "belongs to cluster"},
	} {
		log, err := os.ReadFile(node.LogFile)
		testenv.Must(t, err)
		answer, err := greetPeer(ctx, node.Peer, test.dir.peerConfig(t, test.cert), test.cluster, unknownID, test.address)
		if errors.Is(err, errAccepted) || err == nil && !strings.Contains(answer, test.reason) {
			t.Errorf("%s: the node answers %q, %v, want %q", name, answer, err, test.reason)
		}
		waitForAudit(t, node, len(log), test.reason)
	}
}

// peerConfig returns a configuration with one of the certificates, or with none. It accepts every
// certificate of the node, because only the node's checks are tested.
func (d certDir) peerConfig(t *testing.T, name string) *tls.Config {
	t.Helper()
	conf := &tls.Config{InsecureSkipVerify: true}
	if name != "" {
		pair, err := tls.LoadX509KeyPair(d.file(name), d.file(name+"-key"))
		testenv.Must(t, err)
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf
}

var errAccepted = errors.New("the node accepted the connection")

// greetPeer opens a connection for raft as a node does, and returns the reason of the refusal. The
// error is that of a connection that was closed without an answer, or errAccepted.
func greetPeer(ctx context.Context, to string, conf *tls.Config, cluster, node, address string) (reason string, err error) {
	conn, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", to)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(testenv.Patience)); err != nil {
		return "", err
	}
	const version, raft = 1, 1
	greeting := append([]byte("coordd"), version, raft)
	for _, field := range []string{cluster, node, "", address} {
		greeting = append(append(greeting, byte(len(field))), field...)
	}
	greeting = append(greeting, make([]byte, 8)...) // the last entry that it has seen of the other node
	if _, err := conn.Write(greeting); err != nil {
		return "", err
	}
	r := bufio.NewReader(conn)
	header := make([]byte, 8) // "coordd", version, code
	if _, err := io.ReadFull(r, header); err != nil {
		return "", err
	}
	for range 3 { // cluster, node, reason
		n, err := r.ReadByte()
		if err != nil {
			return "", err
		}
		field := make([]byte, n)
		if _, err := io.ReadFull(r, field); err != nil {
			return "", err
		}
		reason = string(field)
	}
	const accepted = 1
	if header[7] == accepted {
		return "", errAccepted
	}
	return reason, nil
}

// waitForAudit waits until the log of a node has a line about its peer port with this reason, after
// the first so many bytes.
func waitForAudit(t *testing.T, n *daemons.Node, from int, reason string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		log, err := os.ReadFile(n.LogFile)
		testenv.Must(t, err)
		for line := range strings.Lines(string(log[from:])) {
			var entry struct{ Address, Method, Decision, Reason string }
			if json.Unmarshal([]byte(line), &entry) == nil && entry.Method == "peer" && strings.Contains(entry.Reason, reason) {
				if entry.Address == "" || entry.Decision == "" {
					t.Errorf("the audit log lacks a field: %s", line)
				}
				return nil
			}
		}
		return fmt.Errorf("the audit log does not have %q:\n%s", reason, log[from:])
	})
}
