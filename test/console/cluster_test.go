//go:build chromium

package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// The principals of a cluster with credentials. The first two may do everything.
const (
	operator = "oncall"   // signs in to the console
	programs = "programs" // the clients
	reader   = "reader"   // may read media/*, and the queue of emails without its dead letters
)

// A cluster is three nodes, and the clients that a test runs against them. The end of the test stops all.
type cluster struct {
	*daemons.Cluster
	t      testing.TB
	ctx    context.Context // ends with the test
	dir    string
	tokens map[string]string // by principal; nil without credentials
	ttl    time.Duration     // of new clients; long, so that leases outlast a busy machine, and renewals cost little

	clients []*client.Client
	calls   sync.WaitGroup // goroutines that end with ctx
}

// startCluster starts a cluster whose console needs no sign-in.
func startCluster(t testing.TB) *cluster {
	t.Helper()
	c := newCluster(t)
	c.start()
	return c
}

// startClusterWithCredentials starts a cluster with a credentials file, and an audit log on each node.
func startClusterWithCredentials(t testing.TB) *cluster {
	t.Helper()
	c := newCluster(t)
	c.tokens = map[string]string{operator: rand.Text(), programs: rand.Text(), reader: rand.Text()}
	c.writeCredentials()
	testenv.Must(t, os.WriteFile(c.file("token"), []byte(c.tokens[programs]), 0o600))
	for _, n := range c.Nodes() {
		n.Args = append(n.Args, "--credentials-file", c.file("credentials.json"), "--audit-log", c.file(n.Name+".audit"))
	}
	c.start()
	return c
}

func newCluster(t testing.TB) *cluster {
	t.Helper()
	_, err := findChromium()
	need(t, err, "install the package chromium, or set CHROMIUM to the path of the browser")
	c := &cluster{t: t, ctx: t.Context(), dir: t.TempDir(), ttl: time.Hour}
	c.Cluster, err = daemons.New(daemons.BuildForTest(t, daemons.CoorddPackage), c.dir, 3)
	testenv.Must(t, err)
	return c
}

func (c *cluster) start() {
	c.t.Helper()
	testenv.Must(c.t, c.Start(c.ctx))
	c.t.Cleanup(func() {
		for _, cl := range c.clients {
			c.calls.Go(func() { _ = cl.Close() }) // always nil
		}
		c.calls.Wait()
		testenv.Must(c.t, c.Stop())
	})
}

func (c *cluster) file(name string) string { return filepath.Join(c.dir, name) }

// writeCredentials replaces the credentials file by one with c.tokens.
func (c *cluster) writeCredentials() {
	c.t.Helper()
	var principals []string
	for name, token := range c.tokens {
		rules := `{"kind": "*", "name": "*", "verbs": ["admin"]}`
		if name == reader {
			rules = `{"kind": "*", "name": "media/*", "verbs": ["read"]}, {"kind": "channel", "name": "emails", "verbs": ["read"]}`
		}
		principals = append(principals, fmt.Sprintf(
			`{"name": %q, "tokens": [{"sha256": "%x"}], "rules": [%s], "quota": {"channel_bytes": "80KiB"}}`,
			name, sha256.Sum256([]byte(token)), rules))
	}
	testenv.Must(c.t, os.WriteFile(c.file("new.json"), []byte(`{"principals": [`+strings.Join(principals, ",")+`]}`), 0o600))
	testenv.Must(c.t, os.Rename(c.file("new.json"), c.file("credentials.json")))
}

// awaitAudit waits until the audit log of some node says that the operator was allowed to call a method
// for a resource whose name ends as given.
func (c *cluster) awaitAudit(method, resource string) {
	c.t.Helper()
	eventually(c.t, func() error {
		var all string
		for _, n := range c.Nodes() {
			log, err := os.ReadFile(c.file(n.Name + ".audit"))
			testenv.Must(c.t, err)
			all += string(log)
		}
		for line := range strings.Lines(all) {
			var e struct{ Principal, Method, Resource, Decision string }
			if json.Unmarshal([]byte(line), &e) == nil && e.Principal == operator && e.Decision == "allowed" &&
				strings.Contains(e.Method, method) && strings.HasSuffix(e.Resource, resource) {
				return nil
			}
		}
		return fmt.Errorf("the audit logs have no %s of %s by %s:\n%s", method, resource, operator, all)
	})
}

// withToken returns a context for asking nodes for their status.
func (c *cluster) withToken() context.Context {
	if c.tokens == nil {
		return c.ctx
	}
	return metadata.AppendToOutgoingContext(c.ctx, "authorization", "Bearer "+c.tokens[programs])
}

