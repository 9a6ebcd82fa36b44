package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"coordd.dev/internal/server/audit"
	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/rights"
)

// ErrCredentialsFile means that a node did not start because its credentials file is missing or invalid.
var ErrCredentialsFile = errors.New("--credentials-file")

// issuersDir is the subdirectory of the data directory that stores the public keys of token issuers.
const issuersDir = "issuers"

const plainTokensWarning = "clients may send their tokens in plain text, because --insecure-allow-remote is combined with --credentials-file"

// An access holds the clients' permissions and the audit log. Either may be nil.
type access struct {
	rights *rights.Rights
	audit  *audit.Log
	keys   *oidc.Keyring

	stopReloading func() // stops watchFiles
}

// openAccess reads the credentials file and opens the audit log. From then on, SIGHUP reopens the audit log, so
// that its file can be rotated.
func (n *Node) openAccess() (*access, error) {
	keys := oidc.NewKeyring(oidc.Config{Dir: filepath.Join(n.cfg.DataDir, issuersDir), Dial: n.ports.DialPeer, Proxy: n.cfg.proxy, Logger: n.logger})
	a := &access{keys: keys}
	if path := n.cfg.CredentialsFile; path != "" {
		var err error
		if a.rights, err = rights.Open(path, keys, n.logger); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrCredentialsFile, err)
		}
		if n.cfg.InsecureAllowRemote {
			n.logger.Warn(plainTokensWarning)
		}
	}
	if n.cfg.AuditLog != "" {
		var err error
		if a.audit, err = audit.Open(n.cfg.AuditLog, os.Stderr, n.cfg.AuditAll, n.logger); err != nil {
			keys.Close()
			return nil, fmt.Errorf("--audit-log: %w", err)
		}
	}
	n.rights = a.rights
	files := n.reloadedFiles()
	n.checkFiles(files) // so that the first scrape has the metric
	a.stopReloading = inBackground(context.Background(), func(ctx context.Context) { n.watchFiles(ctx, files, a.audit) })
	return a, nil
}

func (n *Node) reopenAuditLog(log *audit.Log) {
	if err := log.Reopen(); err != nil {
		n.logger.Error("cannot reopen the audit log, so the old file is still in use", "err", err)
		return
	}
	n.logger.Info("SIGHUP: reopened the audit log, if any. Certificates and credentials reload automatically", "audit_log", n.cfg.AuditLog)
}

func (a *access) close() error {
	a.stopReloading()
	a.keys.Close()
	return a.audit.Close()
}
