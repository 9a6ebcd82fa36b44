package waitqueue

import (
	"errors"
	"fmt"
	"maps"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

const maxUint = 1<<64 - 1

// These flags are added to the encoded Commit of a waiter.
const (
	flagRounds      core.Commit = 4 << iota // a round for each arm follows
	flagWaitOptions                         // a group and a minimum hold follow
)

// Append appends the encoding of the waiter.
func (w Waiter) Append(b []byte) []byte {
	b = core.AppendArms(b, w.Arms)
	t, flags := w.Options.Get(), w.Commit
	if w.Rounds != nil {
		flags |= flagRounds
	}
	if t.Group != "" || t.MinHold != 0 {
		flags |= flagWaitOptions
	}
	b = wire.AppendUint(b, flags)
	for _, r := range w.Rounds {
		b = r.Append(b)
	}
	b = AppendWaitOptions(b, t.Group, t.MinHold)
	b = wire.AppendInt(b, w.Priority)
	b = wire.AppendUint(b, w.Ticket)
	b = wire.AppendInt(b, w.Since)
	b = wire.AppendInt(b, w.Deadline)
	b = wire.AppendInt(b, t.Delay)
	b = wire.AppendString(b, t.Note)
	if t.Lineage.Empty() {
		return wire.AppendOptional(b, t.Trace)
	}
	return AppendLineage(wire.AppendString(b, t.Trace), t.Lineage)
}

func decodeWaiter(d *wire.Decoder) Waiter {
	w := Waiter{Arms: core.DecodeArms(d)}
	flags := core.Commit(d.Uint(uint64(core.CommitAll | flagRounds | flagWaitOptions)))
	w.Commit = flags &^ (flagRounds | flagWaitOptions)
	if flags&flagRounds != 0 {
		w.Rounds = make([]Round, len(w.Arms))
		for i := range w.Rounds {
			w.Rounds[i] = Round(d.Uint(maxUint))
		}
	}
	var t Options
	if flags&flagWaitOptions != 0 {
		t.Group, t.MinHold = DecodeWaitOptions(d)
	}
	w.Priority, w.Ticket, w.Since, w.Deadline = d.Int32(), d.Uint(maxUint), core.Clock(d.Int()), core.Clock(d.Int())
	w.Options = decodeOptions(d, t)
	return w
}

// decodeOptions decodes the end of a waiter record into t. The record may end after the note, as it
// did in the earliest versions. Otherwise, a trace follows, and optionally a lineage.
func decodeOptions(d *wire.Decoder, t Options) *Options {
	t.Delay, t.Note = d.Int(), d.String()
	if !d.More() {
		return NewOptions(t)
	}
	switch t.Trace = d.String(); {
	case d.More():
		t.Lineage = DecodeLineage(d)
	case t.Trace == "":
		d.Fail("an empty trace")
	}
	return NewOptions(t)
}

// AppendLineage appends the encoding of a lineage, which must not be empty.
func AppendLineage(b []byte, l *Lineage) []byte {
	b = wire.AppendString(b, l.Site)
	b = wire.AppendUint(b, uint64(len(l.Holds)))
	for _, n := range l.Holds {
		b = wire.AppendString(n.ID.Append(b), n.Site)
	}
	return b
}

// DecodeLineage decodes a lineage.
func DecodeLineage(d *wire.Decoder) *Lineage {
	l := &Lineage{Site: d.String()}
	n := d.Len()
	if n > 0 {
		l.Holds = make([]NamedHold, 0, min(n, core.MaxLineage))
	}
	for i := 0; i < n && !d.Failed(); i++ {
		l.Holds = append(l.Holds, NamedHold{core.DecodeID(d), d.String()})
	}
	if l.Empty() {
		d.Fail("an empty lineage")
	}
	return l
}

// AppendWaitOptions appends a group and a minimum hold time, or nothing if neither is set. The
// record must have a flag that indicates whether they are present.
func AppendWaitOptions(b []byte, group string, minHold int64) []byte {
	if group == "" && minHold == 0 {
		return b
	}
	return wire.AppendInt(wire.AppendString(b, group), minHold)
}

// DecodeWaitOptions decodes a group and a minimum hold time. Call it only if the record's flag says
// that they are present.
func DecodeWaitOptions(d *wire.Decoder) (group string, minHold int64) {
	if group, minHold = d.String(), d.Int(); group == "" && minHold == 0 {
		d.Fail("a record without the options that it announces")
	}
	return group, minHold
}

// Save emits the waiters and the last ticket as snapshot records.
func (q *Queues) Save(emit func([]byte) error) error {
	if err := emit(wire.AppendUint(nil, q.lastTicket)); err != nil {
		return err
	}
	return q.waiters.Save(emit)
}

// Restore reads what Save emitted. The queues must be empty.
func (q *Queues) Restore(take func() (*wire.Decoder, error)) error {
	if err := wire.ReadRecord(take, func(d *wire.Decoder) { q.lastTicket = d.Uint(maxUint) }); err != nil {
		return err
	}
	err := q.waiters.Restore(take, func(d *wire.Decoder) (core.ID, Waiter) { return core.DecodeID(d), decodeWaiter(d) })
	if err != nil {
		return err
	}
	for id, w := range q.waiters.All() {
		for i := range w.Arms {
			if _, taken := q.positions.Get(w.position(i)); taken {
				return ErrSameTicket
			}
		}
		q.enqueue(id, w)
	}
	return nil
}

// ErrSameTicket means that two waiters of a snapshot have the same ticket in one queue.
var ErrSameTicket = errors.New("two waiters with the same ticket")

// Check recomputes the derived indexes from the waiters, and compares them with the stored ones.
func (q *Queues) Check() error {
	arms, armsOn, names := 0, map[core.Object]int64{}, 0
	tickets := map[uint64]core.ID{}
	for id, w := range q.waiters.All() {
		if other, taken := tickets[w.Ticket]; taken || w.Ticket == 0 || w.Ticket > q.lastTicket {
			return fmt.Errorf("ticket %d of %v: also of %v; the last ticket is %d", w.Ticket, id, other, q.lastTicket)
		}
		tickets[w.Ticket] = id
		for i, a := range w.Arms {
			if at, ok := q.positions.Get(w.position(i)); !ok || at != id {
				return fmt.Errorf("waiter %v is not in the queue of %v", id, a.On)
			}
			arms++
			armsOn[a.On]++
		}
		for _, n := range w.NamedHolds() {
			if _, ok := q.named.Get(naming{n.ID, id}); !ok {
				return fmt.Errorf("waiter %v names hold %v, but the index does not have it", id, n.ID)
			}
			names++
		}
	}
	if q.positions.Len() != arms || q.armsOn.Len() != len(armsOn) {
		return fmt.Errorf("there are %d positions in the queues of %d objects, should be %d of %d",
			q.positions.Len(), q.armsOn.Len(), arms, len(armsOn))
	}
	if q.named.Len() != names {
		return fmt.Errorf("%d named holds are indexed, should be %d", q.named.Len(), names)
	}
	for on, n := range q.armsOn.All() {
		if armsOn[on] != n {
			return fmt.Errorf("%d arms wait for %v, counted as %d", armsOn[on], on, n)
		}
	}
	return errors.Join(q.checkRounds(), q.checkDemand(), q.checkClasses())
}

func (q *Queues) checkDemand() error {
	demand := map[core.Object]int64{}
	for _, w := range q.waiters.All() {
		for _, a := range w.Arms {
			if a.On.Kind.HasTokens() {
				demand[a.On] += a.N
			}
		}
	}
	if counted := maps.Collect(q.demand.All()); !maps.Equal(counted, demand) {
		return fmt.Errorf("arms wait for the tokens %v, counted as %v", demand, counted)
	}
	return nil
}

// CheckSum recomputes the waiters' hash and compares it with the running hash.
func (q *Queues) CheckSum() error { return errors.Join(q.waiters.Check(), q.served.Check()) }
