package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/rpc/certs"
)

const (
	defaultCertDir = "coord-certs"
	caLifetime     = 10 * 365 * 24 * time.Hour
	certLifetime   = 365 * 24 * time.Hour // default of --lifetime
	backdate       = 5 * time.Minute      // NotBefore is this far in the past, to tolerate slow clocks
	firstClient    = "admin"
)

// isFileName reports whether the name of a principal or host can be part of a file name.
func isFileName(s string) bool {
	return regexp.MustCompile(`^[A-Za-z0-9_@][A-Za-z0-9._@:-]*$`).MatchString(s)
}

// A certIssuer implements the cert commands.
type certIssuer struct {
	*app.App
	action   string
	dir      string
	lifetime app.Duration // applies to all certificates except the CA's
	now      time.Time
}

func certCommand(a *app.App) *cobra.Command {
	c := &certIssuer{App: a, lifetime: app.Duration(certLifetime)}
	group := &cobra.Command{
		Use:   "cert",
		Short: "Generate TLS certificates for development",
		Long: `Generate TLS certificates for development and small clusters. One directory holds the CA,
its key and all issued certificates. Existing files are never overwritten. To rotate a
certificate, move the old files aside first. Running programs reload the certificate
automatically.`,
		Example: `  coordctl cert init --hosts n1.example,10.0.0.1
  coordctl cert client --lifetime 30d alice
  coordctl cert node n4.example 10.0.0.4`,
		Args: app.UnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.PersistentFlags().StringVar(&c.dir, "dir", defaultCertDir, "`directory` for the CA and its certificates")
	group.PersistentFlags().Var(&c.lifetime, "lifetime", "lifetime of node and client certificates, such as 90d or 12h; the CA is valid for ten years")
	group.AddCommand(c.initCommand(), c.nodeCommand(), c.clientCommand())
	for _, cmd := range append(group.Commands(), group) {
		cmd.Annotations = map[string]string{app.NeedsNoCluster: ""}
	}
	return group
}

func (c *certIssuer) initCommand() *cobra.Command {
	var hosts []string
	cmd := &cobra.Command{
		Use:   "init [--hosts HOST,...]",
		Short: "Create a CA, a node certificate and a client certificate",
		Long: `Create a CA (ca.pem), a node certificate (node.pem) and a certificate for the client
"` + firstClient + `" (client-` + firstClient + `.pem), each with its key, and print setup instructions.

The node certificate is valid for the loopback addresses and any hosts given with --hosts.
Wildcards match a single label: *.example matches n1.example. All nodes can share this
certificate, or you can issue one per node with "coordctl cert node".`,
		Example: `  coordctl cert init
  coordctl cert init --dir certs --hosts n1.example,n2.example,n3.example`,
		Args: app.ArgRange(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.validate(cmd, withoutWildcards(hosts)); err != nil {
				return err
			}
			for _, host := range []string{"localhost", "127.0.0.1", "::1"} {
				if !slices.Contains(hosts, host) {
					hosts = append(hosts, host)
				}
			}
			return c.init(hosts)
		},
	}
	cmd.Flags().Var((*input.ListFlag)(&hosts), "hosts", "host names and IP addresses of the nodes, in addition to loopback")
	return cmd
}

func (c *certIssuer) nodeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "node HOST...",
		Short: "Issue a node certificate",
		Long: `Issue a node certificate. Each HOST is a name or address that clients or peers use to
reach the node, as set by --advertise-client and --advertise-peer. Any HOST except the
first may be a wildcard such as *.example.`,
		Example: `  coordctl cert node n4.example 10.0.0.4`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return app.UsageError(cmd, "HOST is missing: specify the node's name or address")
			}
			// The first host cannot be a wildcard, because it is also used in the file name.
			if err := c.validate(cmd, append(args[:1:1], withoutWildcards(args[1:])...)); err != nil {
				return err
			}
			return c.issue("node-"+args[0], certs.Subject{Name: args[0], Hosts: args})
		},
	}
}

func (c *certIssuer) clientCommand() *cobra.Command {
	var uri string
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Issue a client certificate",
		Example: `  coordctl cert client alice
  coordctl cert client billing --uri spiffe://example.org/billing`,
		Args: app.ArgRange(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.validate(cmd, args); err != nil {
				return err
			}
			return c.issue("client-"+args[0], certs.Subject{Name: args[0], URI: uri})
		},
	}
	cmd.Flags().StringVar(&uri, "uri", "", "`URI` that identifies the principal instead of NAME, such as spiffe://example.org/billing")
	return cmd
}

// validate checks --lifetime and the given names, which are also used in file names.
func (c *certIssuer) validate(cmd *cobra.Command, names []string) error {
	c.action, c.now = strings.TrimPrefix(cmd.CommandPath(), "coordctl "), time.Now()
	if life := time.Duration(c.lifetime); life == 0 || life > caLifetime {
		return app.UsageError(cmd, "--lifetime "+c.lifetime.String()+" is out of range: must be positive and at most ten years, the CA's lifetime")
	}
	for _, name := range names {
		if !isFileName(name) {
			return app.UsageError(cmd, display.Quote(name)+" is invalid: use letters, digits and . _ - @")
		}
		if _, port, err := net.SplitHostPort(name); err == nil && net.ParseIP(name) == nil {
			return app.UsageError(cmd, display.Quote(name)+" is invalid: omit the port "+port)
		}
	}
	return nil
}

