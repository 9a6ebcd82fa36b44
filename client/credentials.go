package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/credentials"

	"coordd.dev/internal/certs"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/input"
)

const maxToken = 4096 // maximum token length in bytes

var errPlainText = errors.New("a token is only sent over TLS or to a loopback address")

// TLSFiles specifies the PEM files used by [WithTLSFiles].
type TLSFiles struct {
	// CA is the path of the CA certificates used to verify the nodes. If it is empty, the system's
	// root CAs are used.
	CA string
	// Cert and Key are the paths of the client's certificate and private key. Set both or neither.
	Cert, Key string
	// ServerName is the name to verify in the nodes' certificates. It defaults to the endpoint's host.
	ServerName string
}

// WithTLSFiles enables TLS using certificate files, which the client reloads when they change. Prefer
// it to [WithTLS] in long-running programs that need certificate rotation.
//
// [Dial] returns an error if a file cannot be loaded. If a later reload fails, the client logs the
// error and keeps using the previous certificates.
func WithTLSFiles(files TLSFiles) Option {
	return networkOption(func(n *network) { n.files, n.tls = &files, nil })
}

// openTLSFiles loads the files passed to WithTLSFiles, if any.
func (n *network) openTLSFiles() (err error) {
	if n.files == nil || n.tls != nil {
		return nil
	}
	n.certs, err = certs.Open(certs.Files{CA: n.files.CA, Cert: n.files.Cert, Key: n.files.Key}, n.logger)
	if err == nil {
		n.tls = n.tlsConfig()
	}
	return err
}

// tlsConfig returns the TLS configuration for a new connection, using the current certificates.
func (n *network) tlsConfig() *tls.Config {
	switch {
	case n.certs == nil:
		return n.tls
	case n.files == nil:
		return n.certs.ClientConfig("")
	default:
		return n.certs.ClientConfig(n.files.ServerName)
	}
}

// certificateFault describes the certificate error that prevents the session from connecting. It
// returns "" if there is no such error.
func (s *session) certificateFault() string {
	u, ok := errors.AsType[*unreachableError](s.outage())
	if !ok {
		return ""
	}
	for _, f := range u.faults {
		if f.isMisconfigured() {
			return "no TLS connection to " + f.addr + ": " + f.fault.Error()
		}
	}
	return ""
}

// WithCredentialsFile authenticates every call with the bearer token stored at path. The client
// reloads the file when it changes. To create a token, run "coordctl token new".
//
// Without TLS, the token is sent only to loopback addresses, even if [WithInsecure] is set.
func WithCredentialsFile(path string) Option {
	return networkOption(func(n *network) { n.credentials = path })
}

// TokenFile returns the credentials used by [WithCredentialsFile]. Programs that call the gRPC API
// directly can pass them to grpc.WithPerRPCCredentials. TokenFile returns an error if the file does
// not contain a token.
func TokenFile(path string) (credentials.PerRPCCredentials, error) {
	token, err := readToken(path)
	if err != nil {
		return nil, fmt.Errorf("read token: %w", err)
	}
	f := &tokenFile{path: path}
	f.last.Store(&token)
	return f, nil
}

// A tokenFile reads its file for every RPC, so that it never sends a token that has been replaced.
// This is cheap, because a session's operations share one long-lived RPC.
type tokenFile struct {
	path string
	last atomic.Pointer[string] // the last valid token
}

// current returns the token to send. It falls back on the last valid token, because the file might
// briefly disappear during rotation.
func (f *tokenFile) current() string {
	if info, err := os.Stat(f.path); err == nil && info.Mode().IsRegular() { // reopening a pipe could block
		if token, err := readToken(f.path); err == nil {
			f.last.Store(&token)
			return token
		}
	}
	return *f.last.Load()
}

// GetRequestMetadata implements [credentials.PerRPCCredentials].
func (f *tokenFile) GetRequestMetadata(ctx context.Context, audience ...string) (map[string]string, error) {
	info, _ := credentials.RequestInfoFromContext(ctx)
	if credentials.CheckSecurityLevel(info.AuthInfo, credentials.PrivacyAndIntegrity) != nil && !toLoopback(audience) {
		return nil, errPlainText
	}
	return map[string]string{"authorization": "Bearer " + f.current()}, nil
}

// RequireTransportSecurity implements [credentials.PerRPCCredentials]. It returns false because
// GetRequestMetadata performs its own check, which exempts loopback addresses.
func (f *tokenFile) RequireTransportSecurity() bool { return false }

func readToken(path string) (string, error) {
	data, err := input.ReadFile(path)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(string(data))
	printable := !strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' })
	if token == "" || len(token) > maxToken || !printable {
		return "", fmt.Errorf("%w: %s does not contain a token (expected one line without spaces)", ErrInvalid, path)
	}
	return token, nil
}

// toLoopback reports whether a call goes to this machine. gRPC passes the URL of the call as the
// only audience.
func toLoopback(audience []string) bool {
	if len(audience) != 1 {
		return false
	}
	u, err := url.Parse(audience[0])
	return err == nil && endpoint.IsLoopback(u.Hostname())
}

// checkTransport returns an error if addr requires TLS but the connection would be unencrypted. The
// check applies to discovered leader addresses as well as configured endpoints.
func (n network) checkTransport(addr string) error {
	if n.tls != nil || n.insecure && n.credentials == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	switch {
	case err != nil:
		return fmt.Errorf("%w: endpoint %q is not in host:port format", ErrInvalid, addr)
	case endpoint.IsLoopback(host):
		return nil
	case n.insecure:
		return fmt.Errorf("%w: %s is not a loopback address: %w", ErrInvalid, addr, errPlainText)
	}
	return fmt.Errorf("%w: %s is not a loopback address; use WithTLS, or use WithInsecure to connect without TLS", ErrInvalid, addr)
}
