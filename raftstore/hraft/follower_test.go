package hraft

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A fakeTransport lets the test send RPCs to a node.
type fakeTransport struct {
	*raft.NetworkTransport
	rpcs      chan raft.RPC
	heartbeat func(raft.RPC) // set by raft or checkedTransport
	onClose   func()         // may be nil
}

func (w *fakeTransport) SetHeartbeatHandler(handle func(raft.RPC)) { w.heartbeat = handle }

// sendHeartbeat sends a leader's heartbeat from a separate goroutine, as a real connection does. It
// returns the channel for the response.
func (w *fakeTransport) sendHeartbeat(leader string, term uint64) <-chan raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(leader + ":1")}
	go w.heartbeat(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: term}, RespChan: answer})
	return answer
}

func (w *fakeTransport) Close() error {
	if w.onClose != nil {
		w.onClose()
	}
	return w.NetworkTransport.Close()
}

func (w *fakeTransport) Consumer() <-chan raft.RPC { return w.rpcs }

// send sends an RPC and returns the channel for the response.
func (w *fakeTransport) send(command any, data []byte) <-chan raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	w.rpcs <- raft.RPC{Command: command, Reader: bytes.NewReader(data), RespChan: answer}
	return answer
}

// A follower is one node in a three-node cluster. The test acts as the leader in term 2.
type follower struct {
	*Engine
	*fakeTransport
	t       *testing.T
	machine *commandRecorder
	stores  *hrafttest.Stores
}

func (f *follower) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte("n1:1")}
}

// append sends the entries from first to last, and marks them as committed.
func (f *follower) append(first, last uint64) <-chan raft.RPCResponse {
	return f.appendIn(2, first, last, last)
}

// appendIn sends the entries from first to last as the first entries of the given term.
func (f *follower) appendIn(term, first, last, committed uint64) <-chan raft.RPCResponse {
	prev := uint64(2)
	if first == 2 {
		prev = 1 // the term of entry 1, which holds the configuration
	}
	return f.send(f.request(term, prev, first, last, committed), nil)
}

func (f *follower) request(term, prev, first, last, committed uint64) *raft.AppendEntriesRequest {
	r := &raft.AppendEntriesRequest{
		RPCHeader: f.header(), Term: term, PrevLogEntry: first - 1, PrevLogTerm: prev, LeaderCommitIndex: committed,
	}
	for i := first; i <= last; i++ {
		l := logOf(i, term, commandsOf(term, "x"))
		l.Extensions = entryChecksum(l)
		r.Entries = append(r.Entries, l)
	}
	return r
}

// install sends a snapshot whose last entry has the given index and term 2.
func (f *follower) install(index uint64) <-chan raft.RPCResponse { return f.installIn(2, index) }

// installIn is like install, but both the request and the snapshot's last entry have the given term.
func (f *follower) installIn(term, index uint64) <-chan raft.RPCResponse {
	return f.installEntry(term, index, term)
}

// installEntry is like installIn, but the snapshot's last entry is from an earlier term, given by of.
func (f *follower) installEntry(term, index, of uint64) <-chan raft.RPCResponse {
	return f.installWith(term, index, of, "n0")
}

// installWith is like installEntry, but the snapshot's configuration has the given voters.
func (f *follower) installWith(term, index, of uint64, voters ...raft.ServerID) <-chan raft.RPCResponse {
	var c raft.Configuration
	for _, id := range voters {
		c.Servers = append(c.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id + ":1")})
	}
	data := framed(f.t, []byte("state"))
	return f.send(&raft.InstallSnapshotRequest{
		RPCHeader: f.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: index, LastLogTerm: of,
		Configuration:      raft.EncodeConfiguration(c),
		ConfigurationIndex: 1, Size: int64(len(data)),
	}, data)
}

func (f *follower) wantInstalled(answer <-chan raft.RPCResponse) {
	f.t.Helper()
	a := <-answer
	if r, _ := a.Response.(*raft.InstallSnapshotResponse); a.Error != nil || !r.Success {
		f.t.Errorf("install: %+v, %v", a.Response, a.Error)
	}
}

func (f *follower) wantAppended(answer <-chan raft.RPCResponse) {
	f.t.Helper()
	a := <-answer
	if r, _ := a.Response.(*raft.AppendEntriesResponse); a.Error != nil || !r.Success {
		f.t.Errorf("append: %+v, %v", a.Response, a.Error)
	}
}

