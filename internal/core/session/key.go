package session

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/wire"
)

// A Key contains the lease fields that are specific to key sessions. A key session represents one
// lock of a Redis client (rule R2). Keys are shared between copies of the table, and must not be
// modified in place.
type Key struct {
	Name   string // lock name
	Value  string
	Owner  string // principal
	Client string // the client charged for the key; "" for quota.Nobody

	// Place is true while the session is waiting for the lock. It is also true while the lock is
	// granted but reserved for the client's next Take op (rule R9).
	Place bool

	// Confirmed indicates that a client may rely on the key even if the response to its Take op was
	// lost (rule R6).
	Confirmed bool

	// Stamp is 0 until a client watches the key. After that, it increases with each change (rule R18).
	Stamp uint64
}

func (k *Key) append(b []byte) []byte {
	b = wire.AppendString(wire.AppendString(b, k.Name), k.Value)
	b = wire.AppendString(wire.AppendString(b, k.Owner), k.Client)
	b = wire.AppendBool(wire.AppendBool(b, k.Place), k.Confirmed)
	if k.Stamp != 0 {
		b = wire.AppendUint(b, k.Stamp)
	}
	return b
}

// NextStamp returns the stamp that the key has after a change.
func (k *Key) NextStamp() uint64 {
	if k.Stamp == 0 {
		return 0
	}
	return k.Stamp + 1
}

func decodeKey(name string, d *wire.Decoder) *Key {
	k := &Key{Name: name, Value: d.String(), Owner: d.String(), Client: d.String(), Place: d.Bool(), Confirmed: d.Bool()}
	if d.More() {
		if k.Stamp = d.Uint(maxUint); k.Stamp == 0 {
			d.Fail("a key has the stamp 0")
		}
	}
	return k
}

// A keyIndex counts the key sessions, and indexes those that represent a place in a lock's queue. The keyIndex is
// derived from the sessions' leases.
type keyIndex struct {
	n      int64
	places cow.Index[placeKey, core.SessionID]
}

// A placeKey identifies a place in a queue. All attempts by the same polling client have the same
// placeKey.
type placeKey struct{ name, owner, value string }

func (a placeKey) Compare(b placeKey) int {
	return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.owner, b.owner), strings.Compare(a.value, b.value))
}

func newKeyIndex() keyIndex {
	return keyIndex{places: cow.NewIndex[placeKey, core.SessionID]()}
}

func (x *keyIndex) copy() keyIndex { return keyIndex{x.n, x.places.Copy()} }

func (x *keyIndex) add(s core.SessionID, k *Key) {
	x.n++
	if k.Place {
		x.places.Put(placeKey{k.Name, k.Owner, k.Value}, s)
	}
}

func (x *keyIndex) remove(k *Key) {
	x.n--
	if k.Place {
		x.places.Delete(placeKey{k.Name, k.Owner, k.Value})
	}
}

// IsKey reports whether this is the state of a key session.
func (s State) IsKey() bool { return s.lease != nil && s.lease.Key != nil }

// Key returns the key of a key session, and nil for any other session.
func (t *Table) Key(s core.SessionID) *Key {
	if c := t.load(s); c != nil {
		return c.state.lease.Key
	}
	return nil
}

// UpdateKey replaces a key session's key without changing when the session expires.
func (t *Table) UpdateKey(s core.SessionID, k Key) {
	l := *t.modify(s).lease
	l.Key = &k
	t.replaceLease(s, l)
}

// RestartKey gives a key session a new lease that starts at the given time. It always reschedules
// the session's timer, because the new lease may expire sooner than the old one (rule R3).
func (t *Table) RestartKey(s core.SessionID, l Lease, clock core.Clock) {
	t.replaceLease(s, l)
	t.modify(s).RenewedAt = clock
	t.setLeaseTimer(s, t.dueAt(s))
}

func (t *Table) replaceLease(s core.SessionID, l Lease) {
	st := t.modify(s)
	t.keys.remove(st.lease.Key)
	t.keys.add(s, l.Key)
	st.lease = &l
	t.leases.Put(sessionKey(s), &l)
}

// NumKeys returns the number of key sessions, and how many of them are places in a queue.
func (t *Table) NumKeys() (all, places int64) { return t.keys.n, int64(t.keys.places.Len()) }

// Place returns the session that holds a place in a lock's queue for the given owner and value, or
// 0 if there is none.
func (t *Table) Place(name, owner, value string) core.SessionID {
	s, _ := t.keys.places.Get(placeKey{name, owner, value})
	return s
}

// Places yields the key sessions that are places.
func (t *Table) Places() iter.Seq[core.SessionID] {
	return func(yield func(core.SessionID) bool) {
		for _, s := range t.keys.places.All() {
			if !yield(s) {
				return
			}
		}
	}
}

// checkKeys verifies the key index by rebuilding it.
func (t *Table) checkKeys() error {
	want, places := newKeyIndex(), 0
	for s, l := range t.leases.All() {
		if l.Key == nil {
			continue
		}
		want.add(core.SessionID(s), l.Key)
		if l.Key.Place {
			places++
		}
	}
	got := &t.keys
	if got.n != want.n || got.places.Len() != places ||
		!maps.Equal(maps.Collect(got.places.All()), maps.Collect(want.places.All())) {
		return fmt.Errorf("the index of %d keys and %d places does not fit the %d keys and %d places of the leases", got.n, got.places.Len(), want.n, places)
	}
	return nil
}
