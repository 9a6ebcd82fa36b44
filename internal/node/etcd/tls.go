package etcd

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"coordd.dev/internal/rpc/certs"
)

// etcd's outbound connections can be configured only with file names. etcd reads the certificate and key
// for each connection, and the CAs once at startup. The operator's files may be invalid in the middle of a
// rotation, so etcd reads private copies of their last valid content. When the CAs change, the member
// restarts its server.

// leaderRestartDelay is how long the leader waits before it restarts. The followers then usually restart first, so the
// leader changes only once. If the leader does change again, clients have had time to renew their sessions.
const leaderRestartDelay = 5 * time.Second

// tlsFiles holds the private copies of the TLS files that etcd reads.
type tlsFiles struct {
	source       *certs.Source
	keyPair, cas privateFile
}

// prepare updates the files for a new server, and returns that server's TLS configuration.
func (f *tlsFiles) prepare() (transport.TLSInfo, error) {
	keyPair, cas := f.source.PEM()
	err := errors.Join(f.keyPair.set(keyPair), f.cas.set(cas))
	return transport.TLSInfo{CertFile: f.keyPair.path, KeyFile: f.keyPair.path, TrustedCAFile: f.cas.path, MinVersion: tls.VersionTLS13}, err
}

// reloadTLS makes etcd use the current certificate and CAs.
func (m *Member) reloadTLS(ctx context.Context) error {
	if m.tls == nil {
		return nil
	}
	keyPair, cas := m.tls.source.PEM()
	if err := m.tls.keyPair.set(keyPair); err != nil || bytes.Equal(cas, m.tls.cas.content) {
		return err
	}
	wasLeader, changed := m.Leads()
	if wasLeader {
		select {
		case <-time.After(leaderRestartDelay):
		case <-changed:
			return nil // the maintain loop retries
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return m.takeTurn(ctx, func() error {
		if leader, _ := m.Leads(); leader && !wasLeader {
			return nil // this member became the leader while it waited; the maintain loop retries
		}
		m.cfg.Logger.Warn("the trusted peer CAs have changed; restarting the embedded etcd member to load them")
		m.restartServer()
		return nil
	})
}

// A privateFile is a file that other users cannot read. It is kept in memory where the system supports
// that, and in the temporary directory otherwise. The first call to set creates it.
type privateFile struct {
	file    *os.File
	path    string
	onDisk  bool
	content []byte
}

// set replaces the content. It is not atomic, so a concurrent TLS handshake may fail; etcd then reconnects.
func (f *privateFile) set(content []byte) (err error) {
	if bytes.Equal(content, f.content) {
		return nil
	}
	if f.file == nil {
		f.file, f.path = memoryFile()
	}
	if f.file == nil {
		if f.file, err = os.CreateTemp("", "coordd-tls-"); err != nil {
			return fmt.Errorf("copy certificates: %w", err)
		}
		f.path, f.onDisk = f.file.Name(), true
	}
	_, err = f.file.WriteAt(content, 0)
	if err := errors.Join(err, f.file.Truncate(int64(len(content)))); err != nil {
		return fmt.Errorf("copy certificates: %w", err)
	}
	f.content = content
	return nil
}

func (f *privateFile) remove() {
	_ = f.file.Close() // fails only if the file was never created
	if f.onDisk {
		_ = os.Remove(f.path)
	}
}
