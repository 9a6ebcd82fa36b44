package machine_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// These are the random ops and commands for the keys of Redis clients.

var mustReachKeys = []string{
	"key status 1", "key status 2", "key status 3",
	"verb 1, match 2", "verb 1, match 3", "verb 2, match 2", "verb 2, match 3", "verb 2, match 4", "verb 2, match 5",
	"verb 3, match 2", "verb 3, match 3", "verb 3, match 4", "verb 3, match 5", "verb 4, match 2", "verb 4, match 3",
	"verb 4, match 4", "verb 4, match 5", "verb 5, match 2", "verb 5, match 3", "verb 5, match 4", "verb 5, match 5",
	"condition 1 true", "condition 1 false", "condition 2 true", "condition 2 false",
	"condition 4 true", "condition 4 false", "condition 8 true", "condition 8 false",
	"some keys, verb 1, all false", "some keys, verb 2, all true", "some keys, verb 5, all false", "some keys, verb 5, all true",
	"a key shortened", "extended by too much", "a revoked key not extended", "a twin",
	"a native holder", "a holder in its lock-delay", "a free lock with a waiter", "withdrawn by a Take",
	"undone", "too late to undo", "nothing to undo",
	"a place kept", "the turn of a place", "a place granted at once", "a place collected", "a place that would be a deadlock",
	"a place ended, in its turn: true", "a place ended, in its turn: false", "EndPlaces for a key",
	"key ending 1, place false", "key ending 2, place false", "key ending 4, place false",
	"key ending 2, place true", "key ending 4, place true",
	"a command for a key session", "refused without the log", "refused without the log, later", "left to the log",
}

// drawKeyCall returns a key op, or a call for a lock that competes with keys.
func (h *history) drawKeyCall(s core.SessionID) machine.Op {
	if h.intn(5) > 0 {
		return machine.Op{Type: machine.OpKey, KeyOp: h.drawKeyOp()}
	}
	op := h.drawWaitFor(s, core.Arm{On: object(core.Lock, h.drawLockName()), N: 1, Shared: h.intn(3) == 0})
	if h.delegateSome(&op.Wait); len(op.Wait.Arms) > 1 && h.intn(2) == 0 {
		op.Wait.Priority = -1
	}
	return op
}

// drawLockName returns one of the locks of drawObject, or one that fewer native calls use.
func (h *history) drawLockName() string { return oneOf(h, "a", "b", "c", "d") }

// drawKeyOp returns an op that is mostly about an existing key or place.
func (h *history) drawKeyOp() *keyop.Op {
	op := &keyop.Op{
		Verb:  oneOf(h, keyop.Take, keyop.Take, keyop.Take, keyop.ExtendTo, keyop.ExtendBy, keyop.Read, keyop.Free, keyop.Undo),
		Names: []string{h.drawLockName()}, Match: keyop.Match(1 + h.intn(5)), Value: oneOf(h, "1", "1", "12", "2", ""),
		TTL: mostly(h, time.Duration(h.intn(12))*200*time.Millisecond, time.Millisecond, keyop.MaxTTL),
		All: h.intn(3) == 0, Reveal: h.intn(4) == 0, SetValue: h.intn(4) == 0,
		Owner: oneOf(h, "ann", "ann", "ann", ""), Client: oneOf(h, "c1", "c2", ""), Metadata: fmt.Sprint("redis-", h.intn(9)),
	}
	if op.Verb == keyop.Undo {
		return &keyop.Op{Verb: keyop.Undo, Sessions: h.drawKeySessions()}
	}
	op.Compare = op.Value
	if all := h.model.KeySessions(); len(all) > 0 && h.intn(3) > 0 {
		key := oneOf(h, all...).Key
		if op.Names[0], op.Compare = key.Lock, key.Value; key.Place {
			op.Value = key.Value
		}
	}
	for h.intn(4) == 3 {
		if name := h.drawLockName(); !slices.Contains(op.Names, name) {
			op.Names = append(op.Names, name)
		}
	}
	switch {
	case op.Verb == keyop.Take:
		op.Match = oneOf(h, keyop.MatchNothing, keyop.MatchNothing, keyop.MatchValue, keyop.MatchPrefix)
		op.Queue = len(op.Names) == 1 && h.intn(2) == 0
		if op.SetValue { // which a Take ignores
			op.If = keyop.IfLonger
		}
	case op.Verb != keyop.Read && h.intn(3) == 0:
		for range 2 {
			op.If |= 1 << h.intn(4)
		}
	}
	if op.Match == keyop.MatchPrefix {
		op.Compare = op.Compare[:h.intn(len(op.Compare)+1)]
	}
	h.spoilKeyOp(op)
	return op
}

// spoilKeyOp sometimes changes an op so that it may be invalid.
func (h *history) spoilKeyOp(op *keyop.Op) {
	switch h.intn(120) {
	case 1:
		op.Verb = oneOf[keyop.Verb](h, 0, keyop.Undo, keyop.Undo+1)
	case 2:
		op.Match = oneOf[keyop.Match](h, 0, 1, 2, 3, 4, 5, keyop.MatchStamp+1) // r18-stamps.txt has the stamps
	case 3:
		op.Names = append(op.Names, oneOf(h, op.Names[0], "", "\xff", strings.Repeat("n", 257)))
	case 4:
		op.Names = nil
	case 5:
		op.TTL = oneOf(h, -1, time.Millisecond-1, keyop.MaxTTL+1)
	case 6:
		op.If = keyop.Condition(h.intn(18))
	case 7:
		op.Queue = true
	case 8:
		*oneOf(h, &op.Value, &op.Compare, &op.Owner, &op.Client, &op.Metadata) = strings.Repeat("v", 4096+h.intn(2))
	case 9:
		op.Sessions = h.drawKeySessions()
	}
}

