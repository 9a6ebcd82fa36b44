package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv/ports"
)

// testTimeout bounds everything that a test waits for.
const testTimeout = time.Minute

// A logBuffer collects a log, and lets tests wait for text in it.
type logBuffer struct {
	mu      sync.Mutex
	text    strings.Builder
	written chan struct{} // closed by the next write
}

func newLogBuffer() *logBuffer { return &logBuffer{written: make(chan struct{})} }

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text.Write(p)
	close(l.written)
	l.written = make(chan struct{})
	return len(p), nil
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// await waits until the log contains the text.
func (l *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	timeout := time.After(testTimeout)
	for {
		l.mu.Lock()
		log, written := l.text.String(), l.written
		l.mu.Unlock()
		if strings.Contains(log, text) {
			return
		}
		select {
		case <-written:
		case <-timeout:
			t.Fatalf("the log never contains %q:\n%s", text, log)
		}
	}
}

// A process is a running node with its log.
type process struct {
	*Node
	log    *logBuffer
	cancel context.CancelFunc
	ended  chan error
}

// startNode runs a node on ports that are already open.
func startNode(t *testing.T, cfg Config, ports *Ports) *process {
	t.Helper()
	p := &process{log: newLogBuffer(), ended: make(chan error, 1)}
	n, err := New(cfg, ports, cfg.Logger(p.log))
	if err != nil {
		t.Fatal(err)
	}
	p.Node = n
	ctx, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	go func() { p.ended <- n.Run(ctx) }()
	t.Cleanup(func() { p.stop(t) })
	return p
}

// stop stops the node. It may be called again.
func (p *process) stop(t *testing.T) {
	t.Helper()
	p.cancel()
	if err, ok := <-p.ended; ok {
		close(p.ended)
		if err != nil {
			t.Errorf("node %s: %v", p.cfg.Name, err)
		}
	}
	if t.Failed() {
		t.Logf("log of %s:\n%s", p.cfg.Name, p.log)
	}
}

func (p *process) awaitReady(t *testing.T) {
	t.Helper()
	select {
	case <-p.Ready():
	case err := <-p.ended:
		p.ended <- err // for stop
		t.Fatalf("node %s ended: %v\n%s", p.cfg.Name, err, p.log)
	case <-time.After(testTimeout):
		t.Fatalf("node %s never got ready: %v\n%s", p.cfg.Name, p.health.ready(), p.log)
	}
}

// eventually calls check until it succeeds. During an election no node may be ready, and the nodes
// may name different leaders.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(testTimeout)
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("after %v: %v", testTimeout, err)
		}
	}
}

// get sends a request to the admin port. It tries again if the port closes the connection, because
// a busy machine was too slow.
func (p *process) get(t *testing.T, path string) (code int, body string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, func() error {
		r, err := client.Get("http://" + p.ports.Admin.Addr().String() + path)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		code, body = r.StatusCode, string(b)
		return err
	})
	return code, body
}

// getReady waits until /readyz reports that the node is ready.
func (p *process) getReady(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		if code, body := p.get(t, "/readyz"); code != http.StatusOK || body != "ok\n" {
			return fmt.Errorf("node %s is %d: %s", p.cfg.Name, code, body)
		}
		return nil
	})
}

func (p *process) status(t *testing.T) (got *coordv1.StatusResponse) {
	t.Helper()
	conn, err := grpc.NewClient(p.clientAddress, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	eventually(t, func() error {
		got, err = coordv1.NewClusterServiceClient(conn).Status(t.Context(), &coordv1.StatusRequest{})
		return err
	})
	return got
}

// localConfig returns a configuration with reserved ports of this machine, which it opens. A node
// that is started again has the same ports.
func localConfig(t *testing.T, name string) (Config, *Ports) {
	t.Helper()
	block, err := ports.Reserve(3)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := block.Close(); err != nil {
			t.Error(err)
		}
	})
	addresses := block.Addresses()
	cfg := Config{
		Name: name, DataDir: filepath.Join(t.TempDir(), "data"), Engine: "raft", LogFormat: "text",
		ListenClient: addresses[0], ListenPeer: addresses[1], ListenAdmin: addresses[2],
		DiskStallLimit: testTimeout, // other tests use the disk too
	}
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	return cfg, openPorts(t, cfg)
}

func openPorts(t *testing.T, cfg Config) *Ports {
	t.Helper()
	ports, err := cfg.Listen()
	if err != nil {
		t.Fatal(err)
	}
	return ports
}

func closePorts(t *testing.T, ports ...*Ports) {
	t.Helper()
	for _, l := range ports {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

// threeConfigs returns the configurations of three nodes that form a cluster.
func threeConfigs(t *testing.T) ([]Config, []*Ports) {
	t.Helper()
	cfgs, ports, join := make([]Config, 3), make([]*Ports, 3), make([]string, 3)
	for i := range cfgs {
		cfgs[i], ports[i] = localConfig(t, fmt.Sprintf("n%d", i+1))
		join[i] = cfgs[i].ListenPeer
	}
	for i := range cfgs {
		cfgs[i].Join, cfgs[i].BootstrapExpect = join, 3
	}
	return cfgs, ports
}
