package drill

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/bench/latency"
	"coordd.dev/test/daemons"
)

// binariesVariable is set only inside the namespaces. It names the directory with coordd and coordctl.
const binariesVariable = "DRILL_SLOW_BINARIES"

func TestSlow(t *testing.T) {
	skipUnlessFull(t)
	if os.Getenv(binariesVariable) == "" {
		runBesideIdentity(t)
	}
	for name, test := range map[string]struct {
		delays latency.Config
		lookup time.Duration
	}{
		"disk":    {delays: latency.Config{Sync: 500 * time.Millisecond}},
		"network": {delays: latency.Config{RoundTrip: 300 * time.Millisecond}},
		"dns":     {lookup: 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			binaries := os.Getenv(binariesVariable)
			if binaries == "" {
				t.Parallel()
				rerunWithDelays(t, test.delays)
				return
			}
			serveDNS(t, test.lookup)
			c := startSlowCluster(t, binaries)
			leader := c.awaitLeader(t)
			before := c.lockWithAllClients(t)
			testenv.Must(t, leader.Kill())
			c.awaitLeader(t)
			if after := c.lockWithAllClients(t); after <= before {
				t.Errorf("token %d follows token %d", after, before)
			}
		})
	}
}

// rerunWithDelays runs the current test again in new namespaces.
func rerunWithDelays(t *testing.T, delays latency.Config) {
	testenv.Needs(t, "python3", "node")
	if err := latency.Check(); err != nil {
		testenv.Missing(t, "%v", err)
	}
	daemons.BuildForTest(t, daemons.CoordctlPackage)
	binaries := filepath.Dir(daemons.BuildForTest(t, daemons.CoorddPackage))
	self, err := os.Executable()
	testenv.Must(t, err)
	delays.Dir = t.TempDir()
	cmd := latency.Command(t.Context(), delays, self, "-test.v", "-test.run", "^"+t.Name()+"$", "-full")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + delays.Dir, binariesVariable + "=" + binaries}
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	testenv.Must(t, cmd.Run())
}

// A slowCluster is a cluster whose nodes and clients use TLS, and find each other through DNS.
type slowCluster struct {
	*daemons.Cluster
	coordctl string
	status   []coordv1.ClusterServiceClient // by node; those of package daemons time out too soon
}

// startSlowCluster starts three nodes, and sets the environment variables with which clients reach them.
func startSlowCluster(t *testing.T, binaries string) *slowCluster {
	dir := t.TempDir()
	files := writeCertificate(t, dir, "*.coordd.test")
	source, err := certs.Open(files, slog.New(slog.DiscardHandler))
	testenv.Must(t, err)
	c := &slowCluster{coordctl: filepath.Join(binaries, "coordctl")}
	var configs []daemons.NodeConfig
	for i := range 3 {
		host := fmt.Sprintf("n%d.coordd.test", i+1)
		at := func(host string, port int) string { return fmt.Sprintf("%s:%d", host, port+10*i) }
		configs = append(configs, daemons.NodeConfig{
			Name: fmt.Sprintf("n%d", i+1), AdvertiseClient: at(host, 7600), AdvertisePeer: at(host, 7601),
			Client: at("127.0.0.1", 7600), Peer: at("127.0.0.1", 7601), Admin: at("127.0.0.1", 7602),
		})
		conn, err := grpc.NewClient(configs[i].Client, grpc.WithTransportCredentials(credentials.NewTLS(source.ClientConfig(host))))
		testenv.Must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		c.status = append(c.status, coordv1.NewClusterServiceClient(conn))
	}
	c.Cluster = daemons.NewFromConfigs(filepath.Join(binaries, "coordd"), dir, configs,
		"--disk-stall-limit", "2s", // the default, which package daemons overrides
		"--cert-file", files.Cert, "--key-file", files.Key,
		"--peer-cert-file", files.Cert, "--peer-key-file", files.Key, "--peer-trusted-ca-file", files.CA)
	c.StopAfter(t)
	for _, n := range c.Nodes() {
		testenv.Must(t, n.Start())
	}
	t.Setenv("COORD_ENDPOINTS", c.Target())
	t.Setenv("COORD_CACERT", files.CA)
	t.Setenv("PYTHONPATH", "../../clients/python/src")
	return c
}

func writeCertificate(t *testing.T, dir, host string) certs.Files {
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca, err := certs.NewAuthority("drill", from, until)
	testenv.Must(t, err)
	pair, err := ca.Issue(certs.Subject{Name: "node", Hosts: []string{host}, NotBefore: from, NotAfter: until})
	testenv.Must(t, err)
	files := certs.Files{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "node-key.pem")}
	testenv.Must(t, os.WriteFile(files.CA, ca.Cert, 0o600))
	testenv.Must(t, pair.Write(files.Cert, files.Key))
	return files
}

func (c *slowCluster) awaitLeader(t *testing.T) (leader *daemons.Node) {
	began := time.Now()
	testenv.Eventually(t, func() (err error) {
		for i, n := range c.Nodes() {
			status, failure := c.status[i].Status(t.Context(), &coordv1.StatusRequest{})
			if status.GetLeading() {
				leader = n
				return nil
			}
			err = errors.Join(err, failure)
		}
		return errors.Join(errors.New("there is no leader"), err)
	})
	t.Logf("%s is the leader after %v", leader.Name, time.Since(began))
	return leader
}

// lockWithAllClients acquires and releases a lock with each client, and returns the Go client's token.
func (c *slowCluster) lockWithAllClients(t *testing.T) client.Token {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	began := time.Now()
	var programs sync.WaitGroup
	defer programs.Wait()
	for name, args := range map[string][]string{
		"coordctl":   {c.coordctl, "--timeout", "2m", "lock", "coordctl", "--", "true"},
		"Python":     {"python3", "-B", "-c", "import coordd\nwith coordd.Client().lock('python', timeout=120): pass"},
		"TypeScript": {"node", "-e", "require('../../clients/typescript').locks.request('typescript', { timeout: 120000 }, () => {})"},
	} {
		programs.Go(func() {
			if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", name, err, out)
			}
			t.Logf("%s took %v", name, time.Since(began))
		})
	}
	session, err := client.Dial(ctx, "")
	testenv.Must(t, err)
	defer session.Close()
	hold, err := session.Mutex("go").LockContext(ctx)
	testenv.Must(t, err)
	testenv.Must(t, hold.Unlock(ctx))
	t.Logf("Go took %v", time.Since(began))
	return hold.Token()
}
