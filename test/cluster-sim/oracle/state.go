package oracle

import (
	"fmt"
	"hash/crc32"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// The reasons in an OpRefuse that this package judges. The log contains them, so they never change.
const outOfMemory, outOfStorage = -3, -4

// recordSize is the manual's figure for a session, hold, waiter or other small object.
const recordSize = 512

// A refusal is an op that the leader has replaced.
type refusal struct {
	*request
	session core.SessionID
}

// Applied checks a committed entry, given a state machine that has just applied it.
func (o *Oracle) Applied(term uint64, m *machine.Machine, commands []machine.Command, events []machine.Event) {
	size, ledger := m.Size(), m.Ledger()
	var refusals []refusal
	var excess string
	o.update(func() {
		if term != o.term {
			o.term, o.termBegan = term, time.Now()
		}
		o.noteEvents(events)
		bound := payloadBound(ledger, quota.Cluster) + 2*o.unique
		o.now.stored[payloads] = cow.Size{Memory: min(size.Payloads.Memory, bound), Encoded: min(size.Payloads.Encoded, bound)}
		o.now.stored[coordination] = size.Coordination
		refusals, excess = o.noteCommands(commands), o.findExcess(size, term)
	})
	if excess != "" {
		o.failf(LimitExceeded, "After entry %d, %s.", m.Index(), excess)
	}
	for _, r := range refusals {
		var own *load
		if f := m.Forecast(r.session, "", &machine.Op{}); f.Grows { // otherwise the session has ended
			own = &load{payloads: payloadBound(ledger, f.Client), coordination: recordBound(ledger, f.Client)}
		}
		o.judge(r.request, own)
	}
}

// noteEvents requires mu.
func (o *Oracle) noteEvents(events []machine.Event) {
	for i := range events {
		switch e := &events[i]; {
		case e.Type == machine.EventAttached:
			o.instances[e.Session] = e.Instance
		case e.Type == machine.EventOutcome && e.Request != "" && e.Data != "":
			if sum := uint64(len(e.Data))<<32 | uint64(crc32.ChecksumIEEE([]byte(e.Data))); !o.results[sum] {
				o.results[sum], o.unique = true, o.unique+int64(len(e.Data))
			}
		}
	}
}

// noteCommands matches ops with their requests, and returns those that were rejected for capacity. It requires mu.
func (o *Oracle) noteCommands(commands []machine.Command) (refusals []refusal) {
	note := func(session core.SessionID, key requestKey, op *machine.Op) {
		r := o.requests[key]
		if r != nil {
			o.settle(r)
		} else { // a node's own op for a Redis client
			r = &request{text: "Op", class: coordination, arrived: time.Now()}
		}
		if op.Type == machine.OpRefuse && (op.N == outOfMemory || op.N == outOfStorage) {
			refusals = append(refusals, refusal{r, session})
		}
	}
	for _, command := range commands {
		switch c := command.(type) {
		case *machine.Call:
			note(c.Session, requestKey{session: c.Session, id: c.Request}, &c.Op)
		case *machine.Frame:
			for i := range c.Ops {
				note(c.Session, requestKey{instance: o.instances[c.Session], epoch: c.Epoch, seq: uint64(c.Ops[i].Seq)}, &c.Ops[i])
			}
		}
	}
	return refusals
}

func used(l *quota.Ledger, c quota.Client, resources ...quota.Resource) (n int64) {
	for _, r := range resources {
		n += l.Usage(c, r).Used
	}
	return n
}

// payloadBound returns twice what a client, or quota.Cluster, has stored.
func payloadBound(l *quota.Ledger, c quota.Client) int64 {
	return 2*used(l, c, quota.ChannelBytes, quota.WaitingBytes, quota.MapBytes, quota.OnceBytes) +
		2*recordSize*used(l, c, quota.Channels, quota.Maps, quota.Onces, quota.Waits)
}

// recordBound returns twice the size of a client's sessions, holds, waiters and small objects.
func recordBound(l *quota.Ledger, c quota.Client) int64 {
	return 2 * recordSize * used(l, c, quota.Sessions, quota.RedisKeys, quota.Holds, quota.Leaderships, quota.Waits,
		quota.Semaphores, quota.Limiters, quota.Reservations, quota.WaitGroups)
}

// A ceiling tracks the limit on one resource.
type ceiling struct {
	limit     int64
	known     bool
	term      uint64
	inherited load // the lowest usage since the limit was lowered
}

// findExcess describes a part of the state that exceeds its allowance by more than the reserve, or returns "". If the
// state was larger when the limit was lowered, that size counts as its allowance. It requires mu.
func (o *Oracle) findExcess(size machine.Size, term uint64) (excess string) {
	for _, r := range resources() {
		l, known := o.highestLimit(r)
		now := load{payloads: sizeIn(r, size.Payloads), coordination: sizeIn(r, size.Coordination)}
		c := o.ceilings[r]
		if c == nil || !c.known || l.Bytes < c.limit {
			c = &ceiling{term: term, inherited: now}
			o.ceilings[r] = c
		}
		if c.limit, c.known = l.Bytes, known; !known {
			continue
		}
		if c.term != term { // each leader grants a new overdraft
			c.term, c.inherited[payloads] = term, max(c.inherited[payloads], now[payloads]+overdraft(l)-l.Reserve)
		}
		check := func(what string, n, allowed int64) {
			if n > allowed {
				excess = fmt.Sprintf("%s: %d bytes of %s are in use, but a limit of %d allows only %d", what, n, r, l.Bytes, allowed)
			}
		}
		for _, k := range []class{payloads, coordination} {
			c.inherited[k] = min(c.inherited[k], now[k])
			check(k.String(), now[k], max(allowance(l, k, load{}, 0), c.inherited[k])+l.Reserve)
		}
		own := shares(l)
		total := max(own[payloads], c.inherited[payloads]) + max(own[coordination], c.inherited[coordination]) + pool(l)
		check("the whole state", now[payloads]+now[coordination], total+l.Reserve+overdraft(l))
	}
	return excess
}
