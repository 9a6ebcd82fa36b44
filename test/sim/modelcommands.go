package main

import (
	"slices"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
)

// The functions in this file read the commands of an entry: which calls came, and which calls end. Whether
// they were done becomes known from the events.

func (m *logModel) readCommand(w *world, s step) {
	switch c := s.command.(type) {
	case *machine.Attach:
		m.readAttach(w, c, s.events)
	case *machine.Frame:
		m.readFrame(w, c)
	case *machine.Open:
		if r, _ := s.result.(machine.OpenResult); r.Session != 0 {
			m.addSession(w, r.Session, &sessionState{ttl: core.Clock(c.TTL), requests: map[string]*requestState{}})
		}
	case *machine.Call:
		if r, _ := s.result.(machine.CallResult); r.Refusal == 0 {
			m.readCall(w, c)
		}
	case *machine.Upgrade:
		m.readUpgrade(w, c.Version, s.events)
	case *machine.RestoreFinish:
		r, _ := s.result.(machine.RestoreResult)
		m.checkRestored(w, r)
	case *machine.Revoke:
		if k := m.key(c.Session); k != nil {
			m.revokeKey(w, k, c.Now)
		} else if s.result == core.Done {
			m.readRevoke(w, c)
		}
	case *machine.RevokeHold:
		r, _ := s.result.(machine.RevokeHoldResult)
		m.readRevokeHold(w, c, r)
	case *machine.RemoveJob:
		state, _ := s.result.(channel.JobState)
		m.state(channel.Named(c.Name)).checkRemoved(w, c.ID, state)
	case *machine.EndPlaces:
		m.endPlaces(w, c)
	}
}

func (m *logModel) readRevoke(w *world, r *machine.Revoke) {
	s := m.sessions[r.Session]
	if r.Now {
		m.endedAtOnce[r.Session] = true
		w.coverage.hit(reachedRevokedNow)
	}
	if !s.revoked {
		s.revoked, s.endsBy = true, m.clock+s.ttl
	}
}

// readAttach records the epoch of a stream, and ends the calls that the Attach does not list.
func (m *logModel) readAttach(w *world, a *machine.Attach, events []machine.Event) {
	for i := range events {
		e := &events[i]
		if e.Type != machine.EventAttached || e.Instance != a.Instance || e.Epoch != a.Epoch {
			continue
		}
		if a.Session == 0 {
			m.addSession(w, e.Session, &sessionState{epoch: a.Epoch, ttl: core.Clock(a.TTL)})
			continue
		}
		s := m.sessions[a.Session]
		if a.Epoch <= s.epoch {
			continue // a copy of an earlier Attach
		}
		s.epoch = a.Epoch
		for id, x := range m.waits {
			if id.Session == a.Session && !listed(a.Wanted, id.Seq) {
				x.ending = true
			}
		}
		for id, h := range m.holds {
			if id.Session == a.Session && !listed(a.Wanted, id.Seq) {
				m.release(w, h)
			}
		}
	}
}

func listed(rs []machine.Range, seq core.Seq) bool {
	return slices.ContainsFunc(rs, func(r machine.Range) bool { return r.First <= seq && seq <= r.Last })
}

func (m *logModel) readFrame(w *world, f *machine.Frame) {
	s := m.sessions[f.Session]
	if s == nil || s.over {
		return
	}
	if s.epoch != f.Epoch {
		w.coverage.hit(reachedLateFrame)
		return
	}
	for i := range f.Ops {
		op := &f.Ops[i]
		if s.leaving || op.Seq > s.lastSeq+1 {
			return
		}
		if op.Seq <= s.lastSeq {
			continue
		}
		s.lastSeq = op.Seq
		if op.Type != machine.OpEnd && m.taken[core.ID{Session: f.Session, Seq: op.Target}] {
			w.coverage.hit(reachedCrossedTaking)
			continue // it has no effect (rule A9)
		}
		m.readOp(w, core.ID{Session: f.Session, Seq: op.Seq}, op)
		if op.Type == machine.OpLeave {
			s.leaving = true
		}
	}
}

