package raftstore

import "coordd.dev/internal/telemetry"

// An Urgency says what happens to a command if too many commands wait.
type Urgency uint8

const (
	// Ordinary commands are refused with ErrOverloaded.
	Ordinary Urgency = iota + 1

	// Urgent commands are never refused for load.
	Urgent

	// Ahead commands are urgent and also overtake all other commands. Use it for commands whose order
	// does not matter, such as renewals of leases. Behind a long queue a renewal would come too late,
	// because each entry before it advances the cluster clock (rule A3).
	Ahead

	// background commands are urgent, but cause no entry; see Log.ProposeBackground.
	background
)

// A Source identifies the sender of a command, for example a session. The log keeps the order of the
// commands of one source. Several sources take turns, so that one that submits many commands does not
// make the others wait behind all of them. 0 is a source like any other.
type Source uint64

// quantum is how many bytes of one source go into an entry before the next source has its turn.
const quantum = 8 << 10

// A command waits in a queue and then in the batch of the proposer.
type command struct {
	data   []byte
	weight int                                       // see Log.SubmitWeighted
	done   func(index uint64, result any, err error) // may be nil
	traced *telemetry.Proposal                       // nil unless the caller's trace is sampled
}

// answer ends the trace span of the command and calls done. e is the entry that contained the command,
// nil if none did.
func (c *command) answer(e *telemetry.Entry, result any, err error) {
	if c.traced != nil {
		c.traced.End(e, err)
	}
	switch {
	case c.done == nil:
	case e == nil:
		c.done(0, nil, err)
	default:
		c.done(e.Index, result, err) // the index is 0 if err is not nil
	}
}

// size returns how much memory the command takes, including its fixed costs.
func (c command) size() int { return len(c.data) + 64 }

// load returns how many bytes of an entry the command takes up.
func (c *command) load() int { return max(len(c.data), c.weight) }

// A queue holds commands in the order in which they came. The zero value is empty.
type queue struct {
	commands []command
	head     int // index of the oldest command; the elements before it are empty
}

func (q *queue) len() int { return len(q.commands) - q.head }

func (q *queue) push(c command) {
	if q.head > 0 && len(q.commands) == cap(q.commands) { // reuse the empty elements
		n := copy(q.commands, q.commands[q.head:])
		clear(q.commands[n:])
		q.commands, q.head = q.commands[:n], 0
	}
	q.commands = append(q.commands, c)
}

// take moves the oldest commands to batch, which has size bytes, until it would have more than limit
// bytes. It moves at least one command to an empty batch, however large that command is.
func (q *queue) take(batch []command, size, limit int) []command {
	n := 0
	for _, c := range q.commands[q.head:] {
		size += c.load()
		if len(batch)+n > 0 && size > limit {
			break
		}
		n++
	}
	taken := q.commands[q.head : q.head+n]
	batch = append(batch, taken...)
	clear(taken)
	q.head += n
	if q.head == len(q.commands) {
		q.commands, q.head = q.commands[:0], 0
	}
	return batch
}

// A fairQueue holds commands of several sources, which take turns (round robin). The zero value is
// empty.
//
// Invariant: bySource and rotation have the same queues, and none of these is empty.
type fairQueue struct {
	bySource map[Source]*sourceQueue
	rotation []*sourceQueue // in the order of their turns, from head on
	head     int
	count    int            // commands of all sources
	free     []*sourceQueue // empty queues for new sources, so that these need no new memory
}

// maxFreeQueues limits fairQueue.free, and the capacity of each queue in it.
const maxFreeQueues = 1 << 10

// A sourceQueue holds the commands of one source.
type sourceQueue struct {
	queue
	source Source
}

func (f *fairQueue) len() int { return f.count }

func (f *fairQueue) push(source Source, c command) {
	q := f.bySource[source]
	if q == nil {
		if last := len(f.free) - 1; last >= 0 {
			q, f.free = f.free[last], f.free[:last]
		} else {
			q = new(sourceQueue)
		}
		q.source = source
		if f.bySource == nil {
			f.bySource = make(map[Source]*sourceQueue)
		}
		f.bySource[source] = q
		f.addTurn(q)
	}
	q.push(c)
	f.count++
}

// addTurn puts a queue at the end of the rotation.
func (f *fairQueue) addTurn(q *sourceQueue) {
	if f.head > 0 && len(f.rotation) == cap(f.rotation) { // reuse the empty elements
		n := copy(f.rotation, f.rotation[f.head:])
		clear(f.rotation[n:])
		f.rotation, f.head = f.rotation[:n], 0
	}
	f.rotation = append(f.rotation, q)
}

// take moves commands to batch until it would have more than limit bytes, one quantum of each source
// after the other. It moves at least one command to an empty batch, however large that command is.
func (f *fairQueue) take(batch []command, limit int) []command {
	size := 0
	for _, c := range batch {
		size += c.load()
	}
	for f.count > 0 {
		q := f.rotation[f.head]
		first := q.commands[q.queue.head].load() // may be larger than a quantum
		before := len(batch)
		if before > 0 && size+first > limit {
			break
		}
		batch = q.take(batch, size, min(limit, size+max(quantum, first)))
		for _, c := range batch[before:] {
			size += c.load()
		}
		f.count -= len(batch) - before
		f.rotation[f.head] = nil
		f.head++
		if q.len() > 0 {
			f.addTurn(q)
			continue
		}
		delete(f.bySource, q.source)
		if len(f.free) < maxFreeQueues && cap(q.commands) <= maxFreeQueues {
			f.free = append(f.free, q)
		}
	}
	if f.count == 0 {
		f.rotation, f.head = f.rotation[:0], 0
	}
	return batch
}
