package admission

import (
	"cmp"
	"log/slog"
	"net"
	"sync"
	"time"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
)

// ConnectionLimits limit the number of open connections on a listener.
type ConnectionLimits struct {
	Total   int
	PerHost int // from one host, except the node's own; default 7/8 of Total, because a fleet may be behind one proxy
	Logger  *slog.Logger

	// Files is a semaphore that listeners share, with an element for each open connection. It may be nil.
	Files chan struct{}
	// Reserved is the number of connections that do not count against Files.
	Reserved int

	Refusals *telemetry.Refusals
	Count    func(n int64) // if not nil, called with 1 when a connection opens and -1 when it closes
}

func (b ConnectionLimits) withDefaults() ConnectionLimits {
	if b.PerHost <= 0 {
		b.PerHost = b.Total - b.Total/8
	}
	if b.Files == nil {
		b.Files = make(chan struct{}, b.Total)
	}
	b.Logger = cmp.Or(b.Logger, slog.Default())
	if b.Count == nil {
		b.Count = func(int64) {}
	}
	return b
}

// LimitConnections returns a listener that immediately closes connections that exceed the limits. A connection uses
// memory before its client is authenticated, and takes a file descriptor that storage and peer connections might
// need.
func LimitConnections(l net.Listener, b ConnectionLimits) net.Listener {
	return &limitedListener{Listener: l, limits: b.withDefaults(), perHost: make(map[string]int)}
}

type limitedListener struct {
	net.Listener
	limits ConnectionLimits

	mu      sync.Mutex
	open    int
	perHost map[string]int // open connections by host
	warned  time.Time      // when a warning about rejections was last logged
	refused int            // connections rejected since that warning
}

// warnInterval is the minimum time between warnings about rejections.
const warnInterval = 10 * time.Second

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		host := hostOf(conn.RemoteAddr())
		if l.add(host) {
			return &countedConn{Conn: conn, remove: sync.OnceFunc(func() { l.remove(host) })}, nil
		}
		_ = conn.Close() // the client has not sent anything yet
	}
}

// hostOf returns the host of an address. It returns "" for loopback and non-TCP addresses, which are exempt from
// the per-host limit.
func hostOf(a net.Addr) string {
	tcp, ok := a.(*net.TCPAddr)
	if !ok || tcp.IP.IsLoopback() {
		return ""
	}
	return tcp.IP.String()
}

func (l *limitedListener) add(host string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open >= l.limits.Total || host != "" && l.perHost[host] >= l.limits.PerHost || !l.takeFile() {
		l.refused++
		l.limits.Refusals.Add(telemetry.LimitConnections, 1)
		if now := time.Now(); now.Sub(l.warned) >= warnInterval {
			l.limits.Logger.Warn("too many client connections; closing new ones. To accept more, raise the memory budget or the open file limit",
				"open", l.open, "from", host, "of_it", l.perHost[host], "refused", l.refused)
			l.warned, l.refused = now, 0
		}
		return false
	}
	l.open++
	l.limits.Count(1)
	if host != "" {
		l.perHost[host]++
	}
	return true
}

func (l *limitedListener) takeFile() bool {
	if l.open < l.limits.Reserved {
		return true
	}
	select {
	case l.limits.Files <- struct{}{}:
		return true
	default:
		return false
	}
}

func (l *limitedListener) remove(host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open--; l.open >= l.limits.Reserved {
		<-l.limits.Files // does not block, because this listener has added an element
	}
	l.limits.Count(-1)
	if host == "" {
		return
	}
	if l.perHost[host]--; l.perHost[host] == 0 {
		delete(l.perHost, host)
	}
}

type countedConn struct {
	net.Conn
	remove func()
}

// CloseWrite is required by certs.Linger.
func (c *countedConn) CloseWrite() error { return certs.CloseWrite(c.Conn) }

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.remove()
	return c.Conn.Close()
}
