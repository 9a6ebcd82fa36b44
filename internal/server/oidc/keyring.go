package oidc

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"

	"coordd.dev/internal/platform/durable"
)

const (
	refreshInterval = 5 * time.Minute
	fetchTimeout    = 30 * time.Second

	// minFetchInterval is the minimum time between two fetches that tokens trigger for the same reason. It is also
	// the refresh interval after a failed fetch, and for keys in local files.
	minFetchInterval = 10 * time.Second

	// maxFetchWait limits how long callers wait for a fetch, measured from the start of the fetch. It keeps an
	// unresponsive issuer from making the node look unresponsive.
	maxFetchWait = 2 * time.Second
)

// A DialFunc opens a connection to a host:port address.
type DialFunc = func(ctx context.Context, address string) (net.Conn, error)

// Config configures a Keyring.
type Config struct {
	Dir    string            // stores fetched keys across restarts; "" keeps them only in memory
	Dial   DialFunc          // nil uses TCP and Proxy
	Proxy  *httpproxy.Config // nil uses the environment variables
	Logger *slog.Logger
}

// A Keyring keeps the issuers' keys up to date, using one goroutine per source. It is safe for concurrent use.
type Keyring struct {
	cfg        Config
	generation atomic.Uint64 // incremented after each successful fetch
	running    sync.WaitGroup

	mu     sync.Mutex
	caches map[Source]*keyCache // copy-on-write: the map is replaced, never modified
	closed bool
}

// NewKeyring returns an empty Keyring. The caller must close it.
func NewKeyring(cfg Config) *Keyring { return &Keyring{cfg: cfg} }

// Trust returns a Verifier for the given issuers. It starts fetching the keys of new sources in the
// background, and forgets the sources that are no longer listed.
func (k *Keyring) Trust(issuers []Issuer) *Verifier {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, caches := &Verifier{keyring: k}, map[Source]*keyCache{}
	for _, issuer := range issuers {
		if c := k.caches[issuer.Source]; c != nil {
			caches[issuer.Source] = c
		} else if caches[issuer.Source] == nil {
			caches[issuer.Source] = k.start(issuer)
		}
		v.issuers = append(v.issuers, trustedIssuer{issuer, caches[issuer.Source]})
	}
	for source, c := range k.caches {
		if caches[source] == nil {
			c.stop()
			// Delete the stored keys, because they might be compromised. Ignore errors, because the file might
			// not exist.
			_ = os.Remove(c.path)
		}
	}
	k.caches = caches
	return v
}

// start creates the cache for an issuer's keys, and starts fetching them. The caller must hold k.mu.
func (k *Keyring) start(issuer Issuer) *keyCache {
	s := issuer.Source
	ctx, stop := context.WithCancel(context.Background())
	c := &keyCache{keyring: k, source: s, logger: k.cfg.Logger.With("issuer", issuer.Name), stop: stop, wake: make(chan struct{}, 1)}
	if k.cfg.Dir != "" && s.JWKSFile == "" {
		c.path = filepath.Join(k.cfg.Dir, fmt.Sprintf("%.16x.json", sha256.Sum256(fmt.Appendln(nil, s.URL, s.CAFile, s.ServiceAccount))))
	}
	c.keys.Store(&keySet{Issuer: s.URL})
	if err := c.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.logger.Warn("ignoring the stored keys of a token issuer", "file", c.path, "err", err)
	}
	if !k.closed {
		c.begin()
		k.running.Go(func() { c.run(ctx) })
	}
	return c
}

// AwaitFetches waits until the fetches that are in progress have finished, or ctx is done.
func (k *Keyring) AwaitFetches(ctx context.Context) {
	k.mu.Lock()
	caches := k.caches
	k.mu.Unlock()
	for _, c := range caches {
		c.mu.Lock()
		f := c.pending
		c.mu.Unlock()
		if f != nil {
			select {
			case <-f.done:
			case <-ctx.Done():
			}
		}
	}
}

// Close stops refreshing keys and waits for the goroutines to exit.
func (k *Keyring) Close() {
	k.mu.Lock()
	k.closed = true
	for _, c := range k.caches {
		c.stop()
	}
	k.mu.Unlock()
	k.running.Wait()
}

// A keyCache holds the keys of one source.
type keyCache struct {
	keyring *Keyring
	source  Source
	path    string // file in which the keys are stored, or ""
	logger  *slog.Logger
	stop    context.CancelFunc
	wake    chan struct{}          // receives a value for each pending fetch
	keys    atomic.Pointer[keySet] // never nil

	fetchedOnce bool // a fetch has succeeded since the node started; used only by the run goroutine

	mu        sync.Mutex
	pending   *fetch                     // nil between fetches
	triggered [numFetchReasons]time.Time // when a token last triggered a fetch for each reason
	err       error                      // error from the last fetch
}

