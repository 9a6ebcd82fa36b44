package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// startEtcd starts an etcd cluster, which is killed at the end of the test. conf is the client's
// side of TLS, or nil for plain text.
func startEtcd(ctx context.Context, t *testing.T, n int, conf *tls.Config, flags ...string) *daemons.Etcd {
	t.Helper()
	dir := t.TempDir()
	// etcd need not sync its files: the operating system keeps what a killed process has written.
	e, err := daemons.NewEtcd(daemons.BuildForTest(t, daemons.EtcdPackage), dir, n, append(flags, "--unsafe-no-fsync")...)
	testenv.Must(t, err)
	e.UseTLS(conf)
	t.Cleanup(func() {
		if err := e.Stop(); err != nil {
			t.Error(err)
		}
		daemons.PrintLogsIfFailed(t, dir)
	})
	testenv.Must(t, e.Start(ctx))
	return e
}

// onEtcd returns the flags of a coordd that keeps its log in e.
func onEtcd(e *daemons.Etcd, more ...string) []string {
	return append([]string{"--engine", "etcd", "--etcd-endpoints", strings.Join(e.Endpoints(), ",")}, more...)
}

// Eight shell loops increment a counter. Meanwhile the leaders of coordd and of etcd are killed in
// turn, and etcd is compacted again and again.
func TestCounterOnEtcd(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	e := startEtcd(ctx, t, 3, nil)
	c := daemons.StartForTest(t, 3, onEtcd(e)...)

	compacting, stop := context.WithCancel(ctx)
	defer stop()
	compactions := make(chan int, 1)
	go func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		n := 0
		for i := 0; compacting.Err() == nil; i++ {
			if e.Members()[i%len(e.Members())].Compact(compacting) == nil { // a killed member cannot
				n++
			}
			select {
			case <-tick.C:
			case <-compacting.Done():
			}
		}
		compactions <- n
	}()
	killCoordd := func() { killLeader(ctx, t, c) }
	killEtcd := func() { killLeader(ctx, t, e) }
	countDuring(ctx, t, c, killCoordd, killEtcd, killCoordd, killEtcd, killCoordd, killEtcd)
	stop()
	if n := <-compactions; n == 0 {
		t.Error("etcd was never compacted")
	}
}

// Two clusters with different prefixes in one etcd share nothing.
func TestPrefixes(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	e := startEtcd(ctx, t, 1, nil)
	a := daemons.StartForTest(t, 1, onEtcd(e, "--etcd-prefix", "/a/")...)
	b := daemons.StartForTest(t, 1, onEtcd(e, "--etcd-prefix", "/b/")...)
	if id := leaderStatus(ctx, t, a).GetClusterId(); id == leaderStatus(ctx, t, b).GetClusterId() {
		t.Errorf("both clusters have the id %s", id)
	}
	store(ctx, t, a)
	c := dial(ctx, t, b)
	if !isFree(ctx, t, c, "held") {
		t.Error("a lock that is held in one cluster is held in the other")
	}
	if color, ok, err := client.NewMap[string, string](c, "m").LoadContext(ctx, "color"); ok || err != nil {
		t.Errorf("a map of one cluster has %q in the other: %v", color, err)
	}
}

// coordd gives etcd a certificate, a name and a password. It needs no rights outside its prefix.
func TestEtcdWithPassword(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	certs := newCerts(ctx, t)
	conf := certs.open(t, "client-admin").ClientConfig("localhost")
	// At the default cost, a busy machine needs longer to check a password than coordd waits.
	e := startEtcd(ctx, t, 1, conf, "--bcrypt-cost", "4",
		"--cert-file", certs.file("node"), "--key-file", certs.file("node-key"), "--trusted-ca-file", certs.file("ca"), "--client-cert-auth")
	requirePassword(ctx, t, e, conf)

	flags := func(password string) []string {
		file := filepath.Join(t.TempDir(), "password")
		testenv.Must(t, os.WriteFile(file, []byte(password+"\n"), 0o600))
		return onEtcd(e, "--etcd-username", "coordd", "--etcd-password-file", file, "--etcd-trusted-ca-file", certs.file("ca"),
			"--etcd-cert-file", certs.file("client-alice"), "--etcd-key-file", certs.file("client-alice-key"))
	}
	cluster := daemons.StartForTest(t, 1, flags("right")...)
	dial(ctx, t, cluster)
	expectExit(ctx, t, "check --etcd-username and --etcd-password-file", flags("wrong")...)
	expectExit(ctx, t, "grant the user read and write access to the prefix", append(flags("right"), "--etcd-prefix", "/other/")...)

	c, err := clientv3.New(clientv3.Config{Endpoints: e.Endpoints(), TLS: conf, Username: "coordd", Password: "right"})
	testenv.Must(t, err)
	defer c.Close()
	if _, err := c.Compact(ctx, 1); errors.Is(err, rpctypes.ErrPermissionDenied) { // older versions let any user compact
		expectExit(ctx, t, "only users with the role root", append(flags("right"), "--etcd-compact")...)
	}
	member := cluster.Nodes()[0] // can restart even without that permission
	testenv.Must(t, member.Terminate())
	member.Args = append(member.Args, "--etcd-compact")
	testenv.Must(t, member.Start(), member.AwaitReady(ctx))
}

