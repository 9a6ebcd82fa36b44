package raftstore

import "coordd.dev/internal/platform/telemetry"

// An Urgency determines how the Log treats a command under load.
type Urgency uint8

const (
	// Ordinary commands are rejected with ErrOverloaded when the queue is full.
	Ordinary Urgency = iota + 1

	// Urgent commands are accepted even when the queue is full.
	Urgent

	// Ahead commands are like Urgent commands, but also skip to the front of the queue. Use Ahead only
	// when ordering does not matter. Lease renewals use Ahead because every entry advances the cluster
	// clock. At the back of a long queue, a renewal could be applied too late to save its lease (rule
	// A3).
	Ahead

	// Background commands are accepted even when the queue is full. They do not trigger a new entry
	// themselves. See Log.ProposeBackground.
	background
)

// A Source identifies the sender of a command, such as a session. The Log preserves the order of
// commands from the same source. It serves different sources round-robin, so that a busy source cannot
// starve the others. Zero is a valid Source with no special meaning.
type Source uint64

// quantum is the number of bytes that a source may add to an entry per round-robin turn.
const quantum = 8 << 10

// A command represents a submitted request while it is waiting in a queue or in the proposer's current
// batch.
type command struct {
	data   []byte
	weight int                                       // see Log.SubmitWeighted
	done   func(index uint64, result any, err error) // may be nil
	traced *telemetry.Proposal                       // nil unless the caller's trace is sampled
}

// answer ends the command's trace span and calls its done callback. The entry e is nil if the command
// was never proposed.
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

// size estimates the command's memory usage, including fixed overhead.
func (c command) size() int { return len(c.data) + 64 }

// load returns how much of an entry's size limit the command uses, in bytes.
func (c *command) load() int { return max(len(c.data), c.weight) }

// A queue is a FIFO queue of commands. The zero value is an empty queue.
type queue struct {
	commands []command
	head     int // index of the oldest command; the elements before it are unused
}

func (q *queue) len() int { return len(q.commands) - q.head }

func (q *queue) push(c command) {
	if q.head > 0 && len(q.commands) == cap(q.commands) { // reuse the space before head
		n := copy(q.commands, q.commands[q.head:])
		clear(q.commands[n:])
		q.commands, q.head = q.commands[:n], 0
	}
	q.commands = append(q.commands, c)
}

// take moves commands from the front of the queue to the batch, up to the byte limit. The size
// argument is the batch's initial size. An empty batch always accepts one command, however large.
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

// A fairQueue holds one queue per source and serves them round-robin. The zero value is empty.
//
// Invariant: bySource and rotation contain the same queues, all of which are non-empty.
type fairQueue struct {
	bySource map[Source]*sourceQueue
	rotation []*sourceQueue // in round-robin order, starting at head
	head     int
	count    int            // total number of queued commands
	free     []*sourceQueue // empty queues kept for reuse, to avoid allocations
}

// maxFreeQueues limits both the length of fairQueue.free and the capacity of each queue in that list.
const maxFreeQueues = 1 << 10

// A sourceQueue holds the commands from one source.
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
	if f.head > 0 && len(f.rotation) == cap(f.rotation) { // reuse the space before head
		n := copy(f.rotation, f.rotation[f.head:])
		clear(f.rotation[n:])
		f.rotation, f.head = f.rotation[:n], 0
	}
	f.rotation = append(f.rotation, q)
}

// nextLoad returns the load (see command.load) of the next command in round-robin order. The queue must not be empty.
func (f *fairQueue) nextLoad() int {
	q := f.rotation[f.head]
	return q.commands[q.head].load()
}

// take fills the batch round-robin, moving one quantum of commands from each source per turn. It stops
// before the batch would exceed the byte limit. An empty batch always accepts one command, regardless
// of its size.
func (f *fairQueue) take(batch []command, limit int) []command {
	size := 0
	for _, c := range batch {
		size += c.load()
	}
	for f.count > 0 {
		q := f.rotation[f.head]
		first := f.nextLoad() // may be larger than a quantum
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
