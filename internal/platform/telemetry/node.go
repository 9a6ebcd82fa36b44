package telemetry

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// A NodeState holds the values that are read from a node on each metrics collection. They are available as soon
// as the process starts, even while the node has no cluster.
type NodeState struct {
	Ready       bool // clients can use the node
	LeaderKnown bool

	Members, Voters int64 // according to this node's view of the configuration
	Unreachable     int64 // members that the leader cannot reach; 0 on other nodes

	EntriesBehind int64     // committed entries that this node has not applied
	LogEntries    int64     // number of entries in the log
	StorageBytes  int64     // size of the log and the snapshots
	SnapshotBytes int64     // size of the newest snapshot
	SnapshotTime  time.Time // when it was taken; zero if there is none

	EtcdMember string // name of the etcd member in use; empty with Raft

	DiskAvailable, DiskSize int64 // of the file system that contains the data directory, in bytes

	BackupInterval time.Duration // between scheduled backups; 0 if the node writes none
	BackupTime     time.Time     // when the last good one was taken; zero if there is none
	BackupFailing  bool          // the last attempt failed

	DroppedLogLines int64 // since the start of the process

	Certificates []Certificate
	IssuerKeys   map[string]time.Time // when each issuer's keys were fetched; zero if there are none

	RejectedFiles map[string]bool // for the name of each [File] that the node has, whether it is rejected
}

// A File is a kind of file that a node rereads while it runs.
type File uint8

// Files.
const (
	CredentialsFile File = iota + 1
	IssuerFiles
	ClientTLSFiles
	PeerTLSFiles
	EtcdFiles
	ConfigFile
	files // one above the last kind
)

func (f File) String() string {
	return nameOf(uint8(f), "credentials", "issuer", "client_tls", "peer_tls", "etcd", "config")
}

// A Certificate describes the certificate that expires first in a port's chain.
type Certificate struct {
	Port     Port
	Expiry   time.Time
	Lifetime time.Duration
}

// A Port is one of a node's ports.
type Port uint8

// Ports.
const (
	ClientPort Port = iota + 1
	PeerPort
	AdminPort
	EtcdPort // an external etcd's port, to which the node presents a client certificate
	ports    // one above the last port
)

func (p Port) String() string { return nameOf(uint8(p), "client", "peer", "admin", "etcd") }

const (
	keyPort   = attribute.Key("coord.port")
	keyFile   = attribute.Key("coord.file")
	keyIssuer = attribute.Key("issuer")
	keyMember = attribute.Key("member")
)

// A Node reports the state of a node.
type Node struct{ gauges metric.Registration }

// NewNode returns a Node that calls read on each metrics collection, until Close is called. If mp is nil, it
// uses OpenTelemetry's global provider.
func NewNode(mp metric.MeterProvider, read func() NodeState) *Node {
	m := meter(mp)
	var all []metric.Observable
	var observe []func(metric.Observer, *NodeState)
	gauge := func(name, unit, description string, value func(*NodeState) int64) {
		g := instrument(m.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description)))
		all = append(all, g)
		observe = append(observe, func(o metric.Observer, s *NodeState) { o.ObserveInt64(g, value(s)) })
	}
	gauge("coord.node.ready", "{node}", "1 if this node is ready to serve clients, otherwise 0.",
		func(s *NodeState) int64 { return oneIf(s.Ready) })
	gauge("coord.raft.leader.known", "{node}", "1 if this node has a known leader, otherwise 0.",
		func(s *NodeState) int64 { return oneIf(s.LeaderKnown) })
	gauge("coord.members", "{member}", "Number of cluster members, as seen by this node.",
		func(s *NodeState) int64 { return s.Members })
	gauge("coord.members.voting", "{member}", "Number of voting members, as seen by this node.",
		func(s *NodeState) int64 { return s.Voters })
	gauge("coord.members.unreachable", "{member}", "Number of members that the leader cannot reach. Other nodes report 0.",
		func(s *NodeState) int64 { return s.Unreachable })
	gauge("coord.raft.behind", "{entry}", "Number of log entries that are known to be committed but not yet applied on this node.",
		func(s *NodeState) int64 { return s.EntriesBehind })
	gauge("coord.raft.log.entries", "{entry}", "Number of entries in the replicated log.",
		func(s *NodeState) int64 { return s.LogEntries })
	gauge("coord.raft.storage.size", "By", "Disk space used by this node's log and snapshots, or by the etcd database.",
		func(s *NodeState) int64 { return s.StorageBytes })
	gauge("coord.raft.snapshot.size", "By", "Size of the latest snapshot.",
		func(s *NodeState) int64 { return s.SnapshotBytes })
	gauge("coord.raft.snapshot.timestamp", "s", "Unix time of the latest snapshot, or 0 if there is none.",
		func(s *NodeState) int64 { return unixTime(s.SnapshotTime) })
	gauge("coord.disk.available", "By", "Free space on the file system that contains the data directory.",
		func(s *NodeState) int64 { return s.DiskAvailable })
	gauge("coord.disk.size", "By", "Total size of the file system that contains the data directory.",
		func(s *NodeState) int64 { return s.DiskSize })
	gauge("coord.backup.interval", "s", "Interval between this node's scheduled backups, or 0 if they are disabled.",
		func(s *NodeState) int64 { return int64(s.BackupInterval / time.Second) })
	gauge("coord.backup.timestamp", "s", "Unix time of this node's last successful scheduled backup, or 0 if there is none.",
		func(s *NodeState) int64 { return unixTime(s.BackupTime) })
	gauge("coord.backup.failing", "{node}", "1 if this node's last scheduled backup failed, otherwise 0.",
		func(s *NodeState) int64 { return oneIf(s.BackupFailing) })
	dropped := instrument(m.Int64ObservableCounter("coord.log.dropped", metric.WithUnit("{line}"),
		metric.WithDescription("Number of log lines dropped because the log destination was blocked or unavailable.")))
	labelled, observeLabelled := labelledGauges(m)
	all, observe = append(all, labelled...), append(observe, observeLabelled)
	return &Node{gauges: instrument(m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		s := read()
		for _, f := range observe {
			f(o, &s)
		}
		o.ObserveInt64(dropped, s.DroppedLogLines)
		return nil
	}, append(all, dropped)...))}
}