// withoutWildcards returns a copy of hosts in which "*.example" becomes "example".
func withoutWildcards(hosts []string) []string {
	names := make([]string, len(hosts))
	for i, host := range hosts {
		names[i] = strings.TrimPrefix(host, "*.")
	}
	return names
}

func (c *certIssuer) path(name string) string { return filepath.Join(c.dir, name+".pem") }

func (c *certIssuer) keyPath(name string) string { return filepath.Join(c.dir, name+"-key.pem") }

// init creates the CA, node and client files. If any of them already exists, it creates none.
func (c *certIssuer) init(hosts []string) error {
	client := "client-" + firstClient
	for _, name := range []string{"ca", "node", client} {
		for _, path := range []string{c.path(name), c.keyPath(name)} {
			if _, err := os.Lstat(path); err == nil {
				return c.failure(fmt.Errorf("%s already exists", path), "choose another --dir, or move the file aside")
			} else if !errors.Is(err, fs.ErrNotExist) {
				return c.failure(err, "")
			}
		}
	}
	ca, err := certs.NewAuthority("coordd development CA", c.now.Add(-backdate), c.now.Add(caLifetime))
	if err == nil {
		err = ca.Write(c.path("ca"), c.keyPath("ca"))
	}
	if err != nil {
		return c.failure(err, "")
	}
	if err := c.sign(ca, "node", certs.Subject{Name: "node", Hosts: hosts}); err != nil {
		return err
	}
	if err := c.sign(ca, client, certs.Subject{Name: firstClient}); err != nil {
		return err
	}
	return c.printInstructions(hosts, client)
}

// issue issues a certificate signed by the CA in c.dir.
func (c *certIssuer) issue(name string, s certs.Subject) error {
	ca, err := certs.ReadAuthority(c.path("ca"), c.keyPath("ca"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return c.failure(fmt.Errorf("there is no CA in %s", c.dir), "pass your CA's directory with --dir, or create a CA for a new cluster with: coordctl cert init --dir "+shell.Quote(c.dir))
	case err != nil:
		return c.failure(err, "")
	}
	if err := c.sign(ca, name, s); err != nil {
		return err
	}
	until := c.now.Add(time.Duration(c.lifetime)).UTC().Format(time.RFC3339)
	files := certJSON{CA: c.path("ca"), Cert: c.path(name), Key: c.keyPath(name), Until: until}
	return c.PrintResult(files, func(t *app.Table) {
		t.Row("CERTIFICATE", files.Cert)
		t.Row("KEY", files.Key)
		t.Row("VALID UNTIL", files.Until)
	})
}

func (c *certIssuer) sign(ca *certs.Authority, name string, s certs.Subject) error {
	s.NotBefore, s.NotAfter = c.now.Add(-backdate), c.now.Add(time.Duration(c.lifetime))
	pair, err := ca.Issue(s)
	if err == nil {
		err = pair.Write(c.path(name), c.keyPath(name))
	}
	hint := ""
	if errors.Is(err, fs.ErrExist) {
		hint = "move the file aside first, because existing files are never overwritten"
	}
	if err != nil {
		return c.failure(err, hint)
	}
	return nil
}

func (c *certIssuer) failure(err error, hint string) error {
	return &app.Failure{Action: c.action, Reason: err.Error(), Hint: hint, Code: app.ExitFailed}
}

// printInstructions tells the user which files init created, and how to use them.
func (c *certIssuer) printInstructions(hosts []string, client string) error {
	files := struct {
		Node   certJSON `json:"node"`
		Client certJSON `json:"client"`
		Hosts  []string `json:"hosts"`
	}{
		certJSON{CA: c.path("ca"), Cert: c.path("node"), Key: c.keyPath("node")},
		certJSON{CA: c.path("ca"), Cert: c.path(client), Key: c.keyPath(client)},
		hosts,
	}
	if c.Output == app.FormatJSON {
		return c.PrintResult(files, nil)
	}
	// The paths in exported environment variables must be absolute, because commands in other directories inherit them.
	exported := func(path string) string { return shell.Quote(input.AbsPath(path)) }
	nodeFiles := certJSON{CA: shell.Quote(files.Node.CA), Cert: shell.Quote(files.Node.Cert), Key: shell.Quote(files.Node.Key)}
	clientFiles := certJSON{CA: exported(files.Client.CA), Cert: exported(files.Client.Cert), Key: exported(files.Client.Key)}
	return c.PrintText(fmt.Sprintf(`Made in %s: a CA, a certificate for nodes at %s, and one for the client %q.
Keep ca-key.pem secret: anyone who has it can issue node and client certificates.

Start each node with these flags, in addition to its address flags:

  coordd --cert-file %s --key-file %s --trusted-ca-file %s --client-cert-auth \
    --peer-cert-file %s --peer-key-file %s --peer-trusted-ca-file %s

For clients:

  export COORD_CACERT=%s COORD_CERT=%s COORD_KEY=%s
  coordctl status
`, c.dir, strings.Join(hosts, ", "), firstClient, nodeFiles.Cert, nodeFiles.Key, nodeFiles.CA, nodeFiles.Cert, nodeFiles.Key, nodeFiles.CA, clientFiles.CA, clientFiles.Cert, clientFiles.Key))
}

type certJSON struct {
	CA    string `json:"ca"`
	Cert  string `json:"cert"`
	Key   string `json:"key"`
	Until string `json:"valid_until,omitempty"`
}