func (m *logModel) readOp(w *world, id core.ID, op *machine.Op) {
	if m.isTooNew(op) {
		m.openOps[id] = op
		return
	}
	target := core.ID{Session: id.Session, Seq: op.Target}
	switch op.Type {
	case machine.OpCondWait:
		wait := op.Wait
		if h := m.holds[target]; h != nil && h.minUntil == 0 && h.delayedUntil == 0 { // otherwise the wait is refused
			m.removeHold(h)
			if m.version >= core.VersionOfLockDelays {
				wait.LockDelay = max(wait.LockDelay, h.delay)
			}
		}
		m.addWait(&waiter{id: id, wait: &wait, cameStep: m.step})
		return
	case machine.OpWait:
		m.addWait(&waiter{id: id, wait: &op.Wait, cameStep: m.step})
		return
	case machine.OpEnd:
		m.endCall(w, target, op.Unused)
	case machine.OpResize: // the events first refuse waits that can never proceed, and then answer this op
		on := m.state(op.On)
		on.lowestLimit = min(on.lowestLimit, op.N)
		m.resized = append(m.resized, on)
	case machine.OpClose, machine.OpSetPolicy:
		m.state(op.On).nameCapacity(op.N)
	case machine.OpSendAll:
		m.beginBatch(id, op.Batch)
	case machine.OpTransfer:
		m.transfer = op
	case machine.OpNack:
		m.attempt = attemptEnd{permanent: op.Permanent, overLimit: op.OverLimit, reason: op.Value}
	case machine.OpLimiter:
		m.readLimiterOp(w, m.state(op.On), op.LimiterOp)
	default:
	}
	m.openOps[id] = op
}

// isTooNew reports whether an op uses a limiter or a key before the upgrade.
func (m *logModel) isTooNew(op *machine.Op) bool {
	if op.Type == machine.OpKey {
		return m.version < core.VersionOfKeys
	}
	return m.version < core.VersionOfLimiters && (op.On.Kind == core.Limiter ||
		slices.ContainsFunc(op.Wait.Arms, func(a core.Arm) bool { return a.On.Kind == core.Limiter }))
}

func (m *logModel) addWait(x *waiter) {
	m.waits[x.id], m.newWait = x, x
	for _, a := range x.wait.Arms {
		on := m.state(a.On)
		queued := slices.Contains(on.queues[a.Side], x)
		switch kind := a.On.Kind; {
		case kind == core.Channel:
			on.nameCapacity(a.Limit)
		case kind == core.Limiter:
			on.openBucket(a.Rate, a.Limit, m.clock)
		case kind == core.Semaphore && !queued:
			m.assignTurn(on, x)
		}
		if !queued {
			on.queues[a.Side] = append(on.queues[a.Side], x)
		}
	}
}

func (m *logModel) endCall(w *world, target core.ID, unused bool) {
	m.attempt.unused = unused && m.version >= core.VersionOfRetries
	if x := m.waits[target]; x != nil {
		x.ending = true
	}
	if h := m.holds[target]; h != nil {
		m.release(w, h)
	}
}

// readCall reads a unary call that was not refused. The first one with a request id is a new op, and
// all others repeat it. If an End comes first, the request id is used up.
func (m *logModel) readCall(w *world, c *machine.Call) {
	s := m.sessions[c.Session]
	if c.Op.Type == machine.OpLeave {
		s.leaving = true
		return
	}
	q := s.requests[c.Request]
	first := q == nil
	if first {
		q = &requestState{key: core.ID{Session: c.Session, Seq: core.Seq(len(s.requests) + 1)}}
		s.requests[c.Request] = q
	}
	if c.Op.Type == machine.OpEnd {
		if first {
			w.coverage.hit(reachedEndFirst)
		}
		if m.holds[q.key] != nil || first {
			m.endRequest(s, q)
		}
		m.endCall(w, q.key, c.Op.Unused)
		return
	}
	op := c.Op
	if target := s.requests[c.Target]; target != nil {
		op.Target = target.key.Seq
	}
	switch {
	case first:
		m.readOp(w, q.key, &op)
	case q.ended && q.op == nil:
		w.coverage.hit(reachedTooLate)
	case q.ended:
		w.coverage.hit(reachedAnsweredAgain)
	case m.waits[q.key] != nil:
		w.coverage.hit(reachedJoined)
	}
	q.op = &op
}

