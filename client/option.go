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

	"google.golang.org/grpc/credentials"

	"coordd.dev/internal/certs"
	"coordd.dev/internal/core"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/logqueue"
)

const (
	maxSelect = 512 << 10 // bytes in the elements that one Select offers

	codecDiffers    = -2 // the value in a CODE_MISMATCH answer if the codecs differ
	deadLetterUnfit = -3 // the same if a channel cannot take the dead letters of another one
)

// An Option configures a [Client]. Pass it to [Dial] or [Client.NewSession].
type Option interface{ client(*config) }

type config struct {
	ttl      time.Duration
	endEarly time.Duration
	name     string
	metadata map[string]string
	onLost   func(*LostError) // or nil

	delegation bool

	network network
}

// network is the configuration of a connection. All sessions on it share this part.
type network struct {
	tls         *tls.Config   // nil for plain text
	files       *TLSFiles     // from WithTLSFiles, or nil
	certs       *certs.Source // reads the certificates in tls from files again when they change, or nil
	insecure    bool
	named       *string          // from WithCluster, or nil
	cluster     endpoint.Cluster // from WithCluster or COORD_CLUSTER; zero for any cluster
	credentials string           // path of the token file, or ""
	token       credentials.PerRPCCredentials
	dial        func(ctx context.Context, addr string) (net.Conn, error)
	lookup      func(ctx context.Context, host string) (ips []string, err error) // nil with WithDialer, whose names may not be in DNS
	logger      *slog.Logger
}

type option func(*config)

func (o option) client(c *config) { o(c) }

// A networkOption configures the connection, and so is not allowed for NewSession.
type networkOption func(*network)

func (o networkOption) client(c *config) { o(&c.network) }

// WithTTL sets the duration of the lease, from 500 ms to 24 h. The default is 10 s. If a process
// dies, its locks are free after this time. If the cluster is out of reach for longer than about
// half of it, all holds are lost.
func WithTTL(d time.Duration) Option { return option(func(c *config) { c.ttl = d }) }

// WithEndEarly makes the client give up lost holds earlier by d, which may be up to a third of the
// TTL. Use it if the work under a lock needs this much time to stop. [Client.Close] also waits
// this much longer for the function of [Mutex.Do] and the like.
func WithEndEarly(d time.Duration) Option { return option(func(c *config) { c.endEarly = d }) }

// WithName sets the name under which other clients and operators see this one. The default is the
// name of the program.
func WithName(name string) Option { return option(func(c *config) { c.name = name }) }

// WithMetadata adds a key and a value that other clients and operators see with the name. "host"
// and "pid" are set by default.
func WithMetadata(key, value string) Option {
	return option(func(c *config) { c.metadata[key] = value })
}

// WithTLS makes the client use TLS. Use [WithTLSFiles] instead if the certificates are files that
// change.
func WithTLS(conf *tls.Config) Option { return networkOption(func(n *network) { n.tls = conf }) }

// WithInsecure allows connections without TLS to other machines. Connections to loopback addresses
// are always allowed.
func WithInsecure() Option { return networkOption(func(n *network) { n.insecure = true }) }

// WithCluster names the cluster by its id, which coordctl status -o json shows. The client then
// ignores endpoints of other clusters, and returns [ErrWrongCluster] if there are no others. A
// cluster that was restored from a backup has a new id. With an empty id, the client accepts any
// cluster, even if COORD_CLUSTER is set.
func WithCluster(id string) Option {
	return networkOption(func(n *network) { n.named = &id })
}

// WithLogger sets the logger of the client. The default is [slog.Default]. If the logger blocks, the client
// goes on, and drops lines once 4,096 are waiting.
func WithLogger(l *slog.Logger) Option {
	return option(func(c *config) { c.network.logger = nonblocking(l) })
}

// nonblocking returns nil for nil, which validate refuses.
func nonblocking(l *slog.Logger) *slog.Logger {
	if l == nil {
		return nil
	}
	return slog.New(logqueue.NewHandler(l.Handler()))
}

// WithDialer sets the function that opens connections, for tests and tunnels.
func WithDialer(dial func(ctx context.Context, addr string) (net.Conn, error)) Option {
	return networkOption(func(n *network) { n.dial, n.lookup = dial, nil })
}

// WithOnLost makes the client call f when a hold is lost, in a new goroutine. Use it to stop the
// program if the work under a lock cannot stop by itself: f then logs the error and exits. The
// client does not call f for holds that Close releases.
//
// With this option, Unlock methods without a context do nothing if the lock was lost. Without it
// they panic.
func WithOnLost(f func(*LostError)) Option { return option(func(c *config) { c.onLost = f }) }

// WithDelegation lets a [Mutex] keep its lock for up to 20 ms after Unlock, as long as no other client
// wants it. If Lock or TryLock of the same Mutex comes again within this time, it needs no call and
// takes less than a microsecond. As soon as another client waits for the lock, it is released after
// the next Unlock, or at once if it is unlocked.
//
// Use it for locks that a process takes again and again while others rarely want them. It has a
// price: if the process is killed or cut off within these 20 ms, others wait for its lease to end,
// as if it had died with the lock. TryLock of another client may find the lock in use although it is
// unlocked; the Go client then asks once more after 5 ms.
//
// LockContext, Do and RWMutex are not affected, because each of their holds has a [Token] of its own
// or is shared.
func WithDelegation() Option { return option(func(c *config) { c.delegation = true }) }

// checkDuration returns an error if d is negative or more than most.
func checkDuration(what string, d, most time.Duration) error {
	if d < 0 || d > most {
		return fmt.Errorf("%w: %s %v is not within 0s to %s", ErrInvalid, what, d, formatDuration(most))
	}
	return nil
}

func defaults() config {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return config{
		ttl:  10 * time.Second,
		name: strings.ToValidUTF8(filepath.Base(os.Args[0]), "\uFFFD"),
		metadata: map[string]string{
			"host": strings.ToValidUTF8(host, "\uFFFD"),
			"pid":  strconv.Itoa(os.Getpid()),
		},
		network: network{
			dial: func(ctx context.Context, addr string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			},
			lookup: net.DefaultResolver.LookupHost,
			logger: nonblocking(slog.Default()),
		},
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
		faults = append(faults, fmt.Errorf("%w: TTL %v is not within %v to %v", ErrInvalid, c.ttl, core.MinTTL, core.MaxTTL))
	}
	if c.endEarly < 0 || c.endEarly > c.ttl/3 {
		faults = append(faults, fmt.Errorf("%w: ending holds %v early: at most a third of the TTL, %v", ErrInvalid, c.endEarly, c.ttl/3))
	}
	size, valid := len(c.name), utf8.ValidString(c.name)
	for k, v := range c.metadata {
		size += len(k) + len(v)
		valid = valid && utf8.ValidString(k) && utf8.ValidString(v)
	}
	if !valid {
		faults = append(faults, fmt.Errorf("%w: name and metadata are not UTF-8", ErrInvalid))
	}
	if size > core.MaxMetadata {
		faults = append(faults, fmt.Errorf("%w: name and metadata have %d bytes, more than %d", ErrInvalid, size, core.MaxMetadata))
	}
	if c.network.logger == nil {
		faults = append(faults, fmt.Errorf("%w: nil logger", ErrInvalid))
	}
	if c.network.dial == nil {
		faults = append(faults, fmt.Errorf("%w: nil dialer", ErrInvalid))
	}
	return errors.Join(faults...)
}