func (c *cluster) leader() *daemons.Node {
	c.t.Helper()
	n, err := c.Leader(c.withToken())
	testenv.Must(c.t, err)
	return n
}

func (c *cluster) follower() *daemons.Node {
	c.t.Helper()
	if c.leader() == c.Nodes()[0] {
		return c.Nodes()[1]
	}
	return c.Nodes()[0]
}

// dial returns a client that appears as a process of its own on the given host.
func (c *cluster) dial(name, host string) *client.Client {
	c.t.Helper()
	pid := 1200 + 379*len(c.clients)%8000
	options := []client.Option{
		client.WithName(name), client.WithMetadata("host", host), client.WithMetadata("pid", strconv.Itoa(pid)), client.WithTTL(c.ttl),
	}
	if c.tokens != nil {
		options = append(options, client.WithCredentialsFile(c.file("token")))
	}
	ctx, cancel := context.WithTimeout(c.ctx, patience)
	defer cancel()
	cl, err := client.Dial(ctx, c.Target(), options...)
	testenv.Must(c.t, err)
	c.clients = append(c.clients, cl)
	return cl
}

// lock takes a free lock.
func (c *cluster) lock(cl *client.Client, name, note string) *client.Hold {
	c.t.Helper()
	h, err := cl.Mutex(name, client.WithNote(note)).LockContext(c.ctx)
	testenv.Must(c.t, err)
	return h
}

// enqueue lets cl wait for a lock, without the context of any hold, and returns when it is in the queue.
// The channel gets the hold if the wait succeeds.
func (c *cluster) enqueue(cl *client.Client, name, note string) <-chan *client.Hold {
	c.t.Helper()
	before, err := cl.Describe(c.ctx, client.KindLock, name)
	testenv.Must(c.t, err)
	granted := make(chan *client.Hold, 1)
	c.calls.Go(func() {
		if h, err := cl.Mutex(name, client.WithNote(note)).LockContext(c.ctx); err == nil {
			granted <- h
		}
	})
	c.awaitWaiting(cl, client.KindLock, name, before.Waiting+1)
	return granted
}

// repeat calls step again and again in a goroutine, until the test ends.
func (c *cluster) repeat(step func() error) {
	c.calls.Go(func() {
		for c.ctx.Err() == nil {
			if err := step(); err != nil && c.ctx.Err() == nil {
				c.t.Errorf("a client: %v", err)
				return
			}
		}
	})
}

// awaitWaiting waits until n calls wait for an object.
func (c *cluster) awaitWaiting(cl *client.Client, kind client.Kind, name string, n int) {
	c.t.Helper()
	eventually(c.t, func() error {
		d, err := cl.Describe(c.ctx, kind, name)
		if err == nil && d.Waiting != n {
			err = fmt.Errorf("%d calls wait for %s, want %d", d.Waiting, name, n)
		}
		return err
	})
}

// awaitCycle waits until every node marks a cycle, which must have lasted a while for that.
func (c *cluster) awaitCycle() {
	c.t.Helper()
	for _, n := range c.Nodes() {
		conn, err := grpc.NewClient(n.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
		testenv.Must(c.t, err)
		eventually(c.t, func() error {
			r, err := coordv1.NewOverviewServiceClient(conn).GetContention(c.withToken(), &coordv1.GetContentionRequest{})
			if err == nil && r.GetCycles() == 0 {
				err = fmt.Errorf("%s marks no cycle", n.Name)
			}
			return err
		})
		testenv.Must(c.t, conn.Close())
	}
}

// awaitReplication waits until every node that runs has applied what the leader has applied. A console
// shows the state of its own node, so a page that is loaded earlier may lack the latest changes.
func (c *cluster) awaitReplication() {
	c.t.Helper()
	leader, err := c.leader().AwaitStatus(c.withToken())
	testenv.Must(c.t, err)
	for _, n := range c.Nodes() {
		eventually(c.t, func() error {
			if n.PID() == 0 {
				return nil
			}
			st, err := n.Status(c.withToken())
			if err == nil && st.GetAppliedIndex() < leader.GetAppliedIndex() {
				err = fmt.Errorf("%s has applied %d of %d entries", n.Name, st.GetAppliedIndex(), leader.GetAppliedIndex())
			}
			return err
		})
	}
}

// receive waits for a value from ch, or for its closing.
func receive[T any](t testing.TB, ch <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(patience):
		t.Fatalf("waited %v for %s", patience, what)
		panic("unreachable")
	}
}
