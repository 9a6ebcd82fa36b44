package certs

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"sync"
	"time"
)

// maxExpiryWarning caps the warning period. A renewal is never considered overdue while the certificate has more than
// this much time left.
const maxExpiryWarning = 14 * 24 * time.Hour

// A Validity is the validity period of the certificate that expires first in a chain.
type Validity struct{ NotBefore, NotAfter time.Time }

// Lifetime returns the length of the period.
func (v Validity) Lifetime() time.Duration { return v.NotAfter.Sub(v.NotBefore) }

// Expired reports whether the period is over.
func (v Validity) Expired() bool { return time.Now().After(v.NotAfter) }

// RenewalOverdue reports whether less than a sixth of the lifetime, and less than 14 days, is left. By
// default, cert-manager renews a certificate when a third is left and SPIRE when half is left, so neither
// triggers this. The CoorddCertificateExpires alert uses the same threshold.
func (v Validity) RenewalOverdue() bool {
	return time.Until(v.NotAfter) < min(v.Lifetime()/6, maxExpiryWarning)
}

// validityOf returns the validity of the chain that remains valid the longest.
func validityOf(chains [][]*x509.Certificate) (v Validity) {
	for _, chain := range chains {
		// On a tie, MinFunc returns the leaf. This happens if the issuer capped the leaf at the CA's own expiry.
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(v.NotAfter) {
			v = Validity{first.NotBefore, first.NotAfter}
		}
	}
	return v
}

// CloseOnExpiry returns a listener that closes each connection when the client's certificate or one of
// its CAs expires. TLS itself checks certificates only during the handshake.
//
// The connections must be passed to [tls.Server] or a [Handshaker] without further wrapping, together with a
// configuration from [Source.ServerConfig]. Connections without a client certificate are not affected.
func CloseOnExpiry(l net.Listener) net.Listener { return expiringListener{l} }

type expiringListener struct{ net.Listener }

// Accept implements net.Listener.
func (l expiringListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &expiringConn{Conn: conn}, nil
}

// clockCheckInterval limits how long a connection outlives its certificate after the wall clock jumps
// forward, which timers do not notice.
const clockCheckInterval = time.Minute

type expiringConn struct {
	net.Conn

	mu     sync.Mutex
	timer  *time.Timer // nil until a client certificate is verified
	closed bool
}

// verified is the connection's [tls.Config.VerifyConnection] callback.
func (c *expiringConn) verified(state tls.ConnectionState) error {
	if len(state.VerifiedChains) > 0 {
		c.closeAfter(validityOf(state.VerifiedChains))
	}
	return nil
}

func (c *expiringConn) closeAfter(v Validity) {
	if v.Expired() {
		_ = c.Close() // the server notices on its next read or write
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		left := min(time.Until(v.NotAfter), clockCheckInterval) + time.Nanosecond // NotAfter is inclusive
		c.timer = time.AfterFunc(left, func() { c.closeAfter(v) })
	}
}

// Close implements net.Conn.
func (c *expiringConn) Close() error {
	c.mu.Lock()
	c.closed = true
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}

// CloseWrite half-closes the connection, for [Linger] and HTTP servers.
func (c *expiringConn) CloseWrite() error { return CloseWrite(c.Conn) }
