package world

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/node"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/oidc/oidctest"
	"coordd.dev/test/cluster-sim/contract"
)

// The files of a secure cluster, which all processes share. Each certificate file also contains its key.
const (
	caFile          = "ca.pem"
	nodeCertFile    = "node.pem"
	adminCertFile   = "admin.pem"
	tokenFile       = "token"
	credentialsFile = "credentials.json"
)

// The operator and the workloads authenticate with a certificate, and the service with a token.
const (
	adminPrincipal   = "admin"
	servicePrincipal = "shop"
)

// credentials are the operator's records for a secure cluster.
type credentials struct {
	admin  *certs.Source
	ca     *certs.Authority
	issuer *oidctest.Issuer // nil without the condition "jwt"

	rotatingToken, rotatingCA atomic.Bool

	mu      sync.Mutex
	service grant
}

// A grant is the service's entry in the credentials file.
type grant struct {
	tokens    []string
	denied    string    // a kind of object that the service may not use, "*" for all, or empty
	allowedAt time.Time // when the last denial stopped having an effect
	quota     map[string]int
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

// deploy replaces a file atomically. The modification time is virtual, so that reloading is deterministic.
func (w *world) deploy(name string, content ...[]byte) {
	next := w.path(name + ".next")
	w.must(os.WriteFile(next, slices.Concat(content...), 0o600))
	w.must(os.Chtimes(next, time.Now(), time.Now()))
	w.must(os.Rename(next, w.path(name)))
}

func (w *world) createCredentials() {
	c, token := &w.credentials, rand.Text()
	c.ca = w.newCA()
	w.deploy(caFile, c.ca.Cert)
	w.issueCertificates(c.ca)
	w.deploy(tokenFile, []byte(token))
	w.deploy(crowdTokenFile, []byte(crowdToken))
	if w.plan.jwt {
		c.issuer = oidctest.New("https://" + issuerHost)
		w.deploy(issuerCAFile, c.issuer.CA)
	}
	w.changeGrant(func(g *grant) { g.tokens, g.quota = []string{token}, map[string]int{} })
	var err error
	c.admin, err = certs.Open(certs.Files{CA: w.path(caFile), Cert: w.path(adminCertFile), Key: w.path(adminCertFile)}, slog.New(slog.DiscardHandler))
	w.must(err)
}

func (w *world) newCA() *certs.Authority {
	ca, err := certs.NewAuthority(rand.Text(), w.began, w.began.AddDate(1, 0, 0))
	w.must(err)
	return ca
}

func (w *world) issueCertificates(ca *certs.Authority) {
	w.deploy(nodeCertFile, w.issue(ca, "node", w.hosts...))
	w.deploy(adminCertFile, w.issue(ca, adminPrincipal))
}

// issue returns a certificate followed by its key.
func (w *world) issue(ca *certs.Authority, name string, hosts ...string) []byte {
	pair, err := ca.Issue(certs.Subject{Name: name, Hosts: hosts, NotBefore: w.began, NotAfter: w.began.AddDate(1, 0, 0)})
	w.must(err)
	return slices.Concat(pair.Cert, pair.Key)
}

// changeGrant edits the credentials file.
func (w *world) changeGrant(edit func(*grant)) {
	type object = map[string]any
	w.credentials.mu.Lock()
	defer w.credentials.mu.Unlock()
	g := &w.credentials.service
	edit(g)
	hashOf := func(token string) object { return object{"sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(token)))} }
	var hashes []object
	for _, token := range g.tokens {
		hashes = append(hashes, hashOf(token))
	}
	everything := []object{{"kind": "*", "name": "*", "verbs": []string{"admin"}}}
	use := []string{"read", "acquire"}
	rules := []object{{"kind": "*", "name": servicePrincipal + "/*", "verbs": use}}
	if g.denied != "" {
		rules = append(rules, object{"kind": g.denied, "name": servicePrincipal + "/*", "verbs": use, "deny": true})
	}
	issuers, workloads := w.issuerEntries()
	data, err := json.Marshal(object{"issuers": issuers, "principals": []any{
		object{"name": adminPrincipal, "certificates": []string{adminPrincipal}, "rules": everything},
		contract.Tenant(),
		object{"name": crowdHost, "tokens": []object{hashOf(crowdToken)}, "rules": everything},
		object{"name": servicePrincipal, "tokens": hashes, "workloads": workloads, "rules": rules, "quota": g.quota},
	}})
	w.must(err)
	w.deploy(credentialsFile, data)
}

// security describes a node's security flags.
type security struct {
	clientTLS, peerTLS bool
	certAuth           bool   // --client-cert-auth
	rights             bool   // --credentials-file
	filePrefix         string // of its own certificate and CA files; empty for the shared ones
}

func (w *world) secureNode(cfg *node.Config, s security) {
	cert, ca := w.path(s.filePrefix+nodeCertFile), w.path(s.filePrefix+caFile)
	if s.clientTLS {
		cfg.CertFile, cfg.KeyFile, cfg.TrustedCAFile, cfg.ClientCertAuth = cert, cert, ca, s.certAuth
	}
	if s.peerTLS {
		cfg.PeerCertFile, cfg.PeerKeyFile, cfg.PeerTrustedCAFile = cert, cert, ca
	}
	if s.rights {
		cfg.CredentialsFile, cfg.AuditLog = w.path(credentialsFile), filepath.Join(cfg.DataDir, "audit.log")
	}
}

// asAdmin returns the option with which a Go client connects as an administrator.
func (w *world) asAdmin() client.Option {
	if !w.plan.secure {
		return client.WithInsecure()
	}
	return client.WithTLSFiles(client.TLSFiles{CA: w.path(caFile), Cert: w.path(adminCertFile), Key: w.path(adminCertFile)})
}

// adminDialer is like dialer, but in a secure cluster it adds TLS with the administrator's certificate. Its connections
// can carry gRPC, JSON or the Redis protocol.
func (w *world) adminDialer(p *process) dialFunc {
	dial := w.dialer(p)
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil || !w.plan.secure || address == registerAddress {
			return conn, err
		}
		return handshake(ctx, conn, w.credentials.admin.ClientConfig(hostOf(address)))
	}
}

// handshake starts TLS at once. A lazy handshake would block a reader on a mutex, which stops virtual time without the
// runtime overlay.
func handshake(ctx context.Context, conn net.Conn, cfg *tls.Config) (net.Conn, error) {
	secured := tls.Client(conn, cfg)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return secured, nil
}
