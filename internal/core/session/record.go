package session

import (
	"cmp"
	"errors"
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
)

// A Secret proves that a client owns a session. It is the first 16 bytes of the SHA-256 hash of the
// client's secret, so the original never appears in logs or snapshots.
type Secret [16]byte

// A Lease contains a session's immutable properties. It is never replaced, except in a key session (a
// session that represents a Redis client's lock).
type Lease struct {
	Secret   Secret
	Instance uint64       // the client instance (rule B1)
	TTL      int64        // nanoseconds; 0 for a key session that never expires
	Metadata string       // client-supplied description, opaque to the cluster
	Key      *Key         // nil unless this is a key session
	Client   quota.Client // the client charged for the session; key sessions store it in Key
}

// charge returns the quota usage of a live session.
func (l *Lease) charge() quota.Charge {
	if k := l.Key; k != nil {
		return quota.KeyCharge(quota.Client(k.Client), k.Name)
	}
	return quota.Charge{Client: l.Client, Resource: quota.Sessions, N: 1}
}

// A State contains a session's mutable properties. It is kept small because every call updates it.
type State struct {
	Epoch     uint64     // epoch of the session's stream; 0 if it has none
	RenewedAt core.Clock // last renewal
	LastSeq   core.Seq   // seq of the last call
	ForgetAt  core.Clock // when the ended session is forgotten; 0 while it is live
	OpenCalls int32      // calls that wait, hold, or have a stored result
	Revoked   bool
	Ended     bool

	// These fields are derived. Snapshots do not contain them.
	timerAt     core.Clock // when the session's timer fires
	resultBytes int32      // size of the stored results' data; never much more than MaxDataBytes
	oldBytes    int32      // the part of resultBytes that TrimData may drop
	idRanges    int32      // number of the session's ranges of used request IDs
	heldBytes   int64      // size of the data delivered with the session's holds
	lease       *Lease     // cached to save a lookup on each renewal
}

// Lease returns the session's lease. The caller must not modify it.
func (s State) Lease() *Lease { return s.lease }

// HeldBytes returns the total size of the channel elements that the session holds.
func (s State) HeldBytes() int64 { return s.heldBytes }

// ResultBytes returns the size of the data in the session's stored results.
func (s State) ResultBytes() int64 { return int64(s.resultBytes) }

// A Hold records what a call has acquired. Its Arms and Options are shared between copies of the
// table, and must not be modified in place.
type Hold struct {
	Arms         []core.Arm
	ArmIndex     uint16     // which arm of the call was granted; 0 if all were
	Token        core.Token // 0 if others may hold the object too
	Since        core.Clock
	DelayedUntil core.Clock // when the hold ends, if its client has lost or released it; otherwise 0
	Options      *waitqueue.Options
}

// A StoredResult is the result of a call that changed something without creating a hold.
type StoredResult struct {
	Code     core.Code
	Value    int64
	ArmIndex uint16 // which arm of a wait was granted
	Expires  bool   // a once result with an expiry, which may already have passed
	Data     string
}

// A sessionKey adapts a SessionID for use as a table key.
type sessionKey core.SessionID

func (a sessionKey) Compare(b sessionKey) int { return cmp.Compare(a, b) }

func (a sessionKey) Append(b []byte) []byte { return wire.AppendUint(b, a) }

const maxUint = 1<<64 - 1

// Append appends the encoding of the lease.
func (l Lease) Append(b []byte) []byte {
	b = append(b, l.Secret[:]...)
	b = wire.AppendUint(b, l.Instance)
	b = wire.AppendInt(b, l.TTL)
	switch b = wire.AppendString(b, l.Metadata); {
	case l.Key != nil:
		b = l.Key.append(b)
	case l.Client != quota.Nobody:
		b = l.Client.Append(wire.AppendString(b, "")) // an empty key name means that there is no key
	}
	return b
}

