package main

import (
	"time"

	"coordd.dev/internal/core/machine"
)

// A log simulates package raftstore and its engine. If a leader is replaced, an entry that it had in flight
// is committed before the first entry of the next leader, or never. The old leader does not learn which.
type log struct {
	w       *world
	entries []entry
	hashes  []uint64 // of the state after each entry; 0 until a node has applied the entry
	changes [][]machine.Change
	term    uint64
	leader  *node // of term; nil during an outage

	inFlight   []*proposal   // of term, in the order in which they were proposed
	lastCommit time.Duration // when the last of them commits
}

// An entry has what raftstore stores in an entry of its log.
type entry struct {
	term      uint64
	increment int64
	commands  [][]byte
}

// A proposal is an entry in flight.
type proposal struct {
	entry
	node *node
	done func() // called after the commit; nil if the node has lost track of the entry
}

// propose appends an entry for a node that believes it is the leader.
func (l *log) propose(p *proposal) {
	if p.term != l.term {
		return // the node was replaced: it gets neither a majority nor an answer
	}
	l.inFlight = append(l.inFlight, p)
	d := 200*time.Microsecond + upTo(l.w.netRand, 3*time.Millisecond)
	if p.node.slow {
		d += upTo(l.w.netRand, 400*time.Millisecond)
	}
	l.lastCommit = max(l.lastCommit, l.w.now+d)
	l.w.at(l.lastCommit, func() { l.commit(p) })
}

// commit commits an entry. Entries arrive in the order in which their leader proposed them.
func (l *log) commit(p *proposal) {
	if p.term != l.term {
		return // elect has committed or dropped it
	}
	if p.node.paused { // the leader cannot count the votes
		p.node.run(func() { l.commit(p) })
		return
	}
	l.inFlight = l.inFlight[1:] // the first is p
	l.append(p.entry)
	p.node.catchUp()
	if p.done != nil {
		p.done()
	}
}

func (l *log) append(e entry) {
	l.entries = append(l.entries, e)
	l.hashes = append(l.hashes, 0)
	l.changes = append(l.changes, nil)
	for _, n := range l.w.nodes {
		if n != l.leader {
			n.applyLater()
		}
	}
}

// elect makes n the leader of the next term. It commits a random number of the entries in flight,
// from the first on, and drops the others.
func (l *log) elect(n *node) {
	old := l.leader
	keep := len(l.inFlight)
	if keep > 0 {
		keep = l.w.faultRand.IntN(keep + 1)
	}
	for i, p := range l.inFlight {
		if i < keep {
			l.append(p.entry)
			l.w.coverage.hit(reachedLateCommit)
		} else {
			l.w.coverage.hit(reachedTruncated)
		}
	}
	l.inFlight = nil
	l.term++
	l.leader = n
	l.w.tracef("term %d: node %d leads", l.term, n.id)
	if old != nil && old != n {
		l.notifyDeposed(old)
	}
	n.lead(l.term)
}

// notifyDeposed tells the old leader after a while that it was replaced.
func (l *log) notifyDeposed(old *node) {
	d := upTo(l.w.faultRand, 5*time.Millisecond)
	if l.w.Faults.has(faultDeposed) && !l.w.healed {
		d += upTo(l.w.faultRand, time.Second)
		l.w.coverage.hit(reachedDeposed)
	}
	term := old.term
	l.w.after(d, func() {
		old.run(func() {
			if old.term == term {
				old.follow()
			}
		})
	})
}

// endTerm ends the term without a new leader.
func (l *log) endTerm() {
	if l.leader == nil {
		return
	}
	old := l.leader
	l.leader = nil
	l.term++ // this term has no leader; elect decides about the entries in flight
	old.follow()
}

// decode returns the commands of the entry. Each node decodes a copy of its own.
func (e *entry) decode() ([]machine.Command, error) {
	out := make([]machine.Command, len(e.commands))
	for i, b := range e.commands {
		c, err := machine.DecodeCommand(b)
		if err != nil {
			return nil, err
		}
		out[i] = c
	}
	return out, nil
}
