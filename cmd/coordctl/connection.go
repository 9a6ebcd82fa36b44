package main

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"coordd.dev/client"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/humanize"
)

const defaultEndpoint = endpoint.Default

// targets returns the addresses of the nodes, from the flag, the environment or the default. The error
// names the first address that is wrong.
func (a *app) targets() ([]string, error) {
	from, list := "--endpoints", a.endpoints
	if list == "" {
		from, list = envEndpoints, a.getenv(envEndpoints)
	}
	if list == "" {
		return []string{defaultEndpoint}, nil
	}
	var out []string
	for target := range strings.SplitSeq(list, ",") {
		target = strings.TrimSpace(target)
		if err := checkEndpoint(target, a.insecure || a.tls.source != nil, a.tokenPath() != "" && a.tls.source == nil); err != nil {
			return nil, fmt.Errorf("%s: %s %w", from, humanize.Quote(target), err)
		}
		out = append(out, target)
	}
	return out, nil
}

// checkEndpoint checks an address. remote allows other machines than this one. token says that a token
// would be sent in plain text, which is only allowed on this machine.
func checkEndpoint(endpoint string, remote, token bool) error {
	host, port, err := net.SplitHostPort(endpoint)
	if err != nil || host == "" || strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r == '/' || r == 0x7f }) {
		return errors.New("is not host:port")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return errors.New("has a port that is not 1 to 65535")
	}
	if !remote && !isLoopback(host) {
		return errors.New("is on another machine, and there is no TLS: give --cacert, or --insecure-allow-remote in a network that you trust")
	}
	if token && !isLoopback(host) {
		return errors.New("is on another machine, and a token must not be sent there without TLS: give --cacert")
	}
	return nil
}

func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// Environment variables for the flags --cacert, --cert, --key and --cluster.
const (
	envCA      = endpoint.EnvCA
	envCert    = endpoint.EnvCert
	envKey     = endpoint.EnvKey
	envCluster = endpoint.EnvCluster
)

// tlsFlags are the flags that say how to connect, and to which cluster.
type tlsFlags struct {
	files      certs.Files
	serverName string
	source     *certs.Source // of files, once they are read; nil: no TLS
	cluster    string        // id of the cluster; "" accepts any
}

func (s *tlsFlags) register(f *pflag.FlagSet) {
	f.StringVar(&s.files.CA, "cacert", "", "use TLS, and trust the CA certificate in `file` (default $"+envCA+")")
	f.StringVar(&s.files.Cert, "cert", "", "`file` with your client certificate (default $"+envCert+")")
	f.StringVar(&s.files.Key, "key", "", "`file` with the key of the client certificate (default $"+envKey+")")
	f.StringVar(&s.cluster, "cluster", "", "`id` of the cluster; endpoints of other clusters are ignored (default $"+envCluster+")")
	f.StringVar(&s.serverName, "server-name", "", "`name` in the certificates of the nodes, if it differs from the endpoints")
}

// loadTLS reads the certificates, if there are any. Flags have priority over the environment.
func (a *app) loadTLS(cmd *cobra.Command) error {
	s, env := &a.tls, endpoint.ReadEnvironment(a.getenv)
	s.cluster = cmp.Or(s.cluster, env.Cluster)
	if _, err := endpoint.ParseCluster(s.cluster); err != nil {
		return usageError(cmd, "--cluster "+humanize.Quote(s.cluster)+": "+err.Error())
	}
	s.files.CA = cmp.Or(s.files.CA, env.CertFiles.CA)
	s.files.Cert = cmp.Or(s.files.Cert, env.CertFiles.Cert)
	s.files.Key = cmp.Or(s.files.Key, env.CertFiles.Key)
	if (s.files == certs.Files{}) {
		if s.serverName != "" {
			return usageError(cmd, "--server-name needs --cacert: without TLS, nodes have no certificates")
		}
		return nil
	}
	source, err := endpoint.OpenCertificates(s.files, slog.New(slog.DiscardHandler))
	switch {
	case errors.Is(err, endpoint.ErrNoCert):
		return usageError(cmd, "--key needs --cert or "+envCert)
	case errors.Is(err, endpoint.ErrNoKey):
		return usageError(cmd, "--cert needs --key or "+envKey)
	case err != nil:
		fail := usageError(cmd, err.Error())
		fail.hint = ""
		return fail
	}
	s.source = source
	return nil
}

// clientConfig returns the configuration for a new connection. It has the certificates as they are now.
func (s *tlsFlags) clientConfig() *tls.Config { return s.source.ClientConfig(s.serverName) }

// connectionOptions returns the options with which a client connects as the flags say.
func (a *app) connectionOptions() (options []client.Option) {
	options = append(options, client.WithCluster(a.tls.cluster))
	switch {
	case a.tls.source != nil:
		f := a.tls.files
		options = append(options, client.WithTLSFiles(client.TLSFiles{
			CA: f.CA, Cert: f.Cert, Key: f.Key, ServerName: a.tls.serverName,
		}))
	case a.insecure:
		options = append(options, client.WithInsecure())
	}
	if path := a.tokenPath(); path != "" {
		options = append(options, client.WithCredentialsFile(path))
	}
	return options
}

// connectionFlags returns the flags for a command line that the user may run next, so that it connects
// in the same way. Flags whose values come from the environment are left out. Each flag has a space
// behind it.
func (a *app) connectionFlags() (line string) {
	for _, f := range []struct{ flag, value, env string }{
		{"--cacert", a.tls.files.CA, a.getenv(envCA)},
		{"--cert", a.tls.files.Cert, a.getenv(envCert)},
		{"--key", a.tls.files.Key, a.getenv(envKey)},
		{"--server-name", a.tls.serverName, ""},
		{"--cluster", a.tls.cluster, a.getenv(envCluster)},
		{"--token-file", a.tokenFile, ""},
	} {
		if f.value != f.env {
			line += f.flag + " " + humanize.QuoteFull(f.value) + " "
		}
	}
	if a.insecure {
		line += "--insecure-allow-remote "
	}
	return line
}

// tokenPath returns the file with the token, or "" if there is none.
func (a *app) tokenPath() string {
	if a.tokenFile != "" {
		return a.tokenFile
	}
	return a.getenv(envTokenFile)
}

// addToken returns the options with one that adds the token to each call.
func (a *app) addToken(options []grpc.DialOption) ([]grpc.DialOption, error) {
	path := a.tokenPath()
	if path == "" {
		return options, nil
	}
	token, err := client.TokenFile(path)
	if err != nil {
		return nil, &failure{action: err.Error(), hint: "make one: coordctl token new FILE", code: exitUsage}
	}
	return append(options, grpc.WithPerRPCCredentials(token)), nil
}