func decodeLease(d *wire.Decoder) *Lease {
	l := new(Lease)
	d.Fill(l.Secret[:])
	l.Instance = d.Uint(maxUint)
	l.TTL = d.Int()
	l.Metadata = d.String()
	if !d.More() {
		return l
	}
	if name := d.String(); name != "" {
		l.Key = decodeKey(name, d)
	} else {
		l.Client = quota.Client(d.Text())
	}
	return l
}

// Append appends the encoding of the state.
func (s State) Append(b []byte) []byte {
	b = wire.AppendUint(b, s.Epoch)
	b = wire.AppendInt(b, s.RenewedAt)
	b = wire.AppendUint(b, s.LastSeq)
	b = wire.AppendInt(b, s.ForgetAt)
	b = wire.AppendInt(b, s.OpenCalls)
	b = wire.AppendBool(b, s.Revoked)
	return wire.AppendBool(b, s.Ended)
}

func decodeState(d *wire.Decoder) State {
	return State{
		Epoch:     d.Uint(maxUint),
		RenewedAt: core.Clock(d.Int()),
		LastSeq:   core.Seq(d.Uint(maxUint)),
		ForgetAt:  core.Clock(d.Int()),
		OpenCalls: d.Int32(),
		Revoked:   d.Bool(),
		Ended:     d.Bool(),
	}
}

// flagWaitOptions is set in a hold's encoded ArmIndex if the encoding continues with a group and a minimum
// hold time.
const flagWaitOptions = 1 << 16

// Append appends the encoding of the hold.
func (h Hold) Append(b []byte) []byte {
	b = core.AppendArms(b, h.Arms)
	t, index := h.Options.Get(), uint32(h.ArmIndex)
	if t.Group != "" || t.MinHold != 0 {
		index |= flagWaitOptions
	}
	b = waitqueue.AppendWaitOptions(wire.AppendUint(b, index), t.Group, t.MinHold)
	b = wire.AppendUint(b, h.Token)
	b = wire.AppendInt(b, h.Since)
	b = wire.AppendInt(b, t.Delay)
	b = wire.AppendInt(b, h.DelayedUntil)
	return wire.AppendOptional(wire.AppendString(b, t.Note), t.Trace)
}

func decodeHold(d *wire.Decoder) Hold {
	h := Hold{Arms: core.DecodeArms(d)}
	index := d.Uint(2*flagWaitOptions - 1)
	var t waitqueue.Options
	if index&flagWaitOptions != 0 {
		t.Group, t.MinHold = waitqueue.DecodeWaitOptions(d)
	}
	h.ArmIndex, h.Token, h.Since = uint16(index), core.Token(d.Uint(maxUint)), core.Clock(d.Int())
	t.Delay, h.DelayedUntil = d.Int(), core.Clock(d.Int())
	t.Note, t.Trace = d.String(), d.Optional()
	h.Options = waitqueue.NewOptions(t)
	return h
}

// flagMore is set in a result's encoded code if an arm index and data follow. Results that have neither
// are encoded as in the first version, which had no such fields.
const flagMore core.Code = 1 << 7

// flagExpires is set in a result's encoded arm index if the result's Expires field is true.
const flagExpires = 1 << 16

// Append appends the encoding of the result.
func (k StoredResult) Append(b []byte) []byte {
	arm := uint32(k.ArmIndex)
	if k.Expires {
		arm |= flagExpires
	}
	if arm == 0 && k.Data == "" {
		return wire.AppendInt(wire.AppendUint(b, k.Code), k.Value)
	}
	b = wire.AppendInt(wire.AppendUint(b, k.Code|flagMore), k.Value)
	return wire.AppendString(wire.AppendUint(b, arm), k.Data)
}

func decodeResult(d *wire.Decoder) StoredResult {
	code := core.Code(d.Uint(255))
	k := StoredResult{Code: code &^ flagMore, Value: d.Int()}
	if code&flagMore == 0 {
		return k
	}
	arm := d.Uint(2*flagExpires - 1)
	k.ArmIndex, k.Expires, k.Data = uint16(arm&(flagExpires-1)), arm&flagExpires != 0, d.String()
	if arm == 0 && k.Data == "" {
		d.Fail("a result without the data that it announces")
	}
	return k
}

