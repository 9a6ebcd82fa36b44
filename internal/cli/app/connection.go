package app

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"coordd.dev/client"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
)

// Targets returns the node addresses from --endpoints, falling back to the environment and then the
// default. It fails on the first invalid address. An address may be a URL whose scheme agrees with the
// TLS settings.
func (a *App) Targets() ([]string, error) {
	from, list := "--endpoints", a.Endpoints
	if list == "" {
		from, list = endpoint.EnvEndpoints, a.Getenv(endpoint.EnvEndpoints)
	}
	if list == "" {
		return []string{endpoint.Default}, nil
	}
	targets := input.List(list)
	if len(targets) == 0 {
		targets = []string{list}
	}
	for i, target := range targets {
		invalid := func(reason, hint string) error {
			return &Failure{Action: from + ": " + display.Quote(target) + " " + reason, Hint: hint, Code: ExitUsage}
		}
		switch scheme, address := cutScheme(target); {
		case scheme == "https" && !a.UsesTLS():
			return nil, invalid("requires TLS, which is not configured", "pass --cacert FILE")
		case scheme == "http" && a.UsesTLS():
			return nil, invalid("is a plaintext URL, but TLS is configured", "use https://, or "+omitTLSHint)
		default:
			targets[i] = address
		}
		if err := a.CheckEndpoint(targets[i]); err != nil {
			return nil, invalid(err.Error(), "use host:port[,host:port...]")
		}
	}
	return targets, nil
}

// cutScheme splits an http or https URL into its scheme and address. Any other target is returned as the address.
func cutScheme(target string) (scheme, address string) {
	scheme, address, isURL := strings.Cut(target, "://")
	if scheme = strings.ToLower(scheme); !isURL || scheme != "http" && scheme != "https" {
		return "", target
	}
	return scheme, strings.TrimSuffix(address, "/")
}

// CheckEndpoint returns an error if address is malformed or the flags do not permit connecting to it.
// The error message is a fragment such as "is not host:port", so callers should prefix it with the
// address.
func (a *App) CheckEndpoint(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || strings.Contains(port, "/") || strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r == '/' || r == 0x7f }) {
		return errors.New("is not host:port")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return errors.New("has a port outside the range 1 to 65535")
	}
	if a.UsesTLS() || endpoint.IsLoopback(host) {
		return nil
	}
	if !a.Insecure {
		return errors.New("is on another machine, and TLS is not configured: pass --cacert, or --insecure-allow-remote on a trusted network")
	}
	if a.UsesToken() {
		return errors.New("is on another machine, and a token must not be sent there without TLS: pass --cacert")
	}
	return nil
}

// tlsFlags holds the TLS settings and the expected cluster ID.
type tlsFlags struct {
	files      certs.Files
	serverName string
	source     *certs.Source // the certificates loaded from files; nil without TLS
	cluster    string        // expected cluster ID; "" accepts any
}

func (s *tlsFlags) register(f *pflag.FlagSet) {
	f.StringVar(&s.files.CA, "cacert", "", "enable TLS and trust the CA certificate in `file` (default $"+endpoint.EnvCA+")")
	f.StringVar(&s.files.Cert, "cert", "", "client certificate `file` (default $"+endpoint.EnvCert+")")
	f.StringVar(&s.files.Key, "key", "", "client private key `file` (default $"+endpoint.EnvKey+")")
	f.StringVar(&s.cluster, "cluster", "", "expected cluster `id`; endpoints in other clusters are ignored (default $"+endpoint.EnvCluster+")")
	f.StringVar(&s.serverName, "server-name", "", "host `name` to verify in node certificates, if different from the endpoint's")
}

// LoadCredentials loads the configured certificates and token. A missing or invalid file is a usage error.
func (a *App) LoadCredentials(ctx context.Context, cmd *cobra.Command) error {
	if err := a.loadTLS(cmd); err != nil {
		return err
	}
	if _, err := a.Targets(); err != nil {
		return nil // the command reports invalid endpoints with its own exit code
	}
	return a.loadToken(ctx, cmd)
}

