package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/hraft/hrafttest"
)

const shopPod = "system:serviceaccount:shop:web"

// A jwtCluster is a cluster that trusts a local issuer, with no tolerance for clock skew.
type jwtCluster struct {
	t         *testing.T
	dir       string
	network   *hrafttest.Network
	issuer    *oidctest.Issuer
	nodes     []*process // the leader comes first
	clientLog *testenv.Log
}

func withJWTCluster(t *testing.T, size int, test func(*testing.T, *jwtCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &jwtCluster{t: t, dir: t.TempDir(), network: hrafttest.NewNetwork(), issuer: oidctest.New("https://issuer"), clientLog: new(testenv.Log)}
		l, err := c.network.Listen("issuer:443")
		testenv.Must(c.t, err)
		t.Cleanup(c.issuer.Serve(l, c.issuer))
		c.write("ca.pem", string(c.issuer.CA))
		file := c.write("credentials.json", `{"issuers": [{"name": "k8s", "url": "https://issuer", "ca_file": "ca.pem", "audience": "coordd", "clock_skew": "0s"}],
			"principals": [{"name": "shop", "workloads": [{"issuer": "k8s", "claims": {"sub": "system:serviceaccount:shop:*"}}],
			"rules": [{"kind": "*", "name": "*", "verbs": ["admin"]}]}]}`)
		for i := range size {
			cfg := memoryConfig(t, 11+i)
			cfg.CredentialsFile, cfg.AuditLog, cfg.AuditAll, cfg.LogLevel = file, filepath.Join(c.dir, cfg.Name), true, slog.LevelDebug
			if size > 1 {
				cfg.Join, cfg.BootstrapExpect = []string{"127.0.0.11:2", "127.0.0.12:2"}, size
			}
			c.nodes = append(c.nodes, startInMemory(t, c.network, cfg))
		}
		for _, p := range c.nodes {
			p.awaitReady(t)
		}
		st, err := coordv1.NewClusterServiceClient(c.nodes[0].dial(t)).Status(c.asShop(), &coordv1.StatusRequest{})
		if testenv.Must(c.t, err); !st.GetLeading() {
			slices.Reverse(c.nodes)
		}
		test(t, c)
	})
}

func (c *jwtCluster) wantText(got, want string) {
	c.t.Helper()
	if !strings.Contains(got, want) || strings.Contains(got, "eyJhbGci") {
		c.t.Errorf("want %q and no token in:\n%.3000s", want, got)
	}
}

func (c *jwtCluster) write(name, content string) string {
	path := filepath.Join(c.dir, name)
	testenv.Must(c.t, os.WriteFile(path+".new", []byte(content), 0o600))
	testenv.Must(c.t, os.Rename(path+".new", path))
	return path
}

func (c *jwtCluster) asShop() context.Context {
	return metadata.AppendToOutgoingContext(c.t.Context(), "authorization", "Bearer "+c.issuer.Token(shopPod, time.Hour, nil))
}

func (c *jwtCluster) dial(token string) (*client.Client, error) {
	cl, err := client.Dial(c.t.Context(), c.nodes[0].clientAddress, client.WithCredentialsFile(c.write("token", token)),
		client.WithLogger(slog.New(slog.NewTextHandler(c.clientLog, nil))),
		client.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return c.nodes[0].connect(ctx, "tcp", address)
		}))
	if err == nil {
		c.t.Cleanup(func() { _ = cl.Close() })
	}
	return cl, err
}

// lock acquires a lock with a token that expires after 10 s.
func (c *jwtCluster) lock() (*client.Client, *client.Hold) {
	cl, err := c.dial(c.issuer.Token(shopPod, 10*time.Second, nil))
	testenv.Must(c.t, err)
	hold, err := cl.Mutex("m").LockContext(c.t.Context())
	testenv.Must(c.t, err)
	return cl, hold
}

// renewTokens keeps the token file fresh for the given time.
func (c *jwtCluster) renewTokens(d time.Duration) {
	for range d / (5 * time.Second) {
		c.write("token", c.issuer.Token(shopPod, 10*time.Second, nil))
		time.Sleep(5 * time.Second)
	}
}

// present sends a token to the JSON API, the console and the Redis port, and returns their responses.
func (c *jwtCluster) present(p *process, token string) []string {
	jar, _ := cookiejar.New(nil)
	browser := http.Client{Jar: jar, Transport: &http.Transport{DialContext: p.connect, DisableKeepAlives: true}}
	send := func(method, address, body string, header http.Header) string {
		req, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+address, strings.NewReader(body))
		testenv.Must(c.t, err)
		req.Header = header
		resp, err := browser.Do(req)
		testenv.Must(c.t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		testenv.Must(c.t, err)
		return resp.Status + "\n" + string(text)
	}
	signIn := p.cfg.ListenAdmin + "/console/signin"
	csrf := regexp.MustCompile(`name="csrf" value="([^"]+)"`).FindStringSubmatch(send("GET", signIn, "", http.Header{}))[1]
	redis, err := p.connect(c.t.Context(), "tcp", p.cfg.ListenRedis)
	testenv.Must(c.t, err)
	defer redis.Close()
	fmt.Fprintf(redis, "*2\r\n$4\r\nAUTH\r\n$%d\r\n%s\r\n", len(token), token)
	reply, err := bufio.NewReader(redis).ReadString('\n')
	testenv.Must(c.t, err)
	return []string{
		send("GET", p.clientAddress+"/v1/sessions", "", http.Header{"Authorization": {"Bearer " + token}}),
		send("POST", signIn, url.Values{"csrf": {csrf}, "token": {token}}.Encode(), http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}),
		reply,
	}
}