// Sum returns a hash of all records. Replicas compare hashes to detect divergence.
func (t *Table) Sum() uint64 {
	t.flush()
	return t.leases.Sum() + 3*t.states.Sum() + 5*t.holds.flushed().Sum() + 7*t.results.Sum() + 11*uint64(t.lastID) +
		23*t.requests.records.Sum() + 67*t.recalls.Sum() + 101*t.used.ranges.Sum()
}

// Copy returns an independent copy in O(1).
func (t *Table) Copy() Table {
	t.flush()
	c := *t
	c.leases, c.states = t.leases.Copy(), t.states.Copy()
	c.holds, c.results, c.recalls = holdTable{table: t.holds.flushed().Copy()}, t.results.Copy(), t.recalls.Copy()
	c.timers, c.recallsByTime = t.timers.Copy(), t.recallsByTime.Copy()
	c.requests, c.keys, c.heldBytes = t.requests.copy(), t.keys.copy(), t.heldBytes.Copy()
	c.data.uses, c.used.ranges, c.used.byExpiry = t.data.uses.Copy(), t.used.ranges.Copy(), t.used.byExpiry.Copy()
	c.cache = make([]cachedState, cacheSize)
	return c
}

// Save emits all snapshot records except the ones emitted by the other Save methods.
func (t *Table) Save(emit func([]byte) error) error {
	t.flush()
	if err := emit(wire.AppendUint(nil, t.lastID)); err != nil {
		return err
	}
	result := func(k StoredResult, b []byte) []byte { return t.saved(k).Append(b) }
	return errors.Join(t.leases.Save(emit), t.states.Save(emit), t.holds.flushed().Save(emit), t.results.SaveAs(emit, result))
}

// Restore loads the records written by Save into an empty table. It also restores the timers, except
// for the timeouts of waiting calls. The caller must set those timeouts.
func (t *Table) Restore(take func() (*wire.Decoder, error)) error {
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { t.lastID = core.SessionID(d.Uint(maxUint)) }); err != nil {
		return err
	}
	num := func(d *wire.Decoder) sessionKey {
		n := d.Uint(maxUint)
		if n == 0 {
			d.Fail("session 0")
		}
		return sessionKey(n)
	}
	if err := t.leases.Restore(take, func(d *wire.Decoder) (sessionKey, *Lease) { return num(d), decodeLease(d) }); err != nil {
		return err
	}
	if err := t.states.Restore(take, func(d *wire.Decoder) (sessionKey, State) { return num(d), decodeState(d) }); err != nil {
		return err
	}
	if err := t.holds.flushed().Restore(take, func(d *wire.Decoder) (core.ID, Hold) { return core.DecodeID(d), decodeHold(d) }); err != nil {
		return err
	}
	if err := t.results.Restore(take, t.restoreResult); err != nil {
		return err
	}
	for _, n := range collectKeys(t.states.All()) {
		s := core.SessionID(n)
		l, ok := t.leases.Get(n)
		if !ok {
			return fmt.Errorf("session %v has no lease", s)
		}
		st := t.modify(s)
		st.lease = l
		if !st.Ended {
			t.count(s, l)
		}
		t.setLeaseTimer(s, t.dueAt(s))
	}
	for id, h := range t.holds.flushed().All() {
		if h.DelayedUntil != 0 {
			t.SetTimer(h.DelayedUntil, id)
		}
	}
	for id, k := range t.results.All() {
		if _, ok := t.State(id.Session); !ok {
			return fmt.Errorf("session %v has a result but no state", id.Session)
		}
		t.modify(id.Session).resultBytes += int32(len(k.Data))
	}
	return nil
}

// restoreResult decodes a stored result. It deduplicates the result's data immediately, because a snapshot
// from before version 11 can contain many copies of the same data.
func (t *Table) restoreResult(d *wire.Decoder) (core.ID, StoredResult) {
	id, k := core.DecodeID(d), decodeResult(d)
	k.Data = t.addData(id, k.Data)
	return id, k
}
