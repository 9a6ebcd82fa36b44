package node

import (
	"log/slog"
	"time"

	"golang.org/x/net/http/httpproxy"

	"coordd.dev/internal/server/keys"
)

// The values of --engine.
const (
	EngineRaft = "raft"
	EngineEtcd = "etcd"
)

// DefaultEtcdPrefix is the default of --etcd-prefix.
const DefaultEtcdPrefix = "/coordd/"

// A Config has the settings of a node. The help texts of its flags document them: see [Config.AddFlags].
type Config struct {
	Name    string
	DataDir string

	ListenClient string // host:port; port 0 takes a free one
	ListenPeer   string
	ListenAdmin  string
	ListenRedis  string // empty: no port for Redis clients

	Redis keys.Options

	AdvertiseClient string // host:port; empty: the listen address
	AdvertisePeer   string

	Join            []string
	BootstrapExpect int

	SnapshotEntries  uint64 // 0: the engine's default
	SnapshotInterval time.Duration
	DiskStallLimit   time.Duration // 0: the engine's default
	ElectionTimeout  time.Duration // 0: the engine's default

	BackupDir      string // empty: no scheduled backups
	BackupInterval time.Duration
	BackupKeep     int

	AwaitRestore  bool
	ManualUpgrade bool
	MaxTTL        time.Duration // 0: the server's default

	Engine    string // EngineRaft or EngineEtcd
	Etcd      EtcdConfig
	LogFormat string // "text" or "json"
	LogLevel  slog.Level

	// Files for TLS on the client, admin and Redis ports, and on the peer port. If they are empty,
	// the ports are plain text.
	CertFile, KeyFile, TrustedCAFile             string
	ClientCertAuth                               bool
	PeerCertFile, PeerKeyFile, PeerTrustedCAFile string

	CredentialsFile string // empty: every client may do everything
	AuditLog        string // a file or "stderr"; empty: none
	AuditAll        bool
	MetricsAuth     bool

	MaxStreamsPerClient, MaxCallsPerClient int // 0: the server's defaults

	APIHosts []string // further names by which JSON clients may ask for the node on loopback

	NoConsole    bool
	ConsoleHosts []string // further names by which browsers may ask for the console

	Pprof               bool
	InsecureAllowRemote bool

	Version string // of the program, for other nodes, clients and telemetry; empty: that of package buildinfo

	Memory MemoryBudget // from ManageMemory; not a flag

	source *settingsSource   // from which SIGHUP reads the settings again; nil: they cannot change
	proxy  *httpproxy.Config // the original proxy settings, if bypassProxy has changed them
}

// An EtcdConfig has the settings for --engine etcd.
type EtcdConfig struct {
	Endpoints  []string // of an external etcd; empty: each node runs a member of the cluster's own etcd
	Prefix     string
	Compact    bool
	QuotaBytes int64 // sets an embedded etcd's quota, or declares an external one's; 0: the default

	Username, PasswordFile           string
	CertFile, KeyFile, TrustedCAFile string
}

// embedded reports whether each node runs a member of etcd itself.
func (c *EtcdConfig) embedded() bool { return len(c.Endpoints) == 0 }

// usesExternalEtcd reports whether the log is in an etcd that does not belong to coordd. Its nodes
// become members as soon as they reach that etcd.
func (c *Config) usesExternalEtcd() bool { return c.Engine == EngineEtcd && !c.Etcd.embedded() }
