package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"coordd.dev/internal/platform/input"
	"coordd.dev/internal/server"
)

// AddFlags adds a flag for each setting to f, and sets the fields of c to their defaults.
func (c *Config) AddFlags(f *pflag.FlagSet) {
	host, err := os.Hostname()
	if err != nil {
		host = "coordd"
	}
	f.SortFlags = false
	c.SnapshotInterval, c.DiskStallLimit, c.MaxTTL = 30*time.Second, 2*time.Second, server.LongestTTL
	f.StringVar(&c.Name, "name", host, "`name` of this node, shown in logs and by coordctl")
	f.StringVar(&c.DataDir, "data-dir", "coordd-data", "`directory` in which this node stores its data; must not be shared with other nodes")
	f.StringVar(&c.ListenClient, "listen-client", "127.0.0.1:7600", "`address` to listen on for client traffic (gRPC and JSON)")
	f.StringVar(&c.ListenPeer, "listen-peer", "127.0.0.1:7601", "`address` to listen on for peer traffic")
	f.StringVar(&c.ListenAdmin, "listen-admin", "127.0.0.1:7602", "`address` to listen on for the console, /readyz, /livez, /metrics and the JSON API")
	f.StringVar(&c.AdvertiseClient, "advertise-client", "", "`address` to advertise to clients (default: same as --listen-client)")
	f.StringVar(&c.AdvertisePeer, "advertise-peer", "", "`address` to advertise to other nodes, as listed in --join (default: same as --listen-peer)")
	f.Var((*input.ListFlag)(&c.Join), "join", "peer `addresses` of all initial cluster members, including this node. To add a node to a running cluster, start it with the existing members' addresses, then run coordctl member add")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0, "`number` of nodes in the initial cluster. If 0, a node with --join can only join an existing cluster")
	f.Uint64Var(&c.SnapshotEntries, "snapshot-entries", 16<<10, "`number` of new log entries that triggers a snapshot; scaled up if the state exceeds 64 MiB and the disk has room")
	f.Var((*input.DurationFlag)(&c.SnapshotInterval), "snapshot-interval", "minimum `time` between checks for whether a snapshot is due; the actual interval can be up to twice as long")
	f.Var((*input.DurationFlag)(&c.DiskStallLimit), "disk-stall-limit", "maximum `time` for a disk write (--engine raft only). If a write takes longer, this node exits so that another can become leader. In a cluster of one or two nodes, the stall is only logged. On a consistently slow disk, the limit is up to three times as long. A higher value tolerates slow disks, but lets a leader with a hung disk block the cluster for longer")
	c.ElectionTimeout = 300 * time.Millisecond
	f.Var((*input.DurationFlag)(&c.ElectionTimeout), "election-timeout", "minimum `time` without contact with the leader before this node starts an election; use the same value on every node. --engine raft extends it while disks or the network are slow, embedded etcd uses at least 500ms, and an external etcd ignores it. A higher value tolerates longer pauses, but delays failover")
	c.BackupInterval = 24 * time.Hour
	f.StringVar(&c.BackupDir, "backup-dir", "", "`directory` for scheduled, verified backups, preferably on a different disk from --data-dir (default: none)")
	f.Var((*input.DurationFlag)(&c.BackupInterval), "backup-interval", "`time` between scheduled backups to --backup-dir")
	f.IntVar(&c.BackupKeep, "backup-keep", 7, "`number` of this node's backups to retain in --backup-dir")
	f.BoolVar(&c.AwaitRestore, "await-restore", false, "reject clients until coordctl snapshot restore has loaded a backup into this new cluster. Set it on every node. Has no effect after the restore, or once a client has used the cluster")
	f.BoolVar(&c.ManualUpgrade, "manual-upgrade", false, "after an upgrade, keep the old state machine version until you run coordctl upgrade finish, so that you can still roll back to the previous release")
	f.Var((*input.DurationFlag)(&c.MaxTTL), "max-ttl", "maximum lease `time` that a client may request; use the same value on every node. After a restore, no locks are granted until the longest lease in the backup has expired")
	c.tlsFlags(f)
	c.Engine, c.LogFormat, c.CredentialsFile = EngineRaft, "text", ""
	AddEngineFlag(f, &c.Engine)
	c.etcdFlags(f)
	c.redisFlags(f)
	f.Var(new(singleFileFlag), "config", "path to a JSON configuration `file`")
	f.Var((*lowercaseFlag)(&c.LogFormat), "log-format", "log format: `text|json`")
	AddLogLevelFlag(f, &c.LogLevel)
	f.Var((*singleFileFlag)(&c.CredentialsFile), "credentials-file", "JSON `file` of tokens and permissions, reloaded when it changes. If unset, every client has full access")
	f.BoolVar(&c.MetricsAuth, "metrics-auth", false, "serve /metrics only to principals with the read permission on cluster. By default, other callers get the metrics without protected names")
	f.StringVar(&c.AuditLog, "audit-log", "", "write an audit log of denied calls, administrative changes and new sessions to this `file`, or to stderr. SIGHUP reopens the file")
	f.BoolVar(&c.AuditAll, "audit-all", false, "also write allowed reads and acquisitions to the audit log")
	f.IntVar(&c.MaxStreamsPerClient, "max-streams-per-client", 0,
		"maximum `number` of streaming sessions (Go client and coordctl) per client identity on this node; 0 chooses it by the memory budget. Without --credentials-file, the limit applies per remote host")
	f.IntVar(&c.MaxCallsPerClient, "max-calls-per-client", 0, "maximum `number` of concurrent unary calls per client identity on this node; 0 chooses it by the memory budget. Without --credentials-file, the limit applies per remote host")
	f.Var((*input.ListFlag)(&c.ConsoleHosts), "console-hosts", "additional host `names` that browsers may use to reach the console. IP addresses, localhost, the node's own addresses and the names in --cert-file are always allowed")
	f.Var((*input.ListFlag)(&c.APIHosts), "api-hosts", "additional host `names` that JSON clients and proxies may use to reach the node over loopback without TLS. IP addresses, localhost, the machine's host name and the node's own addresses are always allowed")
	f.BoolVar(&c.NoConsole, "no-console", false, "do not serve the console on the admin port")
	f.BoolVar(&c.Pprof, "pprof", false, "serve Go runtime profiles at /debug/pprof on the admin port")
	f.BoolVar(&c.InsecureAllowRemote, "insecure-allow-remote", false, "allow connections from other machines without TLS or without authentication; use only on a fully trusted network")
}