// A node whose user has rights only on the prefix keeps serving while etcd's leader is paused. Another node
// can start in that time.
func TestEtcdMemberPaused(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	e := startEtcd(ctx, t, 3, nil, "--bcrypt-cost", "4")
	leader, err := e.Leader(ctx)
	testenv.Must(t, err)
	requirePassword(ctx, t, e, nil)
	password := filepath.Join(t.TempDir(), "password")
	testenv.Must(t, os.WriteFile(password, []byte("right"), 0o600))
	flags := onEtcd(e, "--etcd-username", "coordd", "--etcd-password-file", password)
	c := dial(ctx, t, daemons.StartForTest(t, 1, flags...), client.WithTTL(time.Hour))
	held := lock(ctx, t, c, "held")

	testenv.Must(t, leader.Signal(syscall.SIGSTOP))
	for range 20 {
		testenv.Must(t, lock(ctx, t, c, "other").Unlock(ctx))
	}
	dial(ctx, t, daemons.StartForTest(t, 1, append(flags, "--etcd-prefix", "/coordd/other/")...))
	testenv.Must(t, held.Err(), held.Unlock(ctx))
}

// requirePassword makes etcd ask for passwords. The user coordd may read and write below /coordd/.
func requirePassword(ctx context.Context, t *testing.T, e *daemons.Etcd, conf *tls.Config) {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: e.Endpoints(), TLS: conf})
	testenv.Must(t, err)
	defer c.Close()
	for _, step := range []func() error{
		func() error { _, err := c.UserAdd(ctx, "root", "root"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := c.UserAdd(ctx, "coordd", "right"); return err },
		func() error { _, err := c.RoleAdd(ctx, "locks"); return err },
		func() error {
			_, err := c.RoleGrantPermission(ctx, "locks", "/coordd/", clientv3.GetPrefixRangeEnd("/coordd/"), clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := c.UserGrantRole(ctx, "coordd", "locks"); return err },
		func() error { _, err := c.AuthEnable(ctx); return err },
	} {
		testenv.Must(t, step())
	}
}

// expectExit starts a node that has to end by itself and log the reason.
func expectExit(ctx context.Context, t *testing.T, reason string, flags ...string) {
	t.Helper()
	n := daemons.NewForTest(t, coorddBinary(t), 1, flags...).Nodes()[0]
	testenv.Must(t, n.Start())
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	code, err := n.AwaitExit(ctx)
	log, read := os.ReadFile(n.LogFile)
	if err := errors.Join(err, read); err != nil {
		t.Error(err)
	}
	if code == 0 || !strings.Contains(string(log), reason) {
		t.Errorf("the node exits with %d, and %q is not in its log:\n%s", code, reason, log)
	}
}

// coordd works on an etcd that was just started with the flags of docs/etcd.md, although this
// has compacted nothing yet. It also works if coordd has to compact etcd.
func TestNewEtcd(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	e := startEtcd(ctx, t, 1, nil, "--auto-compaction-mode", "periodic", "--auto-compaction-retention", "5m")
	c := daemons.StartForTest(t, 1, onEtcd(e)...)
	dial(ctx, t, c)
	if id := leaderStatus(ctx, t, c).GetEngineClusterId(); id == "" || id == "0" {
		t.Errorf("the status has the id %q for the etcd cluster", id)
	}
	dial(ctx, t, daemons.StartForTest(t, 1, onEtcd(e, "--etcd-compact", "--etcd-prefix", "/other/")...))
}

// A node refuses endpoints that point to different etcd clusters.
func TestEndpointsOfTwoEtcds(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	a, b := startEtcd(ctx, t, 1, nil), startEtcd(ctx, t, 1, nil)
	expectExit(ctx, t, "point to different etcd clusters: "+a.Endpoints()[0], "--engine", "etcd",
		"--etcd-endpoints", a.Endpoints()[0]+","+b.Endpoints()[0])
}

// While all of etcd is down, the nodes report it. A hold whose lease ends meanwhile is lost before
// the lock is granted again. A hold with a longer lease survives.
func TestEtcdDownAndBack(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	e := startEtcd(ctx, t, 3, nil)
	c := daemons.StartForTest(t, 3, onEtcd(e)...)
	short := lock(ctx, t, dial(ctx, t, c, client.WithTTL(shortTTL)), "short")
	long := lock(ctx, t, dial(ctx, t, c, client.WithTTL(time.Hour)), "long")
	rival, granted := dial(ctx, t, c), make(chan error, 1)
	go func() {
		h, err := rival.Mutex("short").LockContext(ctx)
		if lost := short.Err(); err == nil && (!errors.Is(lost, client.ErrLost) || h.Token() <= short.Token()) {
			err = fmt.Errorf("token %d was granted after %d, whose holder knows: %w", h.Token(), short.Token(), lost)
		}
		granted <- err
	}()

	for _, m := range e.Members() {
		testenv.Must(t, m.Kill())
	}
	for _, n := range c.Nodes() {
		waitForText(t, "not ready: server: etcd: ", func() string { return fmt.Sprint(n.Ready(ctx)) })
	}
	testenv.Eventually(t, func() error { // status does not wait long for a node
		out, err := run(ctx, t, "--endpoints", c.Target(), "status")
		if err == nil {
			t.Fatalf("status succeeds without etcd:\n%s", out)
		}
		if strings.Count(out, "no: etcd: ") != 3 {
			return fmt.Errorf("status without etcd: %w\n%s", err, out)
		}
		return nil
	})
	<-short.Lost()
	for _, m := range e.Members() {
		testenv.Must(t, m.Start())
	}
	testenv.Must(t, <-granted)
	if err := long.Err(); err != nil || isFree(ctx, t, dial(ctx, t, c), "long") {
		t.Errorf("the hold with a TTL of an hour is lost: %v", err)
	}
	for _, n := range c.Nodes() {
		testenv.Must(t, n.AwaitReady(ctx))
	}
}