func TestJWTOnEveryPort(t *testing.T) {
	withJWTCluster(t, 2, func(t *testing.T, c *jwtCluster) {
		leader, follower := c.nodes[0], c.nodes[1]
		large := c.issuer.Token(shopPod, time.Hour, oidctest.Claims{"padding": strings.Repeat("x", 5800)})
		c.issuer.Down.Store(true)
		stranger := c.issuer.Token("system:serviceaccount:other:web", time.Hour, nil)
		for token, want := range map[string][]string{
			large:    {"200 OK", "Sign out", "+OK", ""},
			stranger: {"401 Un", "403 For", "-WRONGPASS ", "no principal has a matching workload"},
			oidctest.New(c.issuer.URL).Token(shopPod, time.Hour, nil): {"503 Service", "403 For", "-LOADING ", "cannot fetch the keys of issuer k8s"},
		} {
			for i, got := range c.present(follower, token) {
				c.wantText(got, want[i])
				c.wantText(got, want[3])
			}
			_, err := c.dial(token)
			c.wantText(fmt.Sprint(err), want[3])
			if (err == nil) != (token == large) || errors.Is(err, client.ErrForbidden) != (token == stranger) || strings.Contains(fmt.Sprint(err), "coordd dev") {
				t.Errorf("Dial: %v", err)
			}
		}

		forged := metadata.AppendToOutgoingContext(c.asShop(), "coordd-workload", "forged", "coordd-mapping", "forged")
		for _, p := range c.nodes {
			right, err := coordv1.NewInspectServiceClient(p.dial(t)).CheckRight(forged, &coordv1.CheckRightRequest{Verb: "read", Resource: "lock"})
			testenv.Must(c.t, err)
			c.wantText(right.GetReason(), "workload k8s:"+shopPod+` matches line 2 [sub="system:serviceaccount:shop:*"]`)
			c.wantText(p.log.String(), "cannot fetch the keys of a token issuer")
		}
		synctest.Wait()
		audit, err := os.ReadFile(leader.cfg.AuditLog)
		testenv.Must(c.t, err)
		c.wantText(string(audit), `"principal":"","workload":"k8s:system:serviceaccount:other:web"`)
		if !regexp.MustCompile(`"principal":"shop","workload":"k8s:` + shopPod + `".*"via"`).Match(audit) {
			t.Errorf("no forwarded call names the workload:\n%s", audit)
		}

		leader.logger.Info("careless", "value", large)
		var archive []byte
		stream, err := coordv1.NewClusterServiceClient(leader.dial(t)).CollectDebug(c.asShop(), &coordv1.CollectDebugRequest{})
		for err == nil {
			var part *coordv1.CollectDebugResponse
			part, err = stream.Recv()
			archive = append(archive, part.GetData()...)
		}
		c.wantText(string(archive), "careless value=(hidden)")
	})
}

func TestRoutineJWTExpiryGoesUnnoticed(t *testing.T) {
	withJWTCluster(t, 1, func(t *testing.T, c *jwtCluster) {
		cl, hold := c.lock()
		m, changes := client.NewMap[string, int](cl, "map"), make(chan int, 100)
		go func() { // exits with the test
			for event := range m.Watch(t.Context(), 0) { //nolint:errcheck // after an error, the test misses a change
				changes <- event.Value
			}
		}()
		for i := 1; i <= 30; i++ {
			c.renewTokens(10 * time.Second)
			if i%2 == 0 { // shares a stream whose token has expired
				other, err := cl.NewSession(t.Context())
				testenv.Must(c.t, err)
				defer other.Close()
			}
			m.Store("key", i)
			for got := 0; got != i; {
				got = <-changes
			}
		}
		testenv.Must(c.t, hold.Unlock(t.Context()))
		if log := c.clientLog.String(); log != "" {
			t.Errorf("the client logged:\n%.2000s", log)
		}
	})
}

func TestHolderLearnsThatItsJWTExpired(t *testing.T) {
	withJWTCluster(t, 1, func(_ *testing.T, c *jwtCluster) {
		_, hold := c.lock()
		<-hold.Context().Done()
		c.wantText(context.Cause(hold.Context()).Error(), "it expired at")
		first, _, _ := strings.Cut(c.clientLog.String(), "\n")
		c.wantText(first, "it expired at")
	})
}

func TestClientAvoidsLeaderThatLacksItsKey(t *testing.T) {
	withJWTCluster(t, 2, func(t *testing.T, c *jwtCluster) {
		_, hold := c.lock()
		host, _, _ := net.SplitHostPort(c.nodes[0].clientAddress)
		c.network.Refuse(host, "issuer")
		c.issuer.Rotate()
		c.renewTokens(2 * time.Minute)
		testenv.Must(c.t, hold.Unlock(t.Context()))
	})
}

func TestHolderLearnsThatItsJWTCannotBeVerified(t *testing.T) {
	withJWTCluster(t, 1, func(_ *testing.T, c *jwtCluster) {
		_, hold := c.lock()
		c.issuer.Down.Store(true)
		c.issuer.Rotate()
		c.renewTokens(time.Minute)
		c.wantText(fmt.Sprint(hold.Err()), "cannot fetch the keys of issuer k8s")
	})
}
