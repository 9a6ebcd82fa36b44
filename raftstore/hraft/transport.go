package hraft

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/failpoint"
	"coordd.dev/raftstore"
)

const (
	// rpcTimeout limits an RPC to a node that does not answer. It must be longer than a write of a slow
	// disk. It is also how long a node keeps using a connection whose other end is gone.
	rpcTimeout = 3 * time.Second

	// poolSize is the number of connections kept to each node: for heartbeats, entries, and votes or Confirm.
	poolSize = 3
)

// NewTransport returns raft's transport on a stream layer. Closing the transport closes the stream layer
// and all its connections. logger may be nil.
func NewTransport(stream raft.StreamLayer, logger *slog.Logger) *raft.NetworkTransport {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return newTransport(&trackedStream{StreamLayer: stream}, logger)
}

func newTransport(stream *trackedStream, logger *slog.Logger) *raft.NetworkTransport {
	stream.conns = make(map[net.Conn]struct{})
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:                  stream,
		Logger:                  newHCLog(logger),
		MaxPool:                 poolSize,
		Timeout:                 rpcTimeout,
		MsgpackUseNewTimeFormat: true,
	})
}

// A trackedStream closes all its connections when it is closed. raft closes only those in its pool, and
// waits until the others time out. It also limits how long a node waits for the rest of a request, see
// acceptedConn.
type trackedStream struct {
	raft.StreamLayer
	onClosed func() // called when another node has closed a connection; may be nil

	mu     sync.Mutex
	conns  map[net.Conn]struct{}
	closed bool
}

// Accept is part of net.Listener.
func (s *trackedStream) Accept() (net.Conn, error) {
	c, err := s.track(s.StreamLayer.Accept())
	if err != nil {
		return nil, err
	}
	return &acceptedConn{Conn: c, onClosed: s.onClosed}, nil
}

// Dial is part of raft.StreamLayer.
func (s *trackedStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.track(s.StreamLayer.Dial(to, timeout))
}

// Close is part of net.Listener.
func (s *trackedStream) Close() error {
	err := s.StreamLayer.Close()
	s.mu.Lock()
	s.closed = true
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	for c := range conns {
		_ = c.Close()
	}
	return err
}

func (s *trackedStream) track(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err // raft logs it
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return nil, fmt.Errorf("transport: %w", net.ErrClosed)
	}
	s.conns[c] = struct{}{}
	return &trackedConn{Conn: c, stream: s}, nil
}

type trackedConn struct {
	net.Conn
	stream *trackedStream
}

// Close is part of net.Conn.
func (c *trackedConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c.Conn)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// An acceptedConn fails, and closes the connection, if the rest of a request does not arrive within
// rpcTimeout. Without this limit, a follower whose leader is cut off while it sends a snapshot waits until TCP
// gives up the connection, which takes minutes. Meanwhile the follower does not vote, so that there may be no
// new leader.
//
// raft answers each request before it reads the next one. A second read since the last response is therefore
// for the rest of a request. Only one goroutine at a time uses the connection.
type acceptedConn struct {
	net.Conn
	onClosed  func() // may be nil
	inRequest bool
}

// Read is part of net.Conn.
func (c *acceptedConn) Read(b []byte) (int, error) {
	if !c.inRequest { // the next request may come at any time
		n, err := c.Conn.Read(b)
		c.inRequest = true
		if err != nil && c.onClosed != nil {
			c.onClosed()
		}
		return n, err
	}
	if err := c.SetReadDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	if err != nil {
		_ = c.Close() // err is the more important error
		return n, err
	}
	return n, c.SetReadDeadline(time.Time{})
}

// Write is part of net.Conn.
func (c *acceptedConn) Write(b []byte) (int, error) {
	c.inRequest = false
	return c.Conn.Write(b)
}

// A checkedTransport stands between raft and its transport, and checks each RPC before raft gets it:
//
//   - Heartbeats go through raft's main loop, like all other RPCs. raft would handle them on the goroutines
//     of the connections, and change its term and role beside the main loop: a node could vote twice in a
//     term, and a deposed leader could write an entry in the term of its successor (hashicorp/raft issue
//     695).
//   - While raft is busy with an RPC of the leader, checkedTransport answers the leader's heartbeats itself,
//     so that a slow disk does not cost the leader its lease. See answerHeartbeat.
//   - It reports the leader's messages to the catchUpTracker. raft reveals only how far this node has got,
//     but not the commit index that the leader sent.
//   - It refuses entries that do not match their checksums before raft writes them. TCP's checksum is too
//     weak to rely on for data that are stored.
//   - It stops this node if the leader sends a format that only a later version of coordd knows, before
//     raft writes it.
//   - It holds back the answers of followers until the leader has written the entries too, because
//     overlappedLog sends them earlier.
//   - It has no pipelines. If a response is bad while the next request is sent, raft's pipeline hangs, and
//     with it the follower and the shutdown. raftstore has only one entry in flight and gains nothing
//     from pipelines.
//   - It answers an InstallSnapshot itself if this node already has the entries of the snapshot. raft would
//     replace its log by the old snapshot and lose entries that it had acknowledged.
//   - It lets entries follow a snapshot even if stale entries are behind the snapshot in the log. raft looks
//     for the previous entry only in the log and refuses, upon which the leader sends the snapshot again,
//     and so on forever.
//   - It stops this node when a snapshot replaced a longer log. raft clears the log but remembers its old
//     end, and refuses all further entries until it is started again.
//
// These checks compare an RPC with raft's present state. checkedTransport therefore gives raft one RPC at a
// time, so that the state cannot change in between. raft executes only one at a time anyway.
type checkedTransport struct {
	raft.Transport
	raft.WithPreVote
	rpcs            chan raft.RPC                    // to raft
	heartbeats      chan raft.RPC                    // from the goroutines of the connections
	own             chan raft.RPC                    // from this node
	onAppendEntries func(*raft.AppendEntriesRequest) // called before raft gets the message
	log             *overlappedLog
	state           raftState
	fail            func(error)                            // stops this node
	consents        func(*raft.RequestPreVoteRequest) bool // see isConsentRequest

	closing  sync.Once
	stop     chan struct{}
	done     chan struct{}
	discards sync.WaitGroup // run waits for these readers of snapshots that this node does not need
}

