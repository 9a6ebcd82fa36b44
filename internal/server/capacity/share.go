package capacity

import "coordd.dev/internal/core/machine"

// A Class is a category of usage. Each class has a guaranteed share of each limit.
type Class uint8

// The usage classes. Although connections count as Serving, a full node never rejects them, so that
// clients can reconnect and release what they hold.
const (
	Payloads     Class = iota + 1 // channels, maps, onces and the contents of stored results
	Coordination                  // the rest of the state, session streams and waiting calls
	Serving                       // connections, watches and other streams

	endClass
)

// A Load is the number of bytes that each class uses.
type Load [endClass]int64

// Total returns the sum of all classes.
func (l Load) Total() int64 { return l[Payloads] + l[Coordination] + l[Serving] }

// share returns the space that is guaranteed to a class, regardless of what the other classes use.
func (l *Limit) share(c Class) int64 {
	const fleet = 30 << 20 // the connections and watches of a thousand clients
	switch c {
	case Payloads:
		return min(l.Reserve, l.Bytes)
	case Coordination:
		return 2 * l.Reserve
	default:
		return l.Reserve + min(3*l.Bytes/10, fleet)
	}
}

// loadOf returns the load that a state and a node's clients place on the limit.
//
// If the cost of clients exceeds a class's share, the excess is counted twice. The excess comes from the pool, which
// is sized for a second copy of the state. That copy exists for only a few seconds. Clients are more expensive,
// because they hold their memory continuously, fragment the heap and produce garbage.
func (l *Limit) loadOf(s machine.Size, clients Load) Load {
	load := Load{Payloads: l.Resource.of(s.Payloads), Coordination: l.Resource.of(s.Coordination)}
	if l.Resource == Memory {
		for c := Coordination; c < endClass; c++ {
			load[c] += clients[c] + max(clients[c]-l.share(c), 0)
		}
	}
	return load
}

// little returns the threshold below which a client's or a channel's usage is considered small.
func (l *Limit) little() int64 { return l.Reserve / 8 }

// room returns how many more bytes a class can use, assuming that it may also use the given number of
// bytes from the reserve. The result is negative if the class already uses too much.
func (l *Limit) room(c Class, load Load, reserve int64) int64 {
	pool, lent := l.Bytes-l.share(Payloads), int64(0)
	for other := Payloads; other < endClass; other++ {
		if other != c {
			lent += max(load[other]-l.share(other), 0)
		}
	}
	// Other classes can exceed the pool, for example on a node that has loaded more data than it would
	// have accepted. Even then, this class keeps its share, and Coordination also keeps half of the
	// reserve.
	return l.share(c) + pool + reserve - min(lent, pool+min(reserve, l.Reserve/2)) - load[c]
}
