package node

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"coordd.dev/internal/input"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
)

// AddFlags adds the flags of all settings to f, and sets c to their defaults.
func (c *Config) AddFlags(f *pflag.FlagSet) {
	host, err := os.Hostname()
	if err != nil {
		host = "coordd"
	}
	f.SortFlags = false
	c.SnapshotInterval, c.DiskStallLimit, c.MaxTTL = 30*time.Second, 2*time.Second, server.LongestTTL
	f.StringVar(&c.Name, "name", host, "`name` of this node, shown in logs and by coordctl")
	f.StringVar(&c.DataDir, "data-dir", "coordd-data", "`directory` for the data of this node; each node needs its own")
	f.StringVar(&c.ListenClient, "listen-client", "127.0.0.1:7600", "`address` for clients: the API as gRPC and as JSON")
	f.StringVar(&c.ListenPeer, "listen-peer", "127.0.0.1:7601", "`address` for the other nodes")
	f.StringVar(&c.ListenAdmin, "listen-admin", "127.0.0.1:7602", "`address` for HTTP: the console, /readyz, /livez, /metrics, and the API as JSON")
	f.StringVar(&c.AdvertiseClient, "advertise-client", "", "`address` at which clients reach this node (default: that of --listen-client)")
	f.StringVar(&c.AdvertisePeer, "advertise-peer", "", "`address` at which other nodes reach this node, as in --join (default: that of --listen-peer)")
	f.Var((*input.ListFlag)(&c.Join), "join", "peer `addresses` of all nodes that form the cluster, including this one. To add a node to a running cluster, start it with the addresses of the cluster, then run coordctl member add")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0, "`number` of nodes that form the cluster. With --join and 0 this node only joins a cluster that exists")
	f.Uint64Var(&c.SnapshotEntries, "snapshot-entries", 16<<10, "take a snapshot when the log has this `number` of new entries")
	f.Var((*input.DurationFlag)(&c.SnapshotInterval), "snapshot-interval", "check each `time` whether a snapshot is due; a check may come up to twice as late")
	f.Var((*input.DurationFlag)(&c.DiskStallLimit), "disk-stall-limit", "with --engine raft: stop this node if a write to its disk takes longer than this `time`, so that another node can lead; in a cluster of one or two nodes, only log it. Raise it for disks that pause; a leader whose disk hangs then blocks the cluster for as long")
	c.BackupInterval = 24 * time.Hour
	f.StringVar(&c.BackupDir, "backup-dir", "", "`directory` into which this node writes verified backups, best on another disk than its data (default: none)")
	f.Var((*input.DurationFlag)(&c.BackupInterval), "backup-interval", "`time` between two backups in --backup-dir")
	f.IntVar(&c.BackupKeep, "backup-keep", 7, "`number` of its backups that this node keeps in --backup-dir")
	f.BoolVar(&c.AwaitRestore, "await-restore", false, "for a new cluster that gets a backup: accept no client until coordctl snapshot restore has run. Without effect after that")
	f.BoolVar(&c.ManualUpgrade, "manual-upgrade", false, "after an upgrade, keep the cluster at the old version of its state machine until coordctl upgrade finish, so that you can return to the old coordd")
	f.Var((*input.DurationFlag)(&c.MaxTTL), "max-ttl", "longest lease that a client may ask for; set the same `time` on every node. After a restore nobody gets a lock until the longest lease in the backup has run out")
	c.tlsFlags(f)
	c.Engine, c.LogFormat = EngineRaft, "text"
	AddEngineFlag(f, &c.Engine)
	c.etcdFlags(f)
	c.redisFlags(f)
	f.String("config", "", "JSON `file` with settings")
	f.Var((*lowercaseFlag)(&c.LogFormat), "log-format", "format of the log: `text|json`")
	AddLogLevelFlag(f, &c.LogLevel)
	f.StringVar(&c.CredentialsFile, "credentials-file", "", "JSON `file` with tokens and rights; coordd reads it again when it changes. Without it every client may do everything")
	f.StringVar(&c.AuditLog, "audit-log", "", "`file`, or stderr, for an audit log of refused calls, administrators' changes and new sessions; SIGHUP opens the file again")
	f.BoolVar(&c.AuditAll, "audit-all", false, "also write allowed reads and acquisitions to the audit log")
	f.IntVar(&c.MaxStreamsPerClient, "max-streams-per-client", admission.StreamsPerClient,
		"largest `number` of sessions that one client identity may have at this node, with the Go client or coordctl. Without --credentials-file the limit is for each host, except this one")
	f.IntVar(&c.MaxCallsPerClient, "max-calls-per-client", admission.CallsPerClient, "the same limit for the `number` of calls that are under way from other clients")
	f.Var((*input.ListFlag)(&c.ConsoleHosts), "console-hosts", "host `names` by which browsers may ask for the console, besides IP addresses, localhost, the node's own addresses and the names in --cert-file")
	f.Var((*input.ListFlag)(&c.APIHosts), "api-hosts", "host `names` by which JSON clients and proxies may ask for the node on loopback without TLS, besides IP addresses, localhost, the name of the machine and the node's own addresses")
	f.BoolVar(&c.NoConsole, "no-console", false, "do not serve the console on the admin port")
	f.BoolVar(&c.Pprof, "pprof", false, "serve Go's profiles at /debug/pprof on the admin port")
	f.BoolVar(&c.InsecureAllowRemote, "insecure-allow-remote", false, "allow connections from other machines without TLS; only for networks in which you trust everyone")
}

