package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/server"
)

const (
	minSnapshotInterval = 5 * time.Millisecond   // the minimum that the raft library accepts
	minStallLimit       = 100 * time.Millisecond // a write to a healthy disk takes less time than this

	minElectionTimeout = 100 * time.Millisecond
	maxElectionTimeout = 10 * time.Second
	minEtcdQuota       = 128 << 20 // below this, the reserves would not fit
)

// Validate checks the settings without opening any files or ports, and returns all errors that it finds.
func (c *Config) Validate() error {
	errs := slices.Concat(c.listenErrors(), c.tlsErrors(), c.etcdErrors(), c.backupErrors(),
		hostErrors("--api-hosts", c.APIHosts), hostErrors("--console-hosts", c.ConsoleHosts))
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	for _, a := range []struct{ flag, address string }{
		{"--advertise-client", c.AdvertiseClient},
		{"--advertise-peer", c.AdvertisePeer},
	} {
		if a.address == "" {
			continue
		}
		if err := peer.CheckAddress(a.address); err != nil {
			fail("%s: %w", a.flag, err)
		}
	}
	if _, err := peer.ParseJoin(c.Join); err != nil {
		fail("--join: %w", err)
	}
	if c.Engine != EngineRaft && c.Engine != EngineEtcd {
		fail("--engine %q: must be raft or etcd", c.Engine)
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		fail("--log-format %q: must be text or json", c.LogFormat)
	}
	if c.Name == "" {
		fail("--name: must not be empty")
	}
	if c.DataDir == "" {
		fail("--data-dir: must not be empty")
	}
	if c.SnapshotInterval != 0 && c.SnapshotInterval < minSnapshotInterval {
		fail("--snapshot-interval %v: must be at least %v", c.SnapshotInterval, minSnapshotInterval)
	}
	if c.DiskStallLimit != 0 && c.DiskStallLimit < minStallLimit {
		fail("--disk-stall-limit %v: must be at least %v", c.DiskStallLimit, minStallLimit)
	}
	if c.ElectionTimeout != 0 && (c.ElectionTimeout < minElectionTimeout || c.ElectionTimeout > maxElectionTimeout) {
		fail("--election-timeout %v: must be from %v to %v", c.ElectionTimeout, minElectionTimeout, maxElectionTimeout)
	}
	if c.MaxTTL != 0 && (c.MaxTTL < server.DefaultTTL || c.MaxTTL > server.LongestTTL) {
		fail("--max-ttl %v: must be from %v (the default client TTL) to %v", c.MaxTTL, server.DefaultTTL, server.LongestTTL)
	}
	if c.MetricsAuth && c.CredentialsFile == "" {
		fail("--metrics-auth: requires --credentials-file")
	}
	if c.AuditAll && c.AuditLog == "" {
		fail("--audit-all: there is no audit log; set --audit-log too")
	}
	if c.MaxStreamsPerClient < 0 {
		fail("--max-streams-per-client %d: must not be negative; use 0 for the default limit", c.MaxStreamsPerClient)
	}
	if c.MaxCallsPerClient < 0 {
		fail("--max-calls-per-client %d: must not be negative; use 0 for the default limit", c.MaxCallsPerClient)
	}
	if c.BootstrapExpect < 0 {
		fail("--bootstrap-expect %d: must not be negative", c.BootstrapExpect)
	}
	return errors.Join(errs...)
}

