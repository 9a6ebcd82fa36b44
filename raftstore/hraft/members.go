package hraft

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
)

// Members implements [raftstore.Engine].
func (e *Engine) Members() []raftstore.Member {
	all := servers(e.raft)
	members := make([]raftstore.Member, len(all))
	for i, s := range all {
		members[i] = raftstore.Member{
			ID:      string(s.ID),
			Address: string(s.Address),
			Voter:   s.Suffrage == raft.Voter,
		}
	}
	return members
}

// SetMember implements [raftstore.Engine].
func (e *Engine) SetMember(ctx context.Context, m raftstore.Member) error {
	change := e.raft.AddNonvoter
	if m.Voter {
		change = e.raft.AddVoter
	}
	err := e.propose(ctx, func() raft.Future {
		return futureFunc(func() error {
			return e.result(change(raft.ServerID(m.ID), raft.ServerAddress(m.Address), 0, enqueueTimeout))
		})
	})
	if err != nil {
		return fmt.Errorf("set member %s: %w", m.ID, err)
	}
	return nil
}

// RemoveMember implements [raftstore.Engine].
func (e *Engine) RemoveMember(ctx context.Context, id string) error {
	err := e.propose(ctx, func() raft.Future {
		return futureFunc(func() error { return e.result(e.raft.RemoveServer(raft.ServerID(id), 0, enqueueTimeout)) })
	})
	if err != nil {
		return fmt.Errorf("remove member %s: %w", id, err)
	}
	return nil
}

// bootstrap writes the initial configuration to the log if the stores are empty. The log argument is cfg.LogStore
// with this package's wrappers applied.
func bootstrap(cfg Config, log raft.LogStore) error {
	if len(cfg.Bootstrap) == 0 {
		return nil
	}
	var first raft.Configuration
	for _, m := range cfg.Bootstrap {
		suffrage := raft.Nonvoter
		if m.Voter {
			suffrage = raft.Voter
		}
		first.Servers = append(first.Servers, raft.Server{
			Suffrage: suffrage,
			ID:       raft.ServerID(m.ID),
			Address:  raft.ServerAddress(m.Address),
		})
	}
	err := raft.BootstrapCluster(cfg.raft(), log, cfg.StableStore, cfg.SnapshotStore, cfg.Transport, first)
	if err == nil {
		failpoint.Here(failpoint.Bootstrapped)
		return nil
	}
	if !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("bootstrap: %w", err)
	}
	return finishBootstrap(cfg, log, first)
}

// finishBootstrap writes the initial configuration if the process was killed between the two writes of a bootstrap.
// In that case, the stores contain only a term. Without this step, a single-node cluster would never get a
// configuration.
func finishBootstrap(cfg Config, log raft.LogStore, first raft.Configuration) error {
	last, err := log.LastIndex()
	if err != nil {
		return fmt.Errorf("finish bootstrap: %w", err)
	}
	snapshots, err := cfg.SnapshotStore.List()
	if err != nil {
		return fmt.Errorf("finish bootstrap: %w", err)
	}
	if last > 0 || len(snapshots) > 0 {
		return nil
	}
	entry := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(first)}
	if err := log.StoreLog(entry); err != nil {
		return fmt.Errorf("finish bootstrap: %w", err)
	}
	return nil
}