// drawKeySessions returns one to three sessions, mostly live key sessions.
func (h *history) drawKeySessions() (ids []core.SessionID) {
	for range 1 + h.intn(3) {
		if all := h.model.KeySessions(); len(all) > 0 && h.intn(3) > 0 {
			ids = append(ids, oneOf(h, all...).ID)
		} else {
			ids = append(ids, core.SessionID(h.intn(int(h.model.LastSession)+2)))
		}
	}
	return ids
}

// drawKeyCommand returns a command that names key sessions. A key session has the secret zero.
func (h *history) drawKeyCommand() machine.Command {
	ids := h.drawKeySessions()
	if s := h.model.Session(ids[0]); s == nil || s.Key == nil || h.intn(3) == 0 {
		return &machine.EndPlaces{Sessions: ids}
	}
	h.reached["a command for a key session"]++
	return oneOf[machine.Command](h,
		&machine.Revoke{Session: ids[0]}, &machine.Revoke{Session: ids[0]}, &machine.Revoke{Session: ids[0], Now: true},
		&machine.Renew{Sessions: ids},
		&machine.Attach{Session: ids[0], Instance: uint64(h.intn(2)), Epoch: 1},
		&machine.Attach{Replaces: ids[0], Instance: uint64(h.intn(2)), Epoch: 1, TTL: minute},
		&machine.Frame{Session: ids[0], Epoch: uint64(h.intn(2)), Ops: []machine.Op{{Seq: 2, Type: machine.OpEnd, Target: 1}}},
		&machine.Call{Session: ids[0], Op: machine.Op{Type: machine.OpLeave}},
	)
}

// drawPlaceDeadlock returns calls after which a place would come between a read lock and a waiter of low
// priority that promises to keep it.
func (h *history) drawPlaceDeadlock() machine.Command {
	c := h.anyClient()
	read, all := lockOp("e"), lockOp("a")
	read.Wait.Arms[0].Shared = true
	all.Wait.Arms, all.Wait.Commit, all.Wait.Priority = append(all.Wait.Arms, read.Wait.Arms...), core.CommitAll, -1
	all.Wait.Lineage = &waitqueue.Lineage{Holds: []waitqueue.NamedHold{{ID: core.ID{Session: c.id, Seq: c.last + 1}}}}
	f := &machine.Frame{Session: c.id, Epoch: c.epoch, Ops: []machine.Op{read, all, {
		Type: machine.OpKey, KeyOp: &keyop.Op{Verb: keyop.Take, Names: []string{"e"}, Match: keyop.MatchNothing, Queue: true},
	}}}
	for i := range f.Ops {
		c.last++
		f.Ops[i].Seq = c.last
	}
	return f
}

// checkRefusals compares CheckKeyOp with Apply, on two copies of the machine (rule R7). An op that the
// leader refuses must get the same answer from the log, and have no more effect than a no-op. Any other
// op must have an effect, or polling would make the log grow.
func (h *history) checkRefusals() {
	with, without := h.restore(h.machine.Snapshot()), h.restore(h.machine.Snapshot())
	s := h.model.LastSession + 1
	for _, m := range []*machine.Machine{with, without} {
		m.Apply(h.index, 0, []machine.Command{&machine.Attach{Instance: 1, Epoch: 1, TTL: minute}})
	}
	for seq := core.Seq(1); seq <= 20; seq++ {
		op := h.drawKeyOp()
		due, _ := with.NextDue()
		elapsed := oneOf(h, 0, min(int64(due-with.Clock())/ms/2, 1000)*ms) // nothing ends in this time
		hash := with.Hash()
		check := with.CheckKeyOp(op, elapsed)
		if with.Hash() != hash {
			h.tb.Fatalf("entry %d: CheckKeyOp of %+v has changed the state", h.index, op)
		}
		op.Queue = op.Queue && !op.Valid()
		apply := func(m *machine.Machine, op machine.Op) []machine.Event {
			op.Seq = seq
			_, events := m.Apply(h.index, elapsed, []machine.Command{&machine.Frame{Session: s, Epoch: 1, Ops: []machine.Op{op}}})
			return events
		}
		events := apply(with, machine.Op{Type: machine.OpKey, KeyOp: op})
		apply(without, machine.Op{Type: machine.OpNoop})
		changed := with.Hash() != without.Hash()
		answer := events[slices.IndexFunc(events, func(e machine.Event) bool { return e.Session == s })]
		switch got := decodeKeyResult(h.tb, answer.Data); {
		case check.Refused && (changed || len(events) > 1 || difference(got, check.Result) != ""):
			h.tb.Fatalf("entry %d: %+v is refused after %v with\n%+v\nbut the log answers\n%+v\nand changes the state: %v",
				h.index, op, time.Duration(elapsed), check.Result, got, changed)
		case check.Refused:
			h.reached[map[bool]string{false: "refused without the log", true: "refused without the log, later"}[elapsed > 0]]++
		case !changed && op.Verb != keyop.Read && op.Verb != keyop.Undo:
			h.tb.Fatalf("entry %d: %+v changes nothing, but is left to the log: %+v", h.index, op, got)
		default:
			h.reached["left to the log"]++
		}
		if changed {
			without = h.restore(with.Snapshot())
		}
	}
}
