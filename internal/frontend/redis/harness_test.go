package redis

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"coordd.dev/internal/frontend/redis/resp"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/rights"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A node is a single-node cluster with a Redis port, running in a synctest bubble.
type node struct {
	t       *testing.T
	port    *Port
	server  *server.Server
	engine  *heldEngine
	dials   chan net.Conn
	metrics *sdkmetric.ManualReader
	log     testenv.Log // the node's debug log and audit log
}

type options struct {
	credentials bool // see writeCredentials
	tls         *tls.Config
	perClient   admission.Quota
}

func inBubble(t *testing.T, o options, test func(*testing.T, *node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, startNode(t, o)) })
}

func startNode(t *testing.T, o options) *node {
	n := &node{t: t, dials: make(chan net.Conn), metrics: sdkmetric.NewManualReader()}
	logger := slog.New(slog.NewTextHandler(&n.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	meters := sdkmetric.NewMeterProvider(sdkmetric.WithReader(n.metrics))
	cfg := server.Config{
		Replica: replica.New(), NodeID: "n1", ClusterID: "test", Logger: logger, MeterProvider: meters, PerClient: o.perClient,
		Locate: func(context.Context, string) (string, error) { return "n1:7600", nil },
		Dial:   func(context.Context, string) (net.Conn, error) { return nil, errors.New("there is no other node") },
	}
	cfg.Heard = func(string) string { return "" }
	cfg.Ask = func(_ context.Context, address string) (membership.Peer, error) {
		return membership.Peer{NodeID: "n1", ClusterID: "test", Address: address, Member: true, Progress: cfg.Replica.Progress()}, nil
	}
	stream, err := hrafttest.NewNetwork().Stream("n1:7601")
	testenv.Must(t, err)
	stores := new(hrafttest.Disk).Open()
	engine, err := hraft.Open(hraft.Config{
		LocalID: "n1", Machine: cfg.Replica, Stream: stream, LogStore: stores, StableStore: stores, SnapshotStore: stores,
		Bootstrap: []raftstore.Member{{ID: "n1", Address: "n1:7601", Voter: true}}, Logger: slog.New(slog.DiscardHandler),
	})
	testenv.Must(t, err)
	n.engine = &heldEngine{Engine: engine}
	cfg.Log = raftstore.NewLog(n.engine, raftstore.Config{})
	if o.credentials {
		cfg.Rights, err = rights.Open(writeCredentials(t), nil, logger)
		testenv.Must(t, err)
		cfg.Audit, err = audit.Open("stderr", &n.log, false, logger)
		testenv.Must(t, err)
	}
	n.server, err = server.New(cfg)
	testenv.Must(t, err)
	n.port = New(Config{Keys: n.server.Keys(), Credentials: o.credentials, TLS: o.tls, Version: "test", Logger: logger, MeterProvider: meters})
	var serving sync.WaitGroup
	serving.Go(func() { n.port.Serve(&listener{dials: n.dials, closed: make(chan struct{})}) })
	t.Cleanup(func() {
		n.engine.release()
		testenv.Must(t, n.port.Stop(context.Background()), n.server.Stop(context.Background()))
		serving.Wait()
		testenv.Must(t, cfg.Log.Close(), engine.Close(), cfg.Audit.Close())
	})
	<-cfg.Replica.Servable()
	synctest.Wait()
	return n
}

// writeCredentials writes a credentials file in which each principal's token is its name followed by "-secret".
// The token for alice expires after an hour.
func writeCredentials(t *testing.T) string {
	principal := func(name, expires, pattern, verbs string) string {
		return fmt.Sprintf(`{"name": %q, "certificates": [%[1]q], "tokens": [{"sha256": "%x"%s}], "rules": [{"kind": "lock", "name": %q, "verbs": [%s]}]}`,
			name, sha256.Sum256([]byte(name+"-secret")), expires, pattern, verbs)
	}
	text := `{"principals": [` + strings.Join([]string{
		principal("alice", fmt.Sprintf(`, "expires": %q`, time.Now().Add(time.Hour).Format(time.RFC3339)), "job/*", `"read", "acquire"`),
		principal("bob", "", "job/*", `"read", "acquire"`),
		principal("limited", "", "job/*", `"read", "acquire", "admin"]},
			{"kind": "lock", "name": "job/*/prod", "deny": true, "verbs": ["acquire"]},
			{"kind": "lock", "name": "job/*/secret/*", "deny": true, "verbs": ["read", "acquire"]},
			{"kind": "lock", "name": "job/*/shared/*", "deny": true, "verbs": ["admin"`),
		principal("reader", "", "*", `"read"`),
		principal("root", "", "*", `"read", "acquire", "admin"`),
	}, ",") + "]}"
	path := filepath.Join(t.TempDir(), "credentials.json")
	testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// A heldEngine blocks all appends between calls to hold and release.
type heldEngine struct {
	raftstore.Engine
	mu       sync.Mutex
	released chan struct{} // nil unless it is held
}

func (e *heldEngine) hold() {
	synctest.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.released = make(chan struct{})
}

func (e *heldEngine) release() {
	synctest.Wait()
	e.mu.Lock()
	if e.released != nil {
		close(e.released)
		e.released = nil
	}
	e.mu.Unlock()
	synctest.Wait()
}

func (e *heldEngine) Append(ctx context.Context, data []byte) (uint64, []any, error) {
	e.mu.Lock()
	released := e.released
	e.mu.Unlock()
	if released != nil {
		<-released
	}
	return e.Engine.Append(ctx, data)
}

type listener struct {
	net.Listener
	dials  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.dials:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// A duplex is an unbuffered connection that supports half-close. It uses one pipe per direction.
type duplex struct {
	net.Conn
	out net.Conn
}

func (d duplex) Write(p []byte) (int, error)        { return d.out.Write(p) }
func (d duplex) SetWriteDeadline(t time.Time) error { return d.out.SetWriteDeadline(t) }
func (d duplex) CloseWrite() error                  { return d.out.Close() }
func (d duplex) Close() error                       { return errors.Join(d.out.Close(), d.Conn.Close()) }

func (n *node) dialDuplex() duplex {
	clientIn, portOut := net.Pipe()
	portIn, clientOut := net.Pipe()
	n.dials <- duplex{portIn, portOut}
	d := duplex{clientIn, clientOut}
	n.t.Cleanup(func() { _ = d.Close() })
	return d
}

// A client sends commands and checks the lines of the replies.
type client struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func newClient(t *testing.T, conn net.Conn) *client { return &client{conn, t, bufio.NewReader(conn)} }

func (n *node) dial() *client { return newClient(n.t, n.dialDuplex()) }

// login returns a client that is authenticated as this principal.
func (n *node) login(principal string) *client {
	n.t.Helper()
	c := n.dial()
	c.do("AUTH "+principal+"-secret", "+OK")
	return c
}

// encode encodes commands as a client library would. Each command is a string of space-separated words.
func encode(commands ...string) string {
	var w resp.Writer
	for _, command := range commands {
		args := strings.Split(command, " ")
		w.Array(len(args))
		for _, arg := range args {
			w.Bulk(arg)
		}
	}
	return string(w.Bytes())
}

// send sends commands in one write.
func (c *client) send(commands ...string) {
	c.t.Helper()
	c.write(encode(commands...))
}

func (c *client) write(data string) {
	c.t.Helper()
	_, err := io.WriteString(c, data)
	testenv.Must(c.t, err)
}

func (c *client) closeWrite() {
	c.t.Helper()
	testenv.Must(c.t, c.Conn.(interface{ CloseWrite() error }).CloseWrite())
}

// want reads one line for each element of lines, and checks that they match. "..." matches any text.
func (c *client) want(lines ...string) {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // if it fails, so does the read
	for _, want := range lines {
		got, err := c.in.ReadString('\n')
		prefix, suffix, open := strings.Cut(want+"\r\n", "...")
		if err != nil || got != prefix && (!open || !strings.HasPrefix(got, prefix) || !strings.HasSuffix(got, suffix)) {
			c.t.Fatalf("got %.200q, %v; want %.200q", got, err, want)
		}
	}
}

func (c *client) do(command string, lines ...string) {
	c.t.Helper()
	c.send(command)
	c.want(lines...)
}

// wantEnd checks that the port closes the connection without another reply.
func (c *client) wantEnd() {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // fails if the connection is already closed
	if rest, err := io.ReadAll(c.in); len(rest) > 0 || err != nil {
		c.t.Fatalf("got %.200q, %v; want the end of the connection", rest, err)
	}
}

// count returns the value of a counter, or the number of values in a histogram. attributes has the form "a=1,b=2".
func (n *node) count(name, attributes string) (count int64) {
	n.t.Helper()
	synctest.Wait()
	var all metricdata.ResourceMetrics
	testenv.Must(n.t, n.metrics.Collect(n.t.Context(), &all))
	add := func(m metricdata.Metrics, set attribute.Set, value int64) {
		if m.Name == name && set.Encoded(attribute.DefaultEncoder()) == attributes {
			count += value
		}
	}
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			switch data := m.Data.(type) {
			case metricdata.Sum[int64]:
				for _, p := range data.DataPoints {
					add(m, p.Attributes, p.Value)
				}
			case metricdata.Histogram[float64]:
				for _, p := range data.DataPoints {
					add(m, p.Attributes, int64(p.Count))
				}
			}
		}
	}
	return count
}

func (n *node) wantConnections(want int64) {
	n.t.Helper()
	if got := n.count("coord.redis.connections", ""); got != want {
		n.t.Fatalf("the port has %d connections, want %d", got, want)
	}
}

// logged returns the node's log after background work has settled.
func (n *node) logged() string {
	synctest.Wait()
	return n.log.String()
}
