package world

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/node"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// raftEngine is the engine with hashicorp/raft on simulated disks.
type raftEngine struct{ replicated }

func (e raftEngine) configure(p *nodeProcess, cfg *node.Config, ports *node.Ports) {
	cfg.Engine = node.EngineRaft
	ports.OpenDisk = func(dir string, _ *slog.Logger) (*hraft.Disk, error) { return e.w.openDisk(p, dir) }
	ports.OpenRaft = func(cfg hraft.Config) (*hraft.Engine, error) { return e.w.openRaft(p, cfg) }
}

func (e raftEngine) configurations() [][]raft.Server { return e.w.storedConfigurations() }

func (w *world) openDisk(p *nodeProcess, dir string) (*hraft.Disk, error) {
	if p.badData {
		return nil, fmt.Errorf("simulated: %w", hraft.ErrDamaged)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open disk: %w", err)
	}
	s := &stores{w: w, node: p, disk: p.ledger.diskOf(readIdentity(filepath.Dir(dir)).ID, p.host)}
	w.opening.Lock()
	if !p.alive() {
		w.opening.Unlock()
		return nil, syscall.EIO // the disk belongs to the next process
	}
	s.Stores = s.disk.Open()
	p.stores.Store(s)
	p.disk.Store(s.disk)
	w.opening.Unlock()
	return hraft.NewDisk(s, s, s)
}

func (w *world) openRaft(p *nodeProcess, cfg hraft.Config) (*hraft.Engine, error) {
	s := p.stores.Load()
	cfg.StableStore = watchedStable{cfg.StableStore, p.ledger, s.disk}
	cfg.Machine = watchedMachine{
		node:    p,
		applied: func(index uint64, e raftstore.Entry, state uint64) { p.ledger.applied(s.disk, index, e, state) },
		restored: func(from, to, state uint64) {
			s.restored.Store(to)
			p.ledger.restored(s.disk, from, to, state)
		},
	}.wrap(cfg.Machine)
	cfg.TrailingEntries = w.plan.trailingEntries
	cfg.SnapshotBytes, cfg.TrailingBytes, cfg.CacheBytes = w.plan.logBytes, w.plan.logBytes/2, w.plan.logBytes/4
	cfg.Free = w.freeSpace
	cfg.Logger = w.loggerOf(&p.process) // the node would drop most lines
	engine, err := hraft.Open(cfg)
	if err == nil {
		p.engine.Store(&openEngine{engine})
	}
	return engine, err
}
