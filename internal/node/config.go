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

// A Config holds a node's settings. They are documented in the help text of their flags; see [Config.AddFlags].
type Config struct {
	Name    string
	DataDir string

	ListenClient string // host:port; port 0 selects a free port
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

	// TLS files for the client, admin and Redis ports, and for the peer port. If they are not set, the ports
	// use plaintext.
	CertFile, KeyFile, TrustedCAFile             string
	ClientCertAuth                               bool
	PeerCertFile, PeerKeyFile, PeerTrustedCAFile string

	CredentialsFile string // empty: every client has full access
	AuditLog        string // a file or "stderr"; empty: none
	AuditAll        bool
	MetricsAuth     bool

	MaxStreamsPerClient, MaxCallsPerClient int // 0: the server's defaults

	APIHosts []string // additional host names that JSON clients may use on loopback

	NoConsole    bool
	ConsoleHosts []string // additional host names that browsers may use for the console

	Pprof               bool
	InsecureAllowRemote bool

	Version string // program version, reported to peers, clients and telemetry; empty: buildinfo.Version

	Memory MemoryBudget // from ManageMemory; not a flag

	source *settingsSource   // reloads the settings on SIGHUP; nil: they cannot be reloaded
	proxy  *httpproxy.Config // the original proxy settings, if bypassProxy has changed them
}

// An EtcdConfig holds the settings for --engine etcd.
type EtcdConfig struct {
	Endpoints  []string // addresses of an external etcd; empty: each node runs an embedded etcd member
	Prefix     string
	Compact    bool
	QuotaBytes int64 // sets an embedded etcd's quota, or declares an external one's; 0: the default

	Username, PasswordFile           string
	CertFile, KeyFile, TrustedCAFile string
}

// embedded reports whether each node runs an embedded etcd member.
func (c *EtcdConfig) embedded() bool { return len(c.Endpoints) == 0 }

// usesExternalEtcd reports whether the log is stored in an external etcd. In that case, a node becomes a member
// as soon as it reaches etcd.
func (c *Config) usesExternalEtcd() bool { return c.Engine == EngineEtcd && !c.Etcd.embedded() }