// loadTLS loads the configured certificates, if any. Flags take precedence over environment variables.
func (a *App) loadTLS(cmd *cobra.Command) error {
	s, env := &a.tls, endpoint.ReadEnvironment(a.Getenv)
	s.cluster = cmp.Or(s.cluster, env.Cluster)
	if _, err := endpoint.ParseCluster(s.cluster); err != nil {
		return UsageError(cmd, "--cluster "+display.Quote(s.cluster)+": "+err.Error())
	}
	s.files.CA = cmp.Or(s.files.CA, env.CertFiles.CA)
	s.files.Cert = cmp.Or(s.files.Cert, env.CertFiles.Cert)
	s.files.Key = cmp.Or(s.files.Key, env.CertFiles.Key)
	if (s.files == certs.Files{}) {
		if s.serverName != "" {
			return UsageError(cmd, "--server-name requires --cacert, because nodes without TLS have no certificate to verify")
		}
		return nil
	}
	source, err := endpoint.OpenCertificates(s.files, slog.New(slog.DiscardHandler))
	switch {
	case errors.Is(err, endpoint.ErrNoCert):
		return UsageError(cmd, "--key requires --cert or "+endpoint.EnvCert)
	case errors.Is(err, endpoint.ErrNoKey):
		return UsageError(cmd, "--cert requires --key or "+endpoint.EnvKey)
	case err != nil:
		fail := UsageError(cmd, err.Error())
		fail.Hint = ""
		return fail
	}
	s.source = source
	return nil
}

// connectionOptions translates the connection flags into client options.
func (a *App) connectionOptions() (options []client.Option) {
	options = append(options, client.WithCluster(a.tls.cluster))
	switch {
	case a.tls.source != nil:
		f := a.tls.files
		options = append(options, client.WithTLSFiles(client.TLSFiles{
			CA: f.CA, Cert: f.Cert, Key: f.Key, ServerName: a.tls.serverName,
		}))
	case a.Insecure:
		options = append(options, client.WithInsecure())
	}
	return options
}

// ConnectionFlags formats this invocation's connection flags for use in a suggested command. Values
// already set in the environment are omitted. Each flag is followed by a space.
func (a *App) ConnectionFlags() (line string) {
	for _, f := range []struct{ flag, value, env string }{
		{"--cacert", a.tls.files.CA, a.Getenv(endpoint.EnvCA)},
		{"--cert", a.tls.files.Cert, a.Getenv(endpoint.EnvCert)},
		{"--key", a.tls.files.Key, a.Getenv(endpoint.EnvKey)},
		{"--server-name", a.tls.serverName, ""},
		{"--cluster", a.tls.cluster, a.Getenv(endpoint.EnvCluster)},
		{"--token-file", a.tokenFile, ""},
	} {
		if f.value != f.env {
			line += f.flag + " " + shell.Quote(f.value) + " "
		}
	}
	if a.Insecure {
		line += "--insecure-allow-remote "
	}
	return line
}

// UsesTLS reports whether connections use TLS.
func (a *App) UsesTLS() bool { return a.tls.source != nil }

// NamedCluster returns the cluster selected by --cluster or COORD_CLUSTER, or the zero value if
// neither is set.
func (a *App) NamedCluster() endpoint.Cluster {
	own, _ := endpoint.ParseCluster(a.tls.cluster) // loadTLS has already validated the ID
	return own
}

// CommandPrefix returns "coordctl" followed by this invocation's connection flags, so that a suggested
// command targets the same cluster.
func (a *App) CommandPrefix() string {
	s := "coordctl "
	if a.Endpoints != "" {
		s += "--endpoints " + shell.Quote(a.Endpoints) + " "
	}
	return s + a.ConnectionFlags()
}
