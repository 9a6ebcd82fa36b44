package world

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"coordd.dev/internal/node"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/replica"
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

// A server is a machine on which an operator runs a node. Only the driver uses its fields.
type server struct {
	host      string
	join      []string
	expect    int
	dir       string       // of the latest process; raft's data are not there, but in a disk
	process   *nodeProcess // nil while none runs
	down      int          // number of faults that keep the node from starting
	restartAt time.Time    // after the process has ended by itself
	damaged   bool         // the next process finds its data damaged
	unwanted  bool         // the operator is removing it

	limit atomic.Pointer[capacity.Limit] // nil for none; see capacity.go
}

// A nodeProcess is a process of coordd.
type nodeProcess struct {
	process
	server *server // only for the driver

	stores  atomic.Pointer[stores]
	engine  atomic.Pointer[hraft.Engine]
	replica atomic.Pointer[replica.Replica]

	diskDelay atomic.Int64 // added to each write, on average, in nanoseconds
	diskFails atomic.Bool

	// These are for the driver.
	stopping   bool // it has got SIGTERM
	wasPaused  bool
	badDisk    bool // a fault has given it a reason to end
	badData    bool
	exitStatus error // set before the process is sent to world.exits
}

// An identity has the fields of node.json that the simulation reads.
type identity struct {
	ID       string `json:"node_id"`
	Replaces string `json:"replaces"`
}

// readIdentity returns the zero value if the directory has no node yet.
func readIdentity(dir string) (id identity) {
	if data, err := os.ReadFile(filepath.Join(dir, identityFile)); err == nil {
		_ = json.Unmarshal(data, &id) // the node replaces the file in one step
	}
	return id
}

// moveData gives a server a new directory with a copy of its data, or with none. A killed process still locks the
// old directory, and may write to it.
func (w *world) moveData(s *server, keep bool) {
	old := s.dir
	w.directories++
	s.dir = filepath.Join(w.dir, fmt.Sprint(w.directories))
	err := os.Mkdir(s.dir, 0o700)
	if data, missing := os.ReadFile(filepath.Join(old, identityFile)); keep && !errors.Is(missing, fs.ErrNotExist) {
		err = errors.Join(err, missing, os.WriteFile(filepath.Join(s.dir, identityFile), data, 0o600))
	}
	if _, missing := os.Stat(filepath.Join(old, "raft")); keep && missing == nil {
		err = errors.Join(err, os.Mkdir(filepath.Join(s.dir, "raft"), 0o700))
	}
	w.must(err)
}

// startNode starts a process on a server.
func (w *world) startNode(s *server) {
	p := &nodeProcess{process: process{host: s.host}, server: s, badData: s.damaged}
	s.process, s.damaged = p, false
	restored := w.operator.restores.Load() > 0
	older := w.plan.oldVersion && !restored
	cfg := node.Config{
		Name: s.host, DataDir: s.dir, Engine: node.EngineRaft, Version: "simulated", Join: s.join, BootstrapExpect: s.expect,
		ListenClient: s.host + clientPort, ListenPeer: s.host + peerPort, ListenAdmin: s.host + adminPort, ListenRedis: s.host + redisPort,
		SnapshotEntries: w.plan.snapshotEntries, SnapshotInterval: w.plan.snapshotInterval,
		Redis: keys.Options{Queue: w.plan.redisQueue}, NoConsole: true, AwaitRestore: restored, ManualUpgrade: older,
	}
	if w.plan.secure {
		w.secureNode(&cfg)
	}
	listen := func(address string) net.Listener {
		l, err := w.network.Listen(address)
		w.must(err)
		return l
	}
	ports := &node.Ports{
		Client: listen(cfg.ListenClient), Peer: listen(cfg.ListenPeer), Admin: listen(cfg.ListenAdmin), Redis: listen(cfg.ListenRedis),
		DialPeer: w.dialer(&p.process),
		Limits:   s.limits,
		OpenDisk: func(dir string, _ *slog.Logger) (*hraft.Disk, error) { return w.openDisk(p, dir) },
		OpenRaft: func(cfg hraft.Config) (*hraft.Engine, error) { return w.openRaft(p, cfg, older) },
	}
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

func (w *world) openDisk(p *nodeProcess, dir string) (*hraft.Disk, error) {
	if p.badData {
		return nil, fmt.Errorf("simulated: %w", hraft.ErrDamaged)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open disk: %w", err)
	}
	s := &stores{w: w, node: p, disk: w.diskOf(readIdentity(filepath.Dir(dir)).ID, p.host)}
	w.opening.Lock()
	if !p.alive() {
		w.opening.Unlock()
		return nil, syscall.EIO // the disk belongs to the next process
	}
	s.Stores = s.disk.Open()
	p.stores.Store(s)
	w.opening.Unlock()
	return hraft.NewDisk(s, s, s)
}

func (w *world) openRaft(p *nodeProcess, cfg hraft.Config, older bool) (*hraft.Engine, error) {
	s := p.stores.Load()
	r, _ := cfg.Machine.(*replica.Replica)
	p.replica.Store(r)
	cfg.Machine, cfg.StableStore = watchedMachine{r, s}, watchedStable{cfg.StableStore, w.ledger, s.disk}
	if older {
		cfg.Machine = olderMachine{watchedMachine{r, s}}
	}
	cfg.TrailingEntries = w.plan.trailingEntries
	cfg.SnapshotBytes, cfg.TrailingBytes, cfg.CacheBytes = w.plan.logBytes, w.plan.logBytes/2, w.plan.logBytes/4
	cfg.Free = func() int64 { return int64(w.seed%2) << 40 } // a tight disk, or one on which snapshots are postponed
	cfg.Logger = w.loggerOf(&p.process)                      // the node would drop most lines
	engine, err := hraft.Open(cfg)
	p.engine.Store(engine)
	return engine, err
}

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
	if power {
		w.network.Kill(s.host)
	} else {
		w.network.PowerOff(s.host)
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
	switch text := fmt.Sprint(err); {
	case err == nil && p.stopping:
	case p.stopping && p.wasPaused && strings.Contains(text, "did not stop in time"):
	case p.badData && errors.Is(err, hraft.ErrDamaged):
		p.badData = false
		w.reach(memberReplaced)
	case p.badDisk && strings.Contains(text, syscall.EIO.Error()): // raft keeps only the text of some errors
	case p.badDisk && strings.Contains(text, "the disk has not responded"):
		w.reach(stalledDisk)
	case strings.Contains(text, "a snapshot replaced a log that was longer"): // see hraft's fault 3
	default:
		w.failf("nodes keep running", "%s has ended without a reason: %v", s.host, err)
	}
	w.killNode(s, true, w.choices)
	s.restartAt = time.Now().Add(restartDelay)
}

// superviseNodes starts the nodes that should run.
func (w *world) superviseNodes() {
	for _, s := range w.servers {
		if s.process == nil && s.down == 0 && !time.Now().Before(s.restartAt) {
			w.startNode(s)
		}
	}
}