// A fetchReason is the reason why a token triggers a fetch. Each reason has its own rate limit, so that a
// misconfigured client does not delay the discovery of a rotated key.
type fetchReason int

const (
	newKey   fetchReason = iota // the token's key ID is unknown
	mismatch                    // the token's signature or Kubernetes issuer does not match the known one
	numFetchReasons
)

type fetch struct {
	started time.Time
	done    chan struct{}
}

// wait blocks until the fetch has finished or is overdue.
func (f *fetch) wait() {
	select {
	case <-f.done:
	case <-time.After(maxFetchWait - time.Since(f.started)):
	}
}

// trigger starts a fetch if the rate limit allows it, and returns the pending fetch or nil. Periodic
// refreshes do not count against the limit, so they cannot delay the discovery of a rotated key.
func (c *keyCache) trigger(reason fetchReason) *fetch {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil && time.Since(c.triggered[reason]) >= minFetchInterval {
		c.triggered[reason] = time.Now()
		c.begin()
	}
	return c.pending
}

// begin schedules a fetch. It must not be called while a fetch is pending, because the send on c.wake could then
// block. The caller must hold c.mu if other goroutines can access c.
func (c *keyCache) begin() {
	c.pending = &fetch{time.Now(), make(chan struct{})}
	c.wake <- struct{}{}
}

func (c *keyCache) run(ctx context.Context) {
	for interval := refreshInterval; ; {
		select {
		case <-c.wake:
			if interval = refreshInterval; !c.refresh(ctx) || c.source.JWKSFile != "" {
				interval = minFetchInterval
			}
		case <-time.After(interval):
			c.mu.Lock()
			if c.pending == nil {
				c.begin()
			}
			// Unlike periodic refreshes, retries count against the rate limits, to reduce the load on a failing
			// issuer.
			if c.err != nil {
				for reason := range c.triggered {
					c.triggered[reason] = time.Now()
				}
			}
			c.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

// refresh performs the pending fetch and reports whether it succeeded.
func (c *keyCache) refresh(ctx context.Context) bool {
	fetching, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	started, old := time.Now(), c.keys.Load()
	set, err := c.source.fetch(fetching, c.keyring.cfg)
	if err == nil {
		set.Fetched = started
		set.inherit(old)
		c.keys.Store(set)
		c.keyring.generation.Add(1)
	}
	c.mu.Lock()
	failedBefore := c.err != nil
	close(c.pending.done)
	c.pending, c.err = nil, err
	c.mu.Unlock()
	if err != nil {
		if !failedBefore && ctx.Err() == nil {
			c.logger.Warn("cannot fetch the keys of a token issuer; retrying", "known_keys", len(old.Keys), "err", err)
		}
		return false
	}
	c.logChanges(ctx, old, set, failedBefore)
	if err := c.store(set); err != nil {
		c.logger.Warn("cannot store the keys of a token issuer for the next restart", "err", err)
	}
	return true
}

// logChanges logs what has changed between the previous fetch and a successful new one.
func (c *keyCache) logChanges(ctx context.Context, old, set *keySet, failedBefore bool) {
	for _, k := range set.skipped {
		level := slog.LevelWarn
		if k.otherUse {
			level = slog.LevelInfo
		}
		if !slices.Contains(old.skipped, k) {
			c.logger.Log(ctx, level, "skipping a key of a token issuer", "reason", k.String())
		}
	}
	if old.Issuer != "" && old.Issuer != set.Issuer {
		c.logger.Info("the API server changed its token issuer; existing tokens remain valid", "from", old.Issuer, "to", set.Issuer)
	}
	switch {
	case len(set.Keys) == 0 && (len(old.Keys) > 0 || !c.fetchedOnce || failedBefore):
		c.logger.Warn("a token issuer publishes no RS256 or ES256 key; all its tokens are rejected")
	case len(set.Keys) > 0 && (len(old.Keys) == 0 || failedBefore):
		c.logger.Info("fetched the keys of a token issuer", "keys", len(set.Keys))
	}
	c.fetchedOnce = true
}

func (c *keyCache) lastError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

func (c *keyCache) load() error {
	if c.path == "" {
		return nil
	}
	data, err := os.ReadFile(c.path)
	if err != nil {
		return err
	}
	set := new(keySet)
	if err := json.Unmarshal(data, set); err != nil {
		return err
	}
	c.keys.Store(set)
	return nil
}

func (c *keyCache) store(set *keySet) error {
	if c.path == "" {
		return nil
	}
	data, err := json.Marshal(set)
	if err != nil {
		return err
	}
	if err := durable.MakeDir(filepath.Dir(c.path)); err != nil {
		return err
	}
	return durable.WriteFile(c.path, data)
}