// A raftState gives access to the present state of raft.
type raftState struct {
	logs         raft.LogStore
	snapshots    raft.SnapshotStore
	appliedIndex func() uint64 // of the last entry that is on disk and applied
	lastIndex    func() uint64 // of the last entry that raft believes to have
	currentTerm  func() uint64
}

// hasEntry reports whether the log or a restored snapshot has the entry.
func (s raftState) hasEntry(index, term uint64) bool {
	return s.inLog(index, term) || s.appliedIndex() >= index
}

func (s raftState) inLog(index, term uint64) bool {
	var entry raft.Log
	return s.logs.GetLog(index, &entry) == nil && entry.Term == term
}

// isSnapshotAt reports whether the entry is the last one in the newest snapshot, and is not in the log.
func (s raftState) isSnapshotAt(index, term uint64) bool {
	if index == 0 || s.inLog(index, term) || s.appliedIndex() < index {
		return false
	}
	metas, err := s.snapshots.List()
	return err == nil && len(metas) > 0 && metas[0].Index == index && metas[0].Term == term
}

// newCheckedTransport returns a transport that gives no RPC to raft before serve is called. raft may already
// send entries.
func newCheckedTransport(t raft.Transport, log *overlappedLog, onAppendEntries func(*raft.AppendEntriesRequest)) *checkedTransport {
	preVote, _ := t.(raft.WithPreVote) // Config.validate has checked it
	return &checkedTransport{
		Transport:       t,
		WithPreVote:     preVote,
		rpcs:            make(chan raft.RPC),
		heartbeats:      make(chan raft.RPC),
		own:             make(chan raft.RPC),
		onAppendEntries: onAppendEntries,
		log:             log,
		stop:            make(chan struct{}),
		done:            make(chan struct{}),
	}
}

// serve is called once raft has loaded its data from disk.
func (t *checkedTransport) serve(s raftState, fail func(error), consents func(*raft.RequestPreVoteRequest) bool) {
	t.state, t.fail, t.consents = s, fail, consents
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		select {
		case t.heartbeats <- rpc:
		case <-t.stop: // Close closes the connection, which still waits for a response
		}
	})
	go t.run() // Close stops it
}

// SetHeartbeatHandler is part of raft.Transport. It ignores raft's handler, which would handle heartbeats
// beside raft's main loop.
func (t *checkedTransport) SetHeartbeatHandler(func(raft.RPC)) {}

func (t *checkedTransport) run() {
	defer close(t.done)
	defer t.discards.Wait()
	response := make(chan raft.RPCResponse, 1)
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.Transport.Consumer():
		case rpc = <-t.heartbeats:
		case rpc = <-t.own:
		case <-t.stop:
			return
		}
		for rpc.Command != nil {
			next, ok := t.handle(rpc, response)
			if !ok {
				return
			}
			rpc = next
		}
	}
}

// handle responds to an RPC itself, or lets raft do so. next is a heartbeat that arrived meanwhile and must
// be handled next, if there is one. more is false if the transport was closed.
func (t *checkedTransport) handle(rpc raft.RPC, response chan raft.RPCResponse) (next raft.RPC, more bool) {
	if err := t.log.awaitAllWritten(); err != nil {
		rpc.Respond(nil, err)
		return raft.RPC{}, true
	}
	forRaft := rpc
	forRaft.RespChan = response
	switch c := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		if isConsentRequest(c) {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: c.RPCHeader, Granted: t.consents(c)}, nil)
			return raft.RPC{}, true
		}
	case *raft.AppendEntriesRequest:
		if err := verifyEntries(c); err != nil {
			if errors.Is(err, raftstore.ErrNewerFormat) {
				t.fail(err)
			}
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: c.RPCHeader, Term: c.Term}, err)
			return raft.RPC{}, true
		}
		t.onAppendEntries(c)
		forRaft.Command = t.corrected(c)
	case *raft.InstallSnapshotRequest:
		if t.state.hasEntry(c.LastLogIndex, c.LastLogTerm) {
			t.discards.Go(func() { discardSnapshot(rpc, c) }) // raft can handle other RPCs meanwhile
			return raft.RPC{}, true
		}
		var err error
		if forRaft.Reader, err = checkSnapshot(rpc.Reader); err != nil {
			t.fail(fmt.Errorf("refuse the leader's snapshot: %w", err)) // this also closes the connection
			return raft.RPC{}, true
		}
		failpoint.Here(failpoint.InstallReceived)
	}
	select {
	case t.rpcs <- forRaft:
	case <-t.stop:
		return raft.RPC{}, false
	}
	r, next, more := t.awaitResponse(rpc, response)
	if !more {
		return raft.RPC{}, false
	}
	if c, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && r.Error == nil {
		failpoint.Here(failpoint.InstallCompleted)
		if t.state.appliedIndex() == c.LastLogIndex && t.state.lastIndex() > c.LastLogIndex {
			t.fail(errStaleLogEnd)
		}
	}
	rpc.Respond(r.Response, r.Error)
	return next, true
}

