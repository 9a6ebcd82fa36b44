package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"
)

const (
	// connectTimeout is how long a slow connection attempt is kept. It matches gRPC's own limit.
	connectTimeout = 20 * time.Second

	// reuseTime is how long consecutive searches share a link to a node that has no leader. This avoids
	// a storm of TLS handshakes during an election.
	reuseTime = time.Second
)

// A connector opens links for callers that can wait only briefly, such as the leader search.
//
// An unreachable node must not delay a failover, but it looks just like a node behind a slow name
// server or network. When a caller times out, the connector therefore lets the attempt continue, and
// offers it to later callers. Each of them also makes a new attempt: after an outage, that succeeds
// sooner than an old attempt whose retransmissions have backed off.
type connector struct {
	network network

	mu   sync.Mutex
	kept map[string]keptLink // by address
}

// A keptLink is a link that nobody is using. It might still be connecting.
type keptLink struct {
	link   *link
	expiry *time.Timer // closes the link
}

// connect returns a link whose connection attempt has finished. If the attempt failed, calls on the
// link report why. If no attempt finishes in time, connect returns errSilentEndpoint.
func (c *connector) connect(ctx context.Context, addr string, timeout time.Duration) (*link, error) {
	old := c.take(addr)
	if old != nil && old.cc.GetState() == connectivity.Ready {
		return old, nil
	}
	fresh, err := c.network.link(addr)
	if err != nil { // the address is invalid, so old is nil
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	var racing sync.WaitGroup
	if old != nil {
		racing.Go(func() {
			if old.awaitConnection(ctx) && old.cc.GetState() == connectivity.Ready {
				cancel()
			}
		})
	}
	finished := fresh.awaitConnection(ctx)
	cancel()
	racing.Wait()
	if finished {
		if old != nil {
			old.close()
		}
		return fresh, nil
	}
	fresh.slow = errors.Is(ctx.Err(), context.DeadlineExceeded)
	defer c.release(fresh, 0) // last, because the older attempt will finish first
	if old != nil {
		if !isConnecting(old.cc.GetState()) {
			return old, nil
		}
		c.release(old, 0)
	}
	return nil, errSilentEndpoint
}

// release takes back an unused link, and keeps it until it reaches maxAge. A slow link is kept longer.
// Only one link is kept per address.
func (c *connector) release(l *link, maxAge time.Duration) {
	if l.slow {
		maxAge = connectTimeout
	}
	left := maxAge - time.Since(l.created)
	c.mu.Lock()
	_, taken := c.kept[l.addr]
	keep := left > 0 && !taken
	if keep {
		c.kept[l.addr] = keptLink{l, time.AfterFunc(left, l.close)}
	}
	c.mu.Unlock()
	if !keep {
		l.close()
	}
}

// take returns the link that is kept for addr, or nil.
func (c *connector) take(addr string) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	k, ok := c.kept[addr]
	delete(c.kept, addr)
	if !ok || !k.expiry.Stop() {
		return nil
	}
	return k.link
}

// discard closes all kept links.
func (c *connector) discard() {
	c.mu.Lock()
	kept := c.kept
	c.kept = make(map[string]keptLink)
	c.mu.Unlock()
	for _, k := range kept {
		k.expiry.Stop()
		k.link.close()
	}
}

// awaitConnection blocks until l has connected or failed to connect. It returns false if ctx is done
// first.
func (l *link) awaitConnection(ctx context.Context) bool {
	for state := l.cc.GetState(); isConnecting(state); state = l.cc.GetState() {
		if state == connectivity.Idle {
			l.cc.Connect()
		}
		if !l.cc.WaitForStateChange(ctx, state) {
			return false
		}
	}
	return true
}

func isConnecting(s connectivity.State) bool {
	return s == connectivity.Idle || s == connectivity.Connecting
}