func (c *Config) tlsFlags(f *pflag.FlagSet) {
	f.StringVar(&c.CertFile, "cert-file", "", "PEM `file` containing the TLS certificate for the client, admin and Redis ports. All certificate files are reloaded when they change")
	f.StringVar(&c.KeyFile, "key-file", "", "PEM `file` containing the private key for --cert-file")
	f.StringVar(&c.TrustedCAFile, "trusted-ca-file", "", "PEM `file` containing the CAs used to verify client certificates")
	f.BoolVar(&c.ClientCertAuth, "client-cert-auth", false, "require clients to present a certificate (mTLS)")
	f.StringVar(&c.PeerCertFile, "peer-cert-file", "", "PEM `file` containing the certificate that this node presents to its peers. It must be valid for the node's peer address and allow both server and client authentication")
	f.StringVar(&c.PeerKeyFile, "peer-key-file", "", "PEM `file` containing the private key for --peer-cert-file")
	f.StringVar(&c.PeerTrustedCAFile, "peer-trusted-ca-file", "", "PEM `file` containing the CAs used to verify peer certificates")
}

func (c *Config) etcdFlags(f *pflag.FlagSet) {
	e := &c.Etcd
	f.Var((*input.ListFlag)(&e.Endpoints), "etcd-endpoints", "`addresses` of an external etcd cluster that stores the log (--engine etcd only). Nodes then discover each other through etcd and do not need --join. If unset, each node runs an embedded etcd member")
	f.StringVar(&e.Prefix, "etcd-prefix", DefaultEtcdPrefix, "etcd key `prefix`; must be unique to this cluster")
	f.BoolVar(&e.Compact, "etcd-compact", false, "compact the history of all keys in the external etcd whenever coordd truncates its log. Enable this if nothing else compacts that etcd. With authentication enabled, etcd 3.7 requires the root role for compaction")
	f.Int64Var(&e.QuotaBytes, "etcd-quota-bytes", 0, "maximum size of etcd's database in `bytes`; use the same value on every node. For embedded etcd, the default is 8 GiB. For an external etcd before 3.6, which does not report its quota, set this to its --quota-backend-bytes. Otherwise coordd assumes 2 GiB and only warns when etcd fills up")
	f.StringVar(&e.Username, "etcd-username", "", "`name` of an etcd user with read and write access to --etcd-prefix")
	f.StringVar(&e.PasswordFile, "etcd-password-file", "", "`file` containing the password for --etcd-username")
	f.StringVar(&e.CertFile, "etcd-cert-file", "", "PEM `file` containing the client certificate for the external etcd")
	f.StringVar(&e.KeyFile, "etcd-key-file", "", "PEM `file` containing the private key for --etcd-cert-file")
	f.StringVar(&e.TrustedCAFile, "etcd-trusted-ca-file", "", "PEM `file` containing the CAs used to verify the external etcd's certificate")
}

