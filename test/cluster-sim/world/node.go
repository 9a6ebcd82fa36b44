package world

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"coordd.dev/internal/node"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

const (
	clientPort = ":7600"
	peerPort   = ":7601"
	adminPort  = ":7602"
	redisPort  = ":7603"

	identityFile = "node.json"
	restartDelay = 100 * time.Millisecond // of a node that has ended by itself, as systemd's default
)

// A server is a machine on which an operator runs a node. Only the driver uses the fields that are not atomic.
type server struct {
	host string

	// The node's flags.
	join          []string
	expect        int
	awaitRestore  bool
	manualUpgrade bool
	security      security

	ledger        *ledger      // of the cluster that the node's data belong to
	secondCluster bool         // the node has lost its disk and has no --join, so it bootstraps next to its former cluster
	dir           string       // of the latest process; raft's data are not there, but in a disk
	process       *nodeProcess // nil while none runs
	down          int          // number of faults that keep the node from starting
	restartAt     time.Time    // after the process has ended by itself
	damaged       bool         // the next process finds its data damaged
	unwanted      bool         // the operator is removing it

	newMember atomic.Bool // see joining
	volume    volume
}

// A nodeProcess is a process of coordd.
type nodeProcess struct {
	process
	server     *server
	ledger     *ledger
	oldVersion uint64 // see olderMachine; 0 for the latest version

	disk    atomic.Pointer[disk]   // identifies the node in the ledger
	stores  atomic.Pointer[stores] // nil with etcd
	engine  atomic.Pointer[openEngine]
	replica atomic.Pointer[replica.Replica]

	diskDelay atomic.Int64 // added to each write, on average, in nanoseconds
	diskFails atomic.Bool
	noSpace   atomic.Bool // a write has failed with ENOSPC

	// These are for the driver.
	stopping   bool // it has got SIGTERM
	wasPaused  bool
	badDisk    bool // a fault has given it a reason to end
	badData    bool
	exitStatus error // set before the process is sent to world.exits
}

type openEngine struct{ raftstore.Engine }

// An identity has the fields of node.json that the simulation reads.
type identity struct {
	ID       string     `json:"node_id"`
	Replaces string     `json:"replaces"`
	Phase    peer.Phase `json:"phase"`
}

// readIdentity returns the zero value if the directory has no node yet.
func readIdentity(dir string) (id identity) {
	if data, err := os.ReadFile(filepath.Join(dir, identityFile)); err == nil {
		_ = json.Unmarshal(data, &id) // the node replaces the file in one step
	}
	return id
}

// startNode starts a process on a server.
func (w *world) startNode(s *server) {
	p := &nodeProcess{process: process{host: s.host}, server: s, ledger: s.ledger, badData: s.damaged}
	s.process, s.damaged = p, false
	if w.operator.restores.Load() == 0 {
		p.oldVersion = w.plan.oldVersion
	}
	cfg := node.Config{
		Name: s.host, DataDir: s.dir, Version: "simulated", Join: s.join, BootstrapExpect: s.expect,
		ListenClient: s.host + clientPort, ListenPeer: s.host + peerPort, ListenAdmin: s.host + adminPort, ListenRedis: s.host + redisPort,
		SnapshotEntries: w.plan.snapshotEntries, SnapshotInterval: w.plan.snapshotInterval,
		Redis: keys.Options{Queue: w.plan.redisQueue}, NoConsole: true, AwaitRestore: s.awaitRestore, ManualUpgrade: s.manualUpgrade,
	}
	w.secureNode(&cfg, s.security)
	ports := &node.Ports{
		Client: w.listen(cfg.ListenClient), Peer: w.listen(cfg.ListenPeer), Admin: w.listen(cfg.ListenAdmin), Redis: w.listen(cfg.ListenRedis),
		DialPeer: w.dialer(&p.process),
	}
	w.limitCapacity(s, &cfg, ports)
	if w.plan.hasFleet() {
		w.addCPU(&p.process, &ports.Client, &ports.Peer)
	}
	w.engine.configure(p, &cfg, ports)
	w.notef(s.host, "starts")
	w.spawn(&p.process, func(ctx context.Context, logger *slog.Logger) {
		n, err := node.New(cfg, ports, logger)
		if err == nil {
			err = n.Run(ctx)
		}
		if p.alive() {
			p.exitStatus = err
			w.exits <- p
		}
	})
}

// freeSpace returns the free space of a tight disk, or of one on which snapshots are postponed.
func (w *world) freeSpace() int64 { return int64(w.seed%2) << 40 }

// killNode ends the process of a server at once, if one runs. Without power, it cannot close its connections.
func (w *world) killNode(s *server, power bool, r *rand.Rand) {
	p := s.process
	if p == nil {
		return
	}
	s.process = nil
	w.opening.Lock()
	p.killed.Store(true)
	w.opening.Unlock()
	w.moveData(s, true)
	if stores := p.stores.Load(); stores != nil {
		stores.crash(r)
	}
	if w.disconnect(s.host, power); !power {
		w.probe.handshakes.powerOff(s.host, w.allow(500*time.Millisecond))
	}
	if !w.isFormed() {
		w.reach(crashInFormation)
	}
	s.damaged = s.damaged || p.badData && readIdentity(s.dir).Replaces == ""
	p.terminate()
	p.goroutines.Resume()
}

// nodeEnded is called when a process has ended by itself. It needs a reason for that.
func (w *world) nodeEnded(p *nodeProcess) {
	s, err := p.server, p.exitStatus
	if s.process != p {
		return // it was killed meanwhile
	}
	w.notef(s.host, "has ended: %v", err)
	delay := restartDelay
	switch text := fmt.Sprint(err); {
	case err == nil && p.stopping:
	case p.stopping && p.wasPaused && strings.Contains(text, "did not stop in time"):
	case s.secondCluster && errors.Is(err, peer.ErrAddressClaimed):
		delay = time.Second // it exits at every start
	case p.badData && errors.Is(err, hraft.ErrDamaged):
		p.badData = false
		w.reach(memberReplaced)
	case p.badDisk && strings.Contains(text, syscall.EIO.Error()): // raft keeps only the text of some errors
	case p.noSpace.Load() && strings.Contains(text, syscall.ENOSPC.Error()):
		w.reach(diskFilled)
	case p.badDisk && strings.Contains(text, "the disk has not responded"):
		w.reach(stalledDisk)
	case strings.Contains(text, "a snapshot replaced a log that was longer"): // see hraft's fault 3
	default:
		w.failf("nodes keep running", "%s has ended without a reason: %v", s.host, err)
	}
	w.killNode(s, true, w.choices)
	s.restartAt = time.Now().Add(delay)
}

func (w *world) allServers() []*server { return slices.Concat(w.servers, w.outsiders) }

// superviseNodes starts the nodes that should run.
func (w *world) superviseNodes() {
	for _, s := range w.allServers() {
		if s.process == nil && s.down == 0 && !time.Now().Before(s.restartAt) {
			w.startNode(s)
		}
	}
}