// corrected returns the request as raft must see it.
func (t *checkedTransport) corrected(c *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := *c
	// A request proves that the logs agree only up to its last entry. raft would commit up to the end of its
	// own log, which may have entries of a deposed leader (fault 16).
	r.LeaderCommitIndex = min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))
	if t.state.isSnapshotAt(c.PrevLogEntry, c.PrevLogTerm) {
		r.PrevLogEntry, r.PrevLogTerm = 0, 0 // then raft does not look for the previous entry (fault 3)
	}
	return &r
}

// discardSnapshot reads a snapshot to its end, because the connection is used for further RPCs, and reports
// success.
func discardSnapshot(rpc raft.RPC, c *raft.InstallSnapshotRequest) {
	_, err := io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: c.RPCHeader, Term: c.Term, Success: err == nil}, err)
}

// awaitResponse waits until raft has responded to an RPC, and answers heartbeats meanwhile. The first
// heartbeat that it may not answer is returned as next. All later heartbeats wait behind that one.
func (t *checkedTransport) awaitResponse(rpc raft.RPC, response <-chan raft.RPCResponse) (r raft.RPCResponse, next raft.RPC, more bool) {
	heartbeats := t.heartbeats
	for {
		select {
		case r := <-response:
			return r, next, true
		case h := <-heartbeats:
			if !t.answerHeartbeat(h, rpc) {
				next, heartbeats = h, nil
			}
		case <-t.stop: // raft may not respond after its shutdown
			return r, next, false
		}
	}
}

// answerHeartbeat answers a heartbeat while raft's main loop is busy with another RPC of the same leader.
// That can take as long as a write of a slow disk, or as the installation of a snapshot. If the heartbeat
// had to wait, the leader would lose its lease after Config.LeaseTimeout.
//
// This is safe. A heartbeat asks whether this node is in the leader's term. raft has stored that term, and
// is executing what its leader sent, so the answer is yes. Nothing in raft changes; raft records the
// contact itself when the other RPC ends.
func (t *checkedTransport) answerHeartbeat(heartbeat, busy raft.RPC) bool {
	h, ok := heartbeat.Command.(*raft.AppendEntriesRequest)
	if !ok || h.Term != leaderTerm(busy) || h.Term != t.state.currentTerm() {
		return false
	}
	t.onAppendEntries(h)
	heartbeat.Respond(&raft.AppendEntriesResponse{RPCHeader: h.RPCHeader, Term: h.Term, Success: true}, nil)
	return true
}

// leaderTerm returns the term of the leader that sent an RPC, or 0 if only other nodes send such RPCs.
func leaderTerm(rpc raft.RPC) uint64 {
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		return c.Term
	case *raft.InstallSnapshotRequest:
		return c.Term
	}
	return 0
}

// verifyEntries verifies the entries of a message. If the node refuses them, the leader sends them again.
func verifyEntries(a *raft.AppendEntriesRequest) error {
	for i, l := range a.Entries {
		err := checkEntryFormat(l)
		if err == nil {
			err = verifyEntry(a.PrevLogEntry+1+uint64(i), l)
		}
		if err != nil {
			return fmt.Errorf("refuse the leader's entries: %w", err)
		}
	}
	return nil
}

// Consumer is part of raft.Transport.
func (t *checkedTransport) Consumer() <-chan raft.RPC { return t.rpcs }

// AppendEntries is part of raft.Transport. It returns a success only once this node has written the
// entries too, see overlappedLog.
func (t *checkedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if err := t.Transport.AppendEntries(id, to, a, r); err != nil || len(a.Entries) == 0 {
		return err
	}
	return t.log.awaitWritten(a.Entries[len(a.Entries)-1].Index)
}

// AppendEntriesPipeline is part of raft.Transport. Without a pipeline, raft calls AppendEntries.
func (t *checkedTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// Close is part of raft.WithClose. It must not be called before serve. raft calls it too.
func (t *checkedTransport) Close() error {
	t.closing.Do(func() { close(t.stop) })
	err := closeTransport(t.Transport) // handle may be reading from one of its connections
	<-t.done
	return err
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
