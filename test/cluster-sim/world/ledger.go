package world

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/core/machine"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// The checks of the ledger. The first five are the properties of figure 3 in the Raft paper.
const (
	electionSafety     = "election safety"
	leaderAppendOnly   = "leader append-only"
	logMatching        = "log matching"
	leaderCompleteness = "leader completeness"
	stateMachineSafety = "state machine safety"
	durability         = "durability"
	equalStates        = "equal states"
)

// A ledger knows every entry that a cluster has stored or applied. It checks Raft's safety properties before each
// write to a disk, and after each entry that a node applies. It sees only disks and state machines, and trusts
// nothing that raft says about itself.
type ledger struct {
	*record

	mu     sync.Mutex
	digest uint64 // see trial.Result
	clusterLog
}

// A clusterLog is the part of a ledger that starts over when a backup is restored.
type clusterLog struct {
	disks     []*disk // of all nodes that ever ran
	entries   map[position]*entry
	committed []*entry         // entry i is at i-1
	leaders   map[uint64]*disk // by term
	term      uint64           // the highest one with a leader
	shadow    *shadow          // nil until a node has applied an entry
}

func newLedger(r *record) *ledger {
	return &ledger{record: r, clusterLog: clusterLog{entries: map[position]*entry{}, leaders: map[uint64]*disk{}}}
}

type position struct{ index, term uint64 }

// An entry is an entry of the log, on whatever disks it is.
type entry struct {
	position
	checksum uint32
	made     int64  // the leader's time, which tells two leaders of one term apart
	previous *entry // nil for the first one
	config   *entry // the latest configuration: this entry or one before it
	members  []raft.Server

	committedBy uint64 // a term in which, or before which, the entry was committed; 0 if that is not known
	state       uint64 // hash of the state after it; 0 until a node has applied it
}

// A disk has the data of a node id. It survives the processes of the node.
type disk struct {
	hrafttest.Disk
	id     string
	reader *hrafttest.Stores

	// These are guarded by ledger.mu.
	host string // where it was used last
	term uint64 // the last one that raft has begun to write
}

// diskOf returns the disk of a node id, which is empty at first.
func (l *ledger) diskOf(id, host string) *disk {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := l.find(id)
	if d == nil {
		d = &disk{id: id}
		d.reader = d.Open()
		l.disks = append(l.disks, d)
	}
	d.host = host
	return d
}

func (l *ledger) find(id string) *disk {
	if i := slices.IndexFunc(l.disks, func(d *disk) bool { return d.id == id }); i >= 0 {
		return l.disks[i]
	}
	return nil
}

// snapshot returns the position of the newest snapshot.
func (d *disk) snapshot() position {
	if metas, _ := d.reader.List(); len(metas) > 0 {
		return position{metas[0].Index, metas[0].Term}
	}
	return position{}
}

// at returns the entry that a disk has at an index, or nil. A snapshot has only committed entries.
func (l *ledger) at(d *disk, index uint64) *entry {
	if index > 0 && index <= min(d.snapshot().index, uint64(len(l.committed))) {
		return l.committed[index-1]
	}
	var stored raft.Log
	if d.reader.GetLog(index, &stored) != nil {
		return nil
	}
	return l.entries[position{index, stored.Term}]
}

// has reports whether a disk has an entry.
func (l *ledger) has(d *disk, p position) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at(d, p.index) == l.entries[p]
}

func (l *ledger) last(d *disk) *entry {
	index, _ := d.reader.LastIndex()
	return l.at(d, max(index, d.snapshot().index))
}

// note adds an event to the digest.
func (l *ledger) note(values ...uint64) {
	for _, v := range append(values, uint64(time.Now().UnixNano())) {
		l.digest = (l.digest ^ v) * 0x100000001b3
	}
}

