package hraft

import "github.com/hashicorp/raft"

// WithChecksums wraps a log store as an Engine does.
func WithChecksums(s raft.LogStore) raft.LogStore { return checksumLog{s} }

// Raft returns the underlying raft instance, so that tests can bypass this package's guards.
func (e *Engine) Raft() *raft.Raft { return e.raft }
