package client

import (
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/pool"
)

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
	return networkOption(func(n *network) { n.files, n.TLS = &files, nil })
}

// openTLSFiles loads the files passed to WithTLSFiles, if any.
func (n *network) openTLSFiles() (err error) {
	if n.files == nil || n.TLS != nil {
		return nil
	}
	n.Certs, err = certs.Open(certs.Files{CA: n.files.CA, Cert: n.files.Cert, Key: n.files.Key}, n.Logger)
	if err == nil {
		n.ServerName = n.files.ServerName
		n.TLS = n.Certs.ClientConfig(n.ServerName)
	}
	return err
}

// noteCredentialsFault records err if it is a token or certificate error. Other errors do not erase the recorded
// error, because on a slow network, attempts alternate between being rejected and timing out.
func (s *session) noteCredentialsFault(err error) {
	if text := pool.CredentialsFault(err); text != "" {
		s.rejection.Store(&text)
	}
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
	token, err := endpoint.TokenFromFile(path)
	if err != nil {
		return nil, tokenError(err)
	}
	return token, nil
}

func tokenError(err error) error {
	if errors.Is(err, endpoint.ErrNoToken) {
		return fmt.Errorf("read token: %w: %w", ErrInvalid, err)
	}
	return fmt.Errorf("read token: %w", err)
}

// checkTransport returns an error if addr requires TLS but the connection would be unencrypted. The
// check applies to discovered leader addresses as well as configured endpoints.
func (n network) checkTransport(addr string) error {
	if n.TLS != nil || n.insecure && n.credentials == "" && n.Token == nil {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	switch {
	case err != nil:
		return fmt.Errorf("%w: endpoint %q is not in host:port format", ErrInvalid, addr)
	case endpoint.IsLoopback(host):
		return nil
	case n.insecure:
		return fmt.Errorf("%w: %s is not a loopback address: %w", ErrInvalid, addr, endpoint.ErrPlaintext)
	}
	return fmt.Errorf("%w: %s is not a loopback address; use WithTLS, or use WithInsecure to connect without TLS", ErrInvalid, addr)
}