// storing is called before a node writes entries. It reports whether the node has made them, and whether one of
// them is a configuration.
func (l *ledger) storing(d *disk, logs []*raft.Log) (elected, configures bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	previous := l.at(d, logs[0].Index-1)
	if previous == nil && logs[0].Index > 1 {
		l.failf(logMatching, "%s stores entry %d, but lacks the one before it.", d.host, logs[0].Index)
		return false, false
	}
	for _, log := range logs {
		e := &entry{position: position{log.Index, log.Term}, checksum: crc32.ChecksumIEEE(log.Data), made: log.AppendedAt.UnixNano(), previous: previous}
		l.note(e.index, e.term)
		switch known := l.entries[e.position]; {
		case known == nil:
			elected = l.making(d, e, log) || elected
		case known.checksum != e.checksum || known.made != e.made:
			l.failf(logMatching, "%s stores an entry %d of term %d that differs from the one of other nodes.", d.host, e.index, e.term)
		case known.previous != previous:
			l.failf(logMatching, "%s stores entry %d of term %d after an entry of term %d, but other nodes after one of term %d.",
				d.host, e.index, e.term, previous.term, known.previous.term)
		}
		previous = l.entries[e.position]
		configures = configures || log.Type == raft.LogConfiguration
	}
	return elected, configures
}

// making adds an entry that no node had before, so that this node must be the leader of its term. Only a command
// may reach a follower's disk first, because a leader sends it while it writes it. making reports whether the entry
// is the first of the term.
func (l *ledger) making(d *disk, e *entry, log *raft.Log) (first bool) {
	l.entries[e.position] = e
	if log.Type == raft.LogConfiguration {
		e.config, e.members = e, raft.DecodeConfiguration(log.Data).Servers
	} else {
		e.config = e.previous.config
	}
	if leader := l.leaders[e.term]; leader != nil || e.previous == nil {
		if leader != nil && leader != d && log.Type != raft.LogCommand {
			l.failf(electionSafety, "%s and %s both make entries in term %d.", leader.host, d.host, e.term)
		}
		return false
	}
	l.leaders[e.term] = d
	l.term = max(l.term, e.term)
	l.notef(d.host, "leads term %d from entry %d on", e.term, e.index)
	for _, c := range slices.Backward(l.committed) {
		if c.committedBy < e.term {
			if c.index >= e.index || l.at(d, c.index) != c {
				l.failf(leaderCompleteness, "%s leads term %d without entry %d, which was committed by term %d.", d.host, e.term, c.index, c.committedBy)
			}
			break
		}
	}
	return true
}

// deleting is called before a node deletes entries.
func (l *ledger) deleting(d *disk, first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(first, last)
	first = max(first, d.snapshot().index+1)
	if first > last || l.at(d, first) == nil {
		return // the snapshot has the entries
	}
	l.notef(d.host, "deletes entries %d to %d", first, last)
	l.reach(conflictDeleted)
	if e := l.at(d, last); e != nil && e.config.index >= first {
		l.reach(membersUndone)
	}
	if l.leaders[d.term] == d {
		l.failf(leaderAppendOnly, "%s deletes entries %d to %d in term %d, which it leads.", d.host, first, last, d.term)
	}
}

// deleted is called after a node has deleted entries. A majority must still have all that is committed.
func (l *ledger) deleted(d *disk) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.committed); n > 0 && !l.isOnMajority(l.committed[n-1]) {
		l.failf(durability, "%s has deleted entries, and now no majority has entry %d, which is committed.", d.host, n)
	}
}

func (l *ledger) setTerm(d *disk, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(term)
	d.term = term
}

// snapshotting is called before a node completes a snapshot.
func (l *ledger) snapshotting(d *disk, at position, members []raft.Server) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.commit(d, at); e != nil && !slices.Equal(members, e.config.members) {
		l.failf(stateMachineSafety, "%s has a snapshot at entry %d with the members %v, but the log has %v.", d.host, at.index, members, e.config.members)
	}
}

// applied is called after a node has applied an entry, with the hash of its state.
func (l *ledger) applied(d *disk, index uint64, content raftstore.Entry, state uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.note(index)
	if e := l.commit(d, position{index, content.Term}); e != nil {
		l.checkState(d, e, content, state)
	}
}

// checkState compares a node's state after a committed entry with that of the shadow.
func (l *ledger) checkState(d *disk, e *entry, content raftstore.Entry, state uint64) {
	if l.shadow == nil {
		l.shadow = &shadow{l.record, machine.New()}
	}
	if e.state == 0 {
		e.state = l.shadow.apply(e.index, content)
	}
	if e.state != state {
		l.failf(equalStates, "The state of %s after entry %d differs from the state that the log produces.", d.host, e.index)
	}
}