func (c *Config) tlsFlags(f *pflag.FlagSet) {
	f.StringVar(&c.CertFile, "cert-file", "", "PEM `file` with the certificate for the client, admin and Redis ports. coordd reads this and all other certificate files again when they change")
	f.StringVar(&c.KeyFile, "key-file", "", "PEM `file` with the key for --cert-file")
	f.StringVar(&c.TrustedCAFile, "trusted-ca-file", "", "PEM `file` with the CAs that sign the certificates of clients")
	f.BoolVar(&c.ClientCertAuth, "client-cert-auth", false, "refuse clients without a certificate")
	f.StringVar(&c.PeerCertFile, "peer-cert-file", "", "PEM `file` with the certificate that this node shows to other nodes. It must be valid for the node's peer address, and for both servers and clients")
	f.StringVar(&c.PeerKeyFile, "peer-key-file", "", "PEM `file` with the key for --peer-cert-file")
	f.StringVar(&c.PeerTrustedCAFile, "peer-trusted-ca-file", "", "PEM `file` with the CAs that sign the certificates of nodes")
}

func (c *Config) etcdFlags(f *pflag.FlagSet) {
	e := &c.Etcd
	f.Var((*input.ListFlag)(&e.Endpoints), "etcd-endpoints", "with --engine etcd: `addresses` of an existing etcd in which to keep the log. The nodes then find each other there, without --join. Without this flag each node runs a member of an etcd of the cluster's own")
	f.StringVar(&e.Prefix, "etcd-prefix", DefaultEtcdPrefix, "`prefix` of the cluster's keys in etcd; each cluster needs its own")
	f.BoolVar(&e.Compact, "etcd-compact", false, "delete old revisions of all keys in the existing etcd when coordd truncates its log. Use it if nothing else compacts that etcd. With authentication, etcd 3.7 requires a user with the role root for this")
	f.Int64Var(&e.QuotaBytes, "etcd-quota-bytes", 0, "largest size in `bytes` of the cluster's own etcd database; at this size the cluster accepts no changes. Set the same on every node (default 8 GiB)")
	f.StringVar(&e.Username, "etcd-username", "", "`name` of an etcd user that may read and write the prefix")
	f.StringVar(&e.PasswordFile, "etcd-password-file", "", "`file` with the password of that user")
	f.StringVar(&e.CertFile, "etcd-cert-file", "", "PEM `file` with the certificate that coordd shows to the existing etcd")
	f.StringVar(&e.KeyFile, "etcd-key-file", "", "PEM `file` with the key for --etcd-cert-file")
	f.StringVar(&e.TrustedCAFile, "etcd-trusted-ca-file", "", "PEM `file` with the CAs that sign the certificate of the existing etcd")
}

func (c *Config) redisFlags(f *pflag.FlagSet) {
	f.StringVar(&c.ListenRedis, "listen-redis", "", "`address` for programs that lock with a Redis client, such as 127.0.0.1:7603 (default: none)")
	f.BoolVar(&c.Redis.UniqueValues, "redis-unique-values", false, "promise that Redis clients use a new value for each acquisition. A SET NX that is repeated after a lost reply then succeeds. If two clients do use one value, both get the lock")
	f.BoolVar(&c.Redis.Queue, "redis-queue", false, "give Redis clients that poll a lock a place in its queue. That is fair, but leaves the lock idle until their next try")
}

// AddEngineFlag adds --engine to f. Its default is the present value of engine.
func AddEngineFlag(f *pflag.FlagSet, engine *string) {
	f.Var((*lowercaseFlag)(engine), "engine", "what replicates the log: `raft|etcd`")
}

// AddLogLevelFlag adds --log-level to f. Its default is the present value of level.
func AddLogLevelFlag(f *pflag.FlagSet, level *slog.Level) {
	f.Var(&levelFlag{level}, "log-level", "lowest level that is logged: `debug|info|warn|error`")
}

// A lowercaseFlag is a flag with a few possible values. It accepts them in capitals too.
type lowercaseFlag string

func (l *lowercaseFlag) String() string { return string(*l) }
func (l *lowercaseFlag) Type() string   { return "string" }

func (l *lowercaseFlag) Set(s string) error {
	*l = lowercaseFlag(strings.ToLower(s))
	return nil
}

// A levelFlag reads a slog.Level. It accepts only the names in the help text, in capitals too, and
// not the offsets that slog would accept.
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
