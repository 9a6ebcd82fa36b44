package redis

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/metric"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/keys"
)

const (
	acceptBackoff = 50 * time.Millisecond // backoff after an Accept error, such as running out of file descriptors
	stopGrace     = time.Second           // how long a running command has to reply during shutdown
	warnInterval  = time.Minute           // minimum time between warnings about HTTP requests
)

// Config configures a Port.
type Config struct {
	Keys *keys.Service

	// Credentials specifies that Keys serves only authenticated clients. If it is set, the port applies
	// stricter size and time limits to a connection until the client authenticates.
	Credentials bool

	TLS        *tls.Config       // nil: plaintext
	Handshaker *certs.Handshaker // default: one handshake at a time
	Version    string            // coordd's version, for INFO

	Logger        *slog.Logger         // default slog.Default
	MeterProvider metric.MeterProvider // default: OpenTelemetry's global provider
}

// A Port serves Redis clients.
type Port struct {
	cfg      Config
	commands commandTable
	scripts  scriptCache
	metrics  *telemetry.Redis
	started  time.Time

	lastID  atomic.Int64 // the most recently assigned connection id
	conns   connSet
	failing atomic.Bool  // the node has not been ready for failAfter
	warned  atomic.Int64 // Unix time of the last warning about an HTTP request

	stopping context.Context //nolint:containedctx // cancelled when Stop begins; connections register with it
	closing  context.Context //nolint:containedctx // cancelled when the grace period for commands is over
	stop     context.CancelFunc
	closeAll context.CancelFunc

	mu      sync.Mutex // prevents a call to Serve from starting concurrently with Stop
	serving sync.WaitGroup
}

// New returns a Port. Call Serve to accept connections, and Stop to close them.
func New(cfg Config) *Port {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Handshaker == nil {
		cfg.Handshaker = certs.NewHandshaker(1)
	}
	p := &Port{cfg: cfg, commands: newCommandTable(), metrics: telemetry.NewRedis(cfg.MeterProvider), started: time.Now()}
	p.stopping, p.stop = context.WithCancel(context.Background())
	p.closing, p.closeAll = context.WithCancel(context.Background())
	return p
}

// Serve serves the connections that l accepts, until Stop is called or l is closed. It closes l, and returns when all
// its connections are closed. Idle connections stay open, so l should turn on TCP keep-alive, as net.Listen does.
func (p *Port) Serve(l net.Listener) {
	defer l.Close()
	p.mu.Lock()
	if p.stopping.Err() != nil {
		p.mu.Unlock()
		return
	}
	p.serving.Add(1)
	p.mu.Unlock()
	defer p.serving.Done()

	monitoring, endMonitor := context.WithCancel(p.stopping)
	defer endMonitor()
	p.serving.Go(func() { p.monitor(monitoring) })

	var conns sync.WaitGroup
	defer conns.Wait()
	defer context.AfterFunc(p.stopping, func() { _ = l.Close() })()
	for p.stopping.Err() == nil {
		raw, err := l.Accept()
		switch {
		case err == nil:
			conns.Go(func() { p.serveConn(raw) })
		case errors.Is(err, net.ErrClosed):
			return
		default:
			time.Sleep(acceptBackoff)
		}
	}
}

// Stop closes the listeners and all connections. Running commands get one second to reply. Stop then waits,
// until ctx is done, for commands that are still blocked on the cluster. Those commands finish when the server
// stops, if not before.
func (p *Port) Stop(ctx context.Context) error {
	p.mu.Lock()
	p.stop()
	p.mu.Unlock()
	defer p.closeAll()
	defer time.AfterFunc(stopGrace, p.closeAll).Stop()
	done := make(chan struct{})
	go func() { // exits when the last call to Serve returns
		p.serving.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for Redis commands to finish: %w", context.Cause(ctx))
	}
}

func (p *Port) serveConn(raw net.Conn) {
	p.metrics.AddConnections(1)
	defer p.metrics.AddConnections(-1)
	defer raw.Close()
	if p.cfg.TLS == nil {
		newConn(p, raw, raw, nil).serve()
		return
	}
	secured, _, err := p.cfg.Handshaker.Handshake(p.stopping, raw, p.cfg.TLS)
	if err != nil {
		p.rejectHandshake(raw, err)
		return
	}
	state := secured.ConnectionState()
	newConn(p, raw, secured, &state).serve()
}

// rejectHandshake tells a client why its TLS handshake failed.
func (p *Port) rejectHandshake(raw net.Conn, err error) {
	p.cfg.Logger.Debug("the TLS handshake of a Redis client failed", "client", raw.RemoteAddr(), "err", err)
	if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
		_ = raw.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, _ = raw.Write([]byte("-" + errNeedsTLS + "\r\n")) // the connection is closed in any case
	}
	certs.Linger(raw)
}

// warnAboutHTTP logs that a client has sent an HTTP request. It logs at most once per warnInterval.
func (p *Port) warnAboutHTTP(client net.Addr) {
	now, last := time.Now(), p.warned.Load()
	if now.Sub(time.Unix(last, 0)) >= warnInterval && p.warned.CompareAndSwap(last, now.Unix()) {
		p.cfg.Logger.Warn("closed a connection to the Redis port that sent an HTTP request: it may come from a web page, "+
			"or from a program that should use the client port", "client", client)
	}
}