// restored is called after a node that had applied the entry from has restored the state after the entry to.
func (l *ledger) restored(d *disk, from, to, state uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case to < from:
		l.failf(stateMachineSafety, "%s goes back from entry %d to a snapshot at entry %d.", d.host, from, to)
	case to > uint64(len(l.committed)) || to > 0 && l.committed[to-1].state != state:
		l.failf(equalStates, "%s has restored a state at entry %d that no node had there.", d.host, to)
	}
}

// commit notes that a node takes an entry for committed, and so all entries before it. It returns nil after a
// violation.
func (l *ledger) commit(d *disk, at position) *entry {
	top := l.entries[at]
	if top == nil || top.committedBy == 0 && !l.isOnMajority(top) {
		l.failf(stateMachineSafety, "%s takes entry %d of term %d for committed, but no majority has stored it.", d.host, at.index, at.term)
		return nil
	}
	var news []*entry
	for e := top; e != nil && e.committedBy == 0; e = e.previous {
		if e.index <= uint64(len(l.committed)) {
			l.failf(stateMachineSafety, "%s takes entry %d of term %d for committed, but another node one of term %d.",
				d.host, e.index, e.term, l.committed[e.index-1].term)
			return nil
		}
		news = append(news, e)
	}
	for _, e := range slices.Backward(news) {
		e.committedBy, l.committed = d.term, append(l.committed, e)
		if e.term < d.term && e.config != e && l.leaders[d.term] == d {
			l.reach(olderTermCommitted)
		}
		if e.config == e && e.previous != nil {
			l.noteMembers(e.previous.config.members, e.members)
		}
	}
	return top
}

func (l *ledger) noteMembers(before, after []raft.Server) {
	l.notef("", "the members are now %v", after)
	for _, old := range before {
		switch i := slices.IndexFunc(after, func(s raft.Server) bool { return s.ID == old.ID }); {
		case i < 0:
			l.reach(memberRemoved)
		case after[i].Suffrage != old.Suffrage:
			l.reach(memberPromoted)
		case after[i].Address != old.Address && hostOf(string(after[i].Address)) != hostOf(string(old.Address)):
			l.reach(memberMoved)
		}
	}
}

// isOnMajority reports whether a majority has stored an entry. The voters may be those of a later configuration,
// because a leader uses a configuration as soon as it has it. For a configuration, they may also be those of the one
// before it; raftstore/hraft/RULES.md says why that is safe.
func (l *ledger) isOnMajority(e *entry) bool {
	has := func(s raft.Server) bool {
		d := l.find(string(s.ID))
		return d != nil && (d.snapshot().index >= e.index || l.at(d, e.index) == e)
	}
	if isMajority(e.config.members, has) || e.previous != nil && isMajority(e.previous.config.members, has) {
		return true
	}
	for _, later := range l.entries { // rare, so the order of the map costs little
		if later.config == later && later.index > e.index && isMajority(later.members, has) {
			return true
		}
	}
	return false
}

// isMajority reports whether more than half of the voters count.
func isMajority(members []raft.Server, counts func(raft.Server) bool) bool {
	lead := 0
	for _, s := range members {
		switch {
		case s.Suffrage != raft.Voter:
		case counts(s):
			lead++
		default:
			lead--
		}
	}
	return lead > 0
}

// storedConfigurations returns the committed members, and then all later configurations that may still be committed.
// It returns none before the first commit.
func (l *ledger) storedConfigurations() (all [][]raft.Server) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.committed) == 0 {
		return nil
	}
	top := l.committed[len(l.committed)-1]
	all = append(all, top.config.members)
	for _, d := range l.disks {
		if e := l.last(d); e != nil && e.term >= top.term {
			for c := e.config; c.index > top.index; c = c.previous.config {
				all = append(all, c.members)
			}
		}
	}
	return all
}

// state returns the number of committed entries, the id of the latest leader, and the number of terms that had one.
func (l *ledger) state() (committed uint64, leader string, terms int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if d := l.leaders[l.term]; d != nil {
		leader = d.id
	}
	return uint64(len(l.committed)), leader, len(l.leaders)
}
