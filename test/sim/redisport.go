package main

import (
	"time"

	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	encoding "coordd.dev/internal/core/wire"
)

// This file simulates what is between a Redis client and the machine. A node makes the ops of its Redis clients in an
// ordinary session (rule R5). Here the sessions of the clients serve for that, so that they have all their faults.

// A connection carries one command of a Redis client and its answer.
type connection struct {
	client *redisClient
	op     keyop.Op
	done   func(keyop.Result) // nil once the connection is closed
}

// send sends a command, and calls done once. The result is zero if the connection breaks, or if no answer comes in time.
func (c *redisClient) send(op keyop.Op, done func(keyop.Result)) {
	w, conn := c.w, &connection{c, op, done}
	if w.trace != nil {
		w.tracef("Redis client %d sends: %s", c.id, keyOpText(&op))
	}
	limit := 300 * time.Millisecond
	if w.Faults.has(faultCut) && !w.healed && chance(w.faultRand, 4) {
		limit = upTo(w.faultRand, 10*time.Millisecond)
	}
	w.after(limit, func() { conn.close(keyop.Result{}) })
	port := w.clients[c.rand.IntN(len(w.clients))]
	port.later(w.redisDelay(), func() { conn.execute(port) })
}

// redisDelay returns how long a message or a step of a node takes.
func (w *world) redisDelay() time.Duration {
	if w.Faults.has(faultLate) && !w.healed && chance(w.faultRand, 8) {
		return upTo(w.faultRand, 500*time.Millisecond)
	}
	return upTo(w.netRand, 2*time.Millisecond)
}

func (conn *connection) close(r keyop.Result) {
	if done := conn.done; done != nil {
		conn.done = nil
		conn.client.w.tracef("Redis client %d: answered %v, applied to %d keys", conn.client.id, r.Status != 0, r.NumApplied())
		done(r)
	}
}

// execute mostly asks the leader first whether the op needs the log (rule R7). Other ops stand for those whose lock has
// changed since that question.
func (conn *connection) execute(port *client) {
	w := port.w
	if n := w.guessLeader(); n.serving && !n.paused && !chance(w.netRand, 4) {
		c := n.machine.CheckKeyOp(&conn.op, int64(n.clock.read(w.now)-n.lastProposed))
		if c.Place != 0 {
			n.lastTries[c.Place] = w.now
		}
		if c.Refused && !c.MayQueue {
			w.coverage.hit(reachedRefusedByLeader)
			conn.answer(port, c.Result)
			return
		}
	}
	port.startKeyOp(&conn.op, func(r keyop.Result) { conn.answer(port, r) })
}

// answer writes the answer, which may still be lost. If the connection is closed already, the node frees what a Take has
// taken (rule R6).
func (conn *connection) answer(port *client, r keyop.Result) {
	if conn.done != nil {
		port.w.after(port.w.redisDelay(), func() { conn.close(r) })
	} else if created := r.Created(); len(created) > 0 {
		port.later(port.w.redisDelay()+upTo(port.w.netRand, 20*time.Millisecond), func() {
			port.startKeyOp(&keyop.Op{Verb: keyop.Undo, Sessions: created}, func(keyop.Result) {})
		})
	}
}

// startKeyOp makes a call in the session of the client. It calls done only if the op is known to be done.
func (c *client) startKeyOp(op *keyop.Op, done func(keyop.Result)) {
	if c.leaveCall != 0 {
		return
	}
	c.users[0].start(&streamCall{request: &request{opType: machine.OpKey, keyOp: op, onKeyResult: done}})
}

// recordKeyResult hands the result of a key op to the node that made it.
func (s *streamCall) recordKeyResult(e clientsession.Event) {
	if r, ok := e.Body.(*reply); ok && e.Status == clientsession.Done {
		s.request.onKeyResult(s.user.client.w.decodeKeyResult(r.data))
	}
}

// sweepKeys makes the leader dequeue Redis clients that have stopped polling (rule R9). After fault
// injection stops, sweepKeys also acts as an operator and removes keys that never expire.
func (w *world) sweepKeys() {
	w.after(keyop.PlaceTTL/10, w.sweepKeys)
	n := w.log.leader
	if n == nil || n.paused || !n.serving {
		return
	}
	silent := &machine.EndPlaces{}
	for _, s := range n.machine.Places() {
		if last, known := n.lastTries[s]; !known {
			n.lastTries[s] = w.now
		} else if w.now-last >= keyop.PlaceTTL || chance(w.netRand, 8) { // also too early, which must do no harm
			silent.Sessions = append(silent.Sessions, s)
		}
	}
	if len(silent.Sessions) > 0 {
		w.after(upTo(w.netRand, 200*time.Millisecond), func() {
			n.run(func() { n.submit(command{data: machine.AppendCommand(nil, silent)}) })
		})
	}
	for _, s := range w.model.KeySessions() {
		if w.healed && !s.Key.Place && s.TTL == 0 {
			n.submit(command{data: machine.AppendCommand(nil, &machine.Revoke{Session: s.ID, Now: true})})
		}
	}
}

// decodeKeyResult decodes the data of the answer to a key op.
func (w *world) decodeKeyResult(data string) keyop.Result {
	d := encoding.NewDecoder([]byte(data))
	r := keyop.DecodeResult(d)
	if err := d.Close(); err != nil {
		w.failf("key: decode a result: %w", err)
	}
	return r
}
