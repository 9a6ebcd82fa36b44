package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/logqueue"
	"coordd.dev/internal/rpc/pool"
)

const (
	maxSelect = 512 << 10 // maximum bytes that one Select can send

	codecDiffers    = -2 // CODE_MISMATCH value: the codecs differ
	deadLetterUnfit = -3 // CODE_MISMATCH value: the dead-letter channel is incompatible
)

// An Option configures a [Client]. Pass it to [Dial] or [Client.NewSession].
type Option interface{ client(*config) }

type config struct {
	ttl      time.Duration
	endEarly time.Duration
	name     string
	metadata map[string]string
	onLost   func(*LostError) // or nil

	onOverrun func(error) // endProcess, unless Dial finds an endpoint.OverrunKey

	delegation bool
	lazy       bool

	network network
}

// network is the part of the configuration shared by all sessions on a connection.
type network struct {
	pool.Config
	files       *TLSFiles // from WithTLSFiles, or nil
	insecure    bool
	named       *string // from WithCluster, or nil
	credentials string  // path of the token file, or ""
}

type option func(*config)

func (o option) client(c *config) { o(c) }

// A networkOption is an option that configures the shared connection. It cannot be passed to
// NewSession.
type networkOption func(*network)

func (o networkOption) client(c *config) { o(&c.network) }

// WithTTL sets the duration of the session's lease, from 500 ms to 24 h. The default is 10 s.
//
// A short TTL speeds up recovery from a crash, and a long TTL tolerates longer outages. A crashed
// process keeps its locks until its lease expires. If the cluster is unreachable for more than about
// half the TTL, a running client loses its locks.
func WithTTL(d time.Duration) Option { return option(func(c *config) { c.ttl = d }) }

// WithEndEarly gives your code extra time to stop when the lease cannot be renewed. A running client
// reports its locks as lost shortly before the cluster can grant them to another process. This option
// increases that safety margin by d, which must be 0, or between 1 ms and one third of the TTL.
//
// The option also adds d to the time that [Client.Close] waits for callbacks, such as the function
// passed to [Mutex.Do].
func WithEndEarly(d time.Duration) Option { return option(func(c *config) { c.endEarly = d }) }

// WithName sets the name that identifies this client to operators and other clients. The default is
// the program name.
func WithName(name string) Option { return option(func(c *config) { c.name = name }) }

// WithMetadata adds a key-value pair that operators and other clients see alongside the client's name.
// The keys "host" and "pid" are set by default.
func WithMetadata(key, value string) Option {
	return option(func(c *config) { c.metadata[key] = value })
}

// WithLazyConnect makes [Dial] and [Client.NewSession] return immediately and open the session in the
// background. Use it in a service that must start even if the cluster is down. Until the session is
// open, calls behave as they do during an outage: they block, and Try methods time out.
//
// Dial still rejects invalid options and unreadable files, but it cannot report a wrong address,
// certificate, token or cluster ID. The client keeps retrying and logs the cause once per minute. With a
// wrong cluster ID, calls fail with [ErrWrongCluster] after 30 s. Use [Client.Ping] to check the connection.
func WithLazyConnect() Option { return option(func(c *config) { c.lazy = true }) }

// WithTLS enables TLS with the given configuration. To reload rotated certificates from disk, use
// [WithTLSFiles] instead.
func WithTLS(conf *tls.Config) Option { return networkOption(func(n *network) { n.TLS = conf }) }

// WithInsecure allows plaintext connections to other machines. Plaintext connections to loopback
// addresses are always allowed.
func WithInsecure() Option { return networkOption(func(n *network) { n.insecure = true }) }

// WithCluster pins the client to the cluster with the given ID, as shown by "coordctl status -o json".
// The client ignores endpoints that belong to other clusters. If that leaves no endpoints, it returns
// [ErrWrongCluster]. Note that restoring a backup creates a cluster with a new ID.
//
// If id is empty, the client accepts any cluster, even if COORD_CLUSTER is set.
func WithCluster(id string) Option {
	return networkOption(func(n *network) { n.named = &id })
}

// WithLogger sets the client's logger. The default is [slog.Default]. A slow logger never blocks the
// client, which buffers up to 4,096 records and drops the rest.
func WithLogger(l *slog.Logger) Option {
	return option(func(c *config) { c.network.Logger = nonblocking(l) })
}

// nonblocking wraps l so that logging never blocks. If l is nil, it returns nil so that validate can
// report the error.
func nonblocking(l *slog.Logger) *slog.Logger {
	if l == nil {
		return nil
	}
	return slog.New(logqueue.NewHandler(l.Handler()))
}