// wantLog fails the test unless the log has the entries from first to last.
func (f *follower) wantLog(first, last uint64) {
	f.t.Helper()
	for i := first; i <= last; i++ {
		if err := f.stores.GetLog(i, new(raft.Log)); err != nil {
			f.t.Errorf("entry %d: %v", i, err)
		}
	}
}

// newFollower returns a follower that is not running yet, and its configuration.
func newFollower(t *testing.T, disk *hrafttest.Disk) (*follower, Config) {
	t.Helper()
	stream, err := hrafttest.NewNetwork().Stream("n0:1")
	if err != nil {
		t.Fatal(err)
	}
	f := &follower{t: t, machine: new(commandRecorder), stores: disk.Open()}
	f.fakeTransport = &fakeTransport{NetworkTransport: NewTransport(stream), rpcs: make(chan raft.RPC, 8)}
	cfg := Config{
		LocalID: "n0", Machine: f.machine, Transport: f.fakeTransport,
		LogStore: f.stores, StableStore: f.stores, SnapshotStore: f.stores,
	}
	for _, name := range []string{"n0", "n1", "n2"} {
		cfg.Bootstrap = append(cfg.Bootstrap, raftstore.Member{ID: name, Address: name + ":1", Voter: true})
	}
	return f, cfg
}

// An opener is withFollowerConfig or withRaftAloneConfig.
type opener func(*testing.T, *hrafttest.Disk, func(*follower, *Config), func(*follower))

// withFollower starts a node on a disk, which may already contain data, and calls do with the node.
func withFollower(t *testing.T, disk *hrafttest.Disk, do func(f *follower)) {
	t.Helper()
	withFollowerOn(t, disk, func(s *hrafttest.Stores) raft.LogStore { return s }, do)
}

// withFollowerOn is like withFollower, but calls log to build the log store.
func withFollowerOn(t *testing.T, disk *hrafttest.Disk, log func(*hrafttest.Stores) raft.LogStore, do func(f *follower)) {
	t.Helper()
	withFollowerConfig(t, disk, func(f *follower, cfg *Config) { cfg.LogStore = log(f.stores) }, do)
}

// withFollowerConfig is like withFollower, but lets the test change the configuration.
func withFollowerConfig(t *testing.T, disk *hrafttest.Disk, change func(*follower, *Config), do func(f *follower)) {
	t.Helper()
	f, cfg := newFollower(t, disk)
	change(f, &cfg)
	var err error
	if f.Engine, err = Open(cfg); err != nil {
		t.Fatal(err)
	}
	do(f)
	if err := f.Engine.Close(); err != nil {
		t.Error(err)
	}
	disk.Crash()
}

// withRaftAlone is like withFollower, but omits this package's wrappers around raft's stores and
// transport. Tests use it to reproduce the bugs that the wrappers guard against.
func withRaftAlone(t *testing.T, disk *hrafttest.Disk, do func(f *follower)) {
	t.Helper()
	withRaftAloneOn(t, disk, func(s *hrafttest.Stores) raft.LogStore { return s }, do)
}

// withRaftAloneOn is like withRaftAlone, but calls log to build the log store.
func withRaftAloneOn(t *testing.T, disk *hrafttest.Disk, log func(*hrafttest.Stores) raft.LogStore, do func(f *follower)) {
	t.Helper()
	withRaftAloneConfig(t, disk, func(f *follower, cfg *Config) { cfg.LogStore = log(f.stores) }, do)
}

// withRaftAloneConfig is like withRaftAlone, but lets the test change the configuration. Only the
// raft and failure fields of the Engine are set.
func withRaftAloneConfig(t *testing.T, disk *hrafttest.Disk, change func(*follower, *Config), do func(f *follower)) {
	t.Helper()
	f, cfg := newFollower(t, disk)
	cfg = cfg.withDefaults()
	change(f, &cfg)
	if err := bootstrap(cfg, cfg.LogStore); err != nil {
		t.Fatal(err)
	}
	f.Engine = &Engine{failure: newFailure()}
	machine := newFSM(f.machine, f.failure)
	var err error
	f.raft, err = raft.NewRaft(cfg.raft(), machine, cfg.LogStore, cfg.StableStore, positionedStore{f.stores, func(error) {}}, cfg.Transport)
	if err != nil {
		t.Fatal(err)
	}
	do(f)
	if err := errors.Join(f.raft.Shutdown().Error(), f.fakeTransport.Close()); err != nil {
		t.Error(err)
	}
	disk.Crash()
}
