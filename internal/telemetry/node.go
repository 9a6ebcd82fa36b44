package telemetry

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// A NodeState has the values of a node that are read each time the metrics are collected. They exist
// from the start of the process, also while the node has no cluster.
type NodeState struct {
	Ready       bool // clients can use the node
	LeaderKnown bool

	Members, Voters int64 // in the configuration of the cluster, as this node knows it
	Unreachable     int64 // members that do not answer the leader; 0 on other nodes

	EntriesBehind int64     // committed entries that this node has not applied
	LogEntries    int64     // in the log
	StorageBytes  int64     // of the log and the snapshots
	SnapshotBytes int64     // of the newest snapshot
	SnapshotTime  time.Time // when it was taken; zero if there is none

	DiskAvailable, DiskSize int64 // of the file system with the data directory, in bytes

	BackupInterval time.Duration // between scheduled backups; 0 if the node writes none
	BackupTime     time.Time     // when the last good one was taken; zero if there is none
	BackupFailing  bool          // the last attempt failed

	DroppedLogLines int64 // since the start of the process

	Expiry map[Port]time.Time // when the certificate of each port expires; only of ports with TLS
}

// A Port is one of a node's ports.
type Port uint8

// Ports.
const (
	ClientPort Port = iota + 1
	PeerPort
	AdminPort
	ports // one above the last port
)

func (p Port) String() string { return nameOf(uint8(p), "client", "peer", "admin") }

const keyPort = attribute.Key("coord.port")

// A Node reports the state of a node.
type Node struct{ gauges metric.Registration }

// NewNode returns a Node that calls read at each collection of the metrics, until Close. A provider
// that is nil stands for OpenTelemetry's global one.
func NewNode(mp metric.MeterProvider, read func() NodeState) *Node {
	m := meter(mp)
	var all []metric.Observable
	var observe []func(metric.Observer, *NodeState)
	gauge := func(name, unit, description string, value func(*NodeState) int64) {
		g := instrument(m.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description)))
		all = append(all, g)
		observe = append(observe, func(o metric.Observer, s *NodeState) { o.ObserveInt64(g, value(s)) })
	}
	gauge("coord.node.ready", "{node}", "1 if clients can use this node, otherwise 0.",
		func(s *NodeState) int64 { return oneIf(s.Ready) })
	gauge("coord.raft.leader.known", "{node}", "1 if this node knows a leader, otherwise 0.",
		func(s *NodeState) int64 { return oneIf(s.LeaderKnown) })
	gauge("coord.members", "{member}", "Members of the cluster, as this node knows them.",
		func(s *NodeState) int64 { return s.Members })
	gauge("coord.members.voting", "{member}", "Members of the cluster that have a vote, as this node knows them.",
		func(s *NodeState) int64 { return s.Voters })
	gauge("coord.members.unreachable", "{member}", "Members that do not answer this node. Only the leader asks them; others report 0.",
		func(s *NodeState) int64 { return s.Unreachable })
	gauge("coord.raft.behind", "{entry}", "Committed log entries that this node has not applied yet, as far as it knows.",
		func(s *NodeState) int64 { return s.EntriesBehind })
	gauge("coord.raft.log.entries", "{entry}", "Entries in the log.",
		func(s *NodeState) int64 { return s.LogEntries })
	gauge("coord.raft.storage.size", "By", "Size of the log and the snapshots on this node's disk, or of etcd's database.",
		func(s *NodeState) int64 { return s.StorageBytes })
	gauge("coord.raft.snapshot.size", "By", "Size of the newest snapshot.",
		func(s *NodeState) int64 { return s.SnapshotBytes })
	gauge("coord.raft.snapshot.timestamp", "s", "When the newest snapshot was taken, as Unix time; 0 if there is none.",
		func(s *NodeState) int64 { return unixTime(s.SnapshotTime) })
	gauge("coord.disk.available", "By", "Free space of the file system with the data directory.",
		func(s *NodeState) int64 { return s.DiskAvailable })
	gauge("coord.disk.size", "By", "Size of the file system with the data directory.",
		func(s *NodeState) int64 { return s.DiskSize })
	gauge("coord.backup.interval", "s", "Time between the scheduled backups of this node; 0 if it writes none.",
		func(s *NodeState) int64 { return int64(s.BackupInterval / time.Second) })
	gauge("coord.backup.timestamp", "s", "When the last good scheduled backup of this node was taken, as Unix time; 0 if there is none.",
		func(s *NodeState) int64 { return unixTime(s.BackupTime) })
	gauge("coord.backup.failing", "{node}", "1 if the last scheduled backup of this node failed, otherwise 0.",
		func(s *NodeState) int64 { return oneIf(s.BackupFailing) })
	dropped := instrument(m.Int64ObservableCounter("coord.log.dropped", metric.WithUnit("{line}"),
		metric.WithDescription("Lines of this node's own log that were dropped, because its reader stalled or was gone.")))
	expiry := instrument(m.Int64ObservableGauge("coord.certificate.expiry.timestamp", metric.WithUnit("s"),
		metric.WithDescription("When the certificate of a port expires, or its CA if that is earlier, as Unix time.")))
	return &Node{gauges: instrument(m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		s := read()
		for _, f := range observe {
			f(o, &s)
		}
		o.ObserveInt64(dropped, s.DroppedLogLines)
		for port, at := range s.Expiry {
			o.ObserveInt64(expiry, unixTime(at), metric.WithAttributes(keyPort.String(port.String())))
		}
		return nil
	}, append(all, dropped, expiry)...))}
}

// Close unregisters the gauges. Afterwards the function passed to NewNode is not called any more.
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

// unixTime returns 0 for the zero time.
func unixTime(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.Unix()
}