// WithDialer sets the function used to open network connections. It is useful for tests and tunnels.
func WithDialer(dial func(ctx context.Context, addr string) (net.Conn, error)) Option {
	return networkOption(func(n *network) { n.Dial, n.Lookup = dial, nil })
}

// WithOnLost registers a callback that runs in a new goroutine whenever a hold is lost. It is not called
// when Close or Shutdown cancels a hold.
//
// By default, losing a hold acquired with a method such as [Mutex.Lock] causes a panic: in Unlock, or in
// the client's own goroutine if Unlock is not called in time. This option disables both panics. The
// callback must then stop the work or exit the program, unless the work is safe without its lock.
func WithOnLost(f func(*LostError)) Option { return option(func(c *config) { c.onLost = f }) }

// WithDelegation speeds up locks that one process acquires repeatedly and other processes rarely need.
// It lets a [Mutex] retain its lock for up to 20 ms after Unlock. During that time, Lock and TryLock
// on the same Mutex succeed locally, in less than a microsecond.
//
// When another client starts waiting, the lock is released at the next Unlock, or immediately if the
// Mutex is already unlocked.
//
// Delegation has two costs. If the process is killed or partitioned during those 20 ms, other clients
// must wait for its lease to expire. In addition, another client's TryLock might find the lock busy even
// though the program has unlocked it. The Go client handles this case by retrying once after 5 ms.
//
// Delegation does not apply to LockContext or Do, because each of those calls needs a new [Token]. It
// also does not apply to RWMutex, whose lock can be shared.
func WithDelegation() Option { return option(func(c *config) { c.delegation = true }) }

// checkDuration returns an error if d is negative or exceeds the given maximum.
func checkDuration(what string, d, most time.Duration) error {
	if d < 0 || d > most {
		return fmt.Errorf("%w: %s %v is not between 0s and %s", ErrInvalid, what, d, formatDuration(most))
	}
	return nil
}

// checkSetting is like checkDuration, but also rejects a number without a unit, which Go reads as
// nanoseconds. It is not for delays and timeouts, which programs compute and which can therefore be tiny.
func checkSetting(what string, d, most time.Duration) error {
	if d > 0 && d < time.Millisecond {
		return fmt.Errorf("%w: %s %v is less than 1ms; if the unit is missing, write %d*time.Second, for example", ErrInvalid, what, d, int64(d))
	}
	return checkDuration(what, d, most)
}

func defaults() config {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return config{
		onOverrun: endProcess,
		ttl:       10 * time.Second,
		name:      strings.ToValidUTF8(filepath.Base(os.Args[0]), "\uFFFD"),
		metadata: map[string]string{
			"host": strings.ToValidUTF8(host, "\uFFFD"),
			"pid":  strconv.Itoa(os.Getpid()),
		},
		network: network{Config: pool.Config{
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			},
			Lookup: net.DefaultResolver.LookupHost,
			Logger: nonblocking(slog.Default()),
		}},
	}
}

// with returns a copy of c with the options applied, and an error that lists everything invalid.
func (c config) with(opts []Option) (config, error) {
	c.metadata = maps.Clone(c.metadata)
	for _, o := range opts {
		o.client(&c)
	}
	return c, c.validate()
}

func (c config) validate() error {
	var faults []error
	if c.ttl < core.MinTTL || c.ttl > core.MaxTTL {
		faults = append(faults, fmt.Errorf("%w: TTL %v is not between %v and %v", ErrInvalid, c.ttl, core.MinTTL, core.MaxTTL))
	}
	if c.endEarly < 0 || c.endEarly > c.ttl/3 {
		faults = append(faults, fmt.Errorf("%w: WithEndEarly(%v) is not between 0s and a third of the TTL (%v)", ErrInvalid, c.endEarly, c.ttl/3))
	} else {
		faults = append(faults, checkSetting("WithEndEarly", c.endEarly, c.ttl/3))
	}
	size, valid := len(c.name), utf8.ValidString(c.name)
	for k, v := range c.metadata {
		size += len(k) + len(v)
		valid = valid && utf8.ValidString(k) && utf8.ValidString(v)
	}
	if !valid {
		faults = append(faults, fmt.Errorf("%w: the name and metadata must be valid UTF-8", ErrInvalid))
	}
	if size > core.MaxMetadata {
		faults = append(faults, fmt.Errorf("%w: name and metadata total %d bytes (maximum %d)", ErrInvalid, size, core.MaxMetadata))
	}
	if c.network.Logger == nil {
		faults = append(faults, fmt.Errorf("%w: nil logger", ErrInvalid))
	}
	if c.network.Dial == nil {
		faults = append(faults, fmt.Errorf("%w: nil dialer", ErrInvalid))
	}
	return errors.Join(faults...)
}