func (c *Config) redisFlags(f *pflag.FlagSet) {
	f.StringVar(&c.ListenRedis, "listen-redis", "", "`address` to listen on for Redis lock clients, such as 127.0.0.1:7603 (default: none)")
	f.BoolVar(&c.Redis.UniqueValues, "redis-unique-values", false, "assume that Redis clients use a unique value for every acquisition. This lets a client retry SET NX successfully after a lost reply. If two clients use the same value, both acquire the lock")
	f.BoolVar(&c.Redis.Queue, "redis-queue", false, "give polling Redis clients a place in the lock's queue. This makes locking fair, but the lock stays idle until the next client in line polls again")
}

// AddEngineFlag adds the --engine flag to f, using *engine as the default.
func AddEngineFlag(f *pflag.FlagSet, engine *string) {
	f.Var((*lowercaseFlag)(engine), "engine", "replication engine: `raft|etcd`")
}

// AddLogLevelFlag adds the --log-level flag to f, using *level as the default.
func AddLogLevelFlag(f *pflag.FlagSet, level *slog.Level) {
	f.Var(&levelFlag{level}, "log-level", "minimum log level: `debug|info|warn|error`")
}

// A lowercaseFlag is a string flag that converts its value to lowercase, so that the value is case-insensitive.
type lowercaseFlag string

func (l *lowercaseFlag) String() string { return string(*l) }
func (l *lowercaseFlag) Type() string   { return "string" }

func (l *lowercaseFlag) Set(s string) error {
	*l = lowercaseFlag(strings.ToLower(s))
	return nil
}

// A singleFileFlag is a path that cannot be given twice with different values. Someone who names two files expects both
// to apply, so using only the last one could drop a restriction.
type singleFileFlag string

func (f *singleFileFlag) String() string { return string(*f) }
func (f *singleFileFlag) Type() string   { return "string" }

func (f *singleFileFlag) Set(s string) error {
	if *f != "" && string(*f) != s {
		return fmt.Errorf("it is already set to %s; merge the files, and pass the flag only once", *f)
	}
	*f = singleFileFlag(s)
	return nil
}

// A levelFlag parses a slog.Level. It accepts only the names in the help text, ignoring case. Unlike slog, it
// does not accept offsets such as "info+2".
type levelFlag struct{ to *slog.Level }

func (l *levelFlag) String() string { return strings.ToLower(l.to.String()) }
func (l *levelFlag) Type() string   { return "level" }

func (l *levelFlag) Set(s string) error {
	switch strings.ToLower(s) {
	case "debug", "info", "warn", "error":
		return l.to.UnmarshalText([]byte(s))
	}
	return errors.New("must be debug, info, warn or error")
}