// endRequest records that a request has ended.
func (m *logModel) endRequest(s *sessionState, q *requestState) {
	if !q.ended && m.version >= core.VersionOfExactRetries {
		q.keptUntil = m.clock + core.Clock(s.ttl)
	}
	if !q.ended {
		s.numEndedRequests++
		q.ended, q.endNumber = true, s.numEndedRequests
	}
}

// mayHaveForgotten reports whether the cluster may have discarded the result of a request.
func (s *sessionState) mayHaveForgotten(q *requestState) bool {
	return q != nil && q.ended && s.numEndedRequests-q.endNumber >= session.MaxEndedRequests*3/4
}

// requestKey records the answer to a request, and returns the key of the request. A request whose result
// the cluster has forgotten may be granted again, as a new call, once a TTL has passed.
func (m *logModel) requestKey(w *world, e *machine.Event) core.ID {
	s := m.sessions[e.Session]
	q := s.requests[e.Request]
	if q == nil {
		w.failf("order: request %q of session %v gets an answer, but was never made", e.Request, e.Session)
		return core.ID{}
	}
	switch {
	case e.Code == core.Granted:
		if s.mayHaveForgotten(q) && m.waits[q.key] == nil {
			if m.clock <= q.keptUntil {
				w.failf("twice: request %q of session %v runs again within one TTL", e.Request, e.Session)
			}
			q.ended = false
			m.addWait(&waiter{id: q.key, wait: &q.op.Wait, cameStep: m.step})
		}
	case e.Code != core.Recalled:
		m.endRequest(s, q)
	}
	return q.key
}

// keyOf returns the key of a request, or zero if the log does not have it.
func (m *logModel) keyOf(s core.SessionID, name string) core.ID {
	if x := m.sessions[s]; x != nil {
		if q := x.requests[name]; q != nil {
			return q.key
		}
	}
	return core.ID{}
}

// rebuild replaces the state by that of a backup. It keeps the results and the numbers of the old cluster.
func (m *logModel) rebuild(b *backup) {
	for id, s := range m.sessions {
		s.over = true
		m.lastOldSession = max(m.lastOldSession, id)
	}
	m.lostClusters = append(m.lostClusters, m.lastOldSession)
	m.loseKeys(b.keys)
	clear(m.waits)
	clear(m.holds)
	clear(m.openOps)
	m.replica, m.minHoldLeft = machine.New(), b.minHoldLeft
	for on, x := range m.objects {
		now := b.objects[on]
		if now == nil {
			now = &objectState{on: on}
		}
		now.token = x.token // the new cluster must continue above tokens that were issued after the backup
		m.objects[on] = now
	}
	clear(m.ledger.holds)
	clear(m.ledger.pairs)
	for _, x := range m.objects {
		for key, value := range x.pairs {
			m.ledger.pairs[entryKey{x.on, key}] = value
		}
	}
}

// clusterOf returns how many clusters were lost before the cluster of a session began.
func (m *logModel) clusterOf(s core.SessionID) (n int) {
	for n < len(m.lostClusters) && s > m.lostClusters[n] {
		n++
	}
	return n
}

// checkRestored checks that the restored cluster continues above all revisions of the old one, and waits
// for its minimum holds.
func (m *logModel) checkRestored(w *world, r machine.RestoreResult) {
	if r.Code != machine.RestoreDone || r.Revision <= m.revision || m.replica.Revision() != r.Revision {
		w.failf("restore: the result is %+v, but the old cluster had revision %d", r, m.revision)
	}
	if r.OpensIn < int64(m.minHoldLeft) {
		w.failf("restore: sessions open in %v, but a minimum hold has %v left", time.Duration(r.OpensIn), time.Duration(m.minHoldLeft))
	}
	for _, on := range m.objects {
		w.coverage.hitIf(on.dueAt() != core.Never, reachedRestoredTimer)
		w.coverage.hitIf(on.bucket != nil, reachedRestoredLimiter)
	}
	m.revision = r.Revision
	m.restoreKeys(w)
}

// addSession records a new session, whose id no earlier cluster may have used.
func (m *logModel) addSession(w *world, id core.SessionID, s *sessionState) {
	if id <= m.lastOldSession {
		w.failf("restore: the new session %v has an id that the old cluster has used", id)
	}
	if m.lastOldSession != 0 {
		w.coverage.hit(reachedRestoredUsed)
	}
	m.sessions[id], s.renewedAt = s, m.clock
}