// labelledGauges returns the gauges of a node that have attributes, and the function that sets them.
func labelledGauges(m metric.Meter) (all []metric.Observable, observe func(metric.Observer, *NodeState)) {
	expiry := instrument(m.Int64ObservableGauge("coord.certificate.expiry.timestamp", metric.WithUnit("s"),
		metric.WithDescription("Unix time at which a port's certificate or its CA expires, whichever comes first.")))
	lifetime := instrument(m.Int64ObservableGauge("coord.certificate.lifetime", metric.WithUnit("s"),
		metric.WithDescription("Total validity period of a port's certificate or its CA, whichever expires first.")))
	keys := instrument(m.Int64ObservableGauge("coord.issuer.keys.timestamp", metric.WithUnit("s"),
		metric.WithDescription("Unix time at which this node last fetched a token issuer's keys, or 0 if it has none.")))
	member := instrument(m.Int64ObservableGauge("coord.etcd.member", metric.WithUnit("{member}"),
		metric.WithDescription("1 for the etcd member that this node uses.")))
	rejected := instrument(m.Int64ObservableGauge("coord.file.rejected", metric.WithUnit("{file}"),
		metric.WithDescription("1 if a changed file has been unusable for at least ten seconds, otherwise 0.")))
	return []metric.Observable{expiry, lifetime, keys, member, rejected}, func(o metric.Observer, s *NodeState) {
		if s.EtcdMember != "" {
			o.ObserveInt64(member, 1, metric.WithAttributes(keyMember.String(s.EtcdMember)))
		}
		for _, c := range s.Certificates {
			port := metric.WithAttributes(keyPort.String(c.Port.String()))
			o.ObserveInt64(expiry, unixTime(c.Expiry), port)
			o.ObserveInt64(lifetime, int64(c.Lifetime/time.Second), port)
		}
		for issuer, fetched := range s.IssuerKeys {
			o.ObserveInt64(keys, unixTime(fetched), metric.WithAttributes(keyIssuer.String(issuer)))
		}
		for file, is := range s.RejectedFiles {
			o.ObserveInt64(rejected, oneIf(is), metric.WithAttributes(keyFile.String(file)))
		}
	}
}

// Close unregisters the gauges. After it returns, the function passed to NewNode is no longer called.
func (n *Node) Close() error {
	if err := n.gauges.Unregister(); err != nil {
		return fmt.Errorf("unregister gauges: %w", err)
	}
	return nil
}

func oneIf(is bool) int64 {
	if is {
		return 1
	}
	return 0
}

// unixTime returns t as a Unix time in seconds, or 0 if t is the zero time.
func unixTime(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.Unix()
}