// listenErrors reports malformed addresses, and ports that other machines could use without TLS or without
// authentication. Embedded etcd has no ports of its own: it uses the peer port.
func (c *Config) listenErrors() (errs []error) {
	const authFlags = "--client-cert-auth with --trusted-ca-file, or --credentials-file"
	var forClients, forPeers string // what a public port lacks, and how to add it
	switch authenticates := c.ClientCertAuth || c.CredentialsFile != ""; {
	case c.CertFile == "" && !authenticates:
		forClients = "without TLS and authentication anyone who can reach it has full access. Set --cert-file and --key-file, and either " + authFlags
	case c.CertFile == "":
		forClients = "without TLS anyone on the network could steal a client's credentials. Set --cert-file and --key-file"
	case !authenticates:
		forClients = "TLS alone does not authenticate clients, so anyone who can reach it has full access. Set " + authFlags
	}
	if c.PeerCertFile == "" { // with TLS, peers always need a certificate
		forPeers = "without TLS anyone who can reach it could take every lock. Set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"
	}
	for _, l := range []struct{ flag, address, lack string }{
		{"--listen-client", c.ListenClient, forClients},
		{"--listen-peer", c.ListenPeer, forPeers},
		{"--listen-admin", c.ListenAdmin, forClients},
		{"--listen-redis", c.ListenRedis, forClients},
	} {
		host, _, err := net.SplitHostPort(l.address)
		switch {
		case l.flag == "--listen-redis" && l.address == "": // this port is optional
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: address %q is not host:port", l.flag, l.address))
		case !endpoint.IsLoopback(host) && l.lack != "" && !c.InsecureAllowRemote:
			errs = append(errs, fmt.Errorf("%s %s: not a loopback address, and %s. Alternatively, listen on 127.0.0.1, "+
				"or use --insecure-allow-remote on a trusted network", l.flag, l.address, l.lack))
		}
	}
	return errs
}

// tlsErrors reports TLS flags that are set without the other flags that they require.
func (c *Config) tlsErrors() (errs []error) {
	// split takes alternating flag names and values, and returns which flags are set and which are not.
	split := func(flags ...string) (set, missing []string) {
		for i := 0; i < len(flags); i += 2 {
			if flags[i+1] != "" {
				set = append(set, flags[i])
			} else {
				missing = append(missing, flags[i])
			}
		}
		return set, missing
	}
	fail := func(set, missing []string, hint string) {
		errs = append(errs, fmt.Errorf("%s without %s: %s", strings.Join(set, ", "), strings.Join(missing, " and "), hint))
	}
	certAuth := ""
	if c.ClientCertAuth {
		certAuth = "true"
	}
	set, missing := split("--cert-file", c.CertFile, "--key-file", c.KeyFile)
	if clientCerts, _ := split("--trusted-ca-file", c.TrustedCAFile, "--client-cert-auth", certAuth); len(missing) > 0 && len(set)+len(clientCerts) > 0 {
		fail(append(set, clientCerts...), missing, "these flags must be set together; to create a certificate and key, run: coordctl cert init")
	}
	if c.ClientCertAuth && c.TrustedCAFile == "" {
		fail([]string{"--client-cert-auth"}, []string{"--trusted-ca-file"}, "specify the CA that signed the client certificates")
	}
	set, missing = split("--peer-cert-file", c.PeerCertFile, "--peer-key-file", c.PeerKeyFile, "--peer-trusted-ca-file", c.PeerTrustedCAFile)
	if len(set) > 0 && len(missing) > 0 {
		fail(set, missing, "these flags must be set together because nodes always verify each other's certificates")
	}
	return errs
}

func (c *Config) etcdErrors() (errs []error) {
	e := &c.Etcd
	fail := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.Engine != EngineEtcd && len(e.Endpoints) > 0 {
		fail("--etcd-endpoints: requires --engine etcd")
	}
	if e.QuotaBytes != 0 && e.QuotaBytes < minEtcdQuota {
		fail("--etcd-quota-bytes %d: must be at least %d", e.QuotaBytes, minEtcdQuota)
	}
	if slices.Contains(e.Endpoints, "") {
		fail("--etcd-endpoints: one of the addresses is empty")
	}
	if c.Engine == EngineEtcd && !strings.HasSuffix(e.Prefix, "/") {
		fail("--etcd-prefix %q: must end in a slash", e.Prefix)
	}
	for _, f := range []struct{ flag, value string }{
		{"--etcd-username", e.Username}, {"--etcd-cert-file", e.CertFile}, {"--etcd-trusted-ca-file", e.TrustedCAFile},
	} {
		if f.value != "" && len(e.Endpoints) == 0 {
			fail("%s: requires --etcd-endpoints", f.flag)
		}
	}
	if (e.Username == "") != (e.PasswordFile == "") {
		fail("--etcd-username and --etcd-password-file: set both or neither")
	}
	if (e.CertFile == "") != (e.KeyFile == "") {
		fail("--etcd-cert-file and --etcd-key-file: set both or neither")
	}
	return errs
}
