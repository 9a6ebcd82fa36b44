package model

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of the checks that a wait must pass before it is tried.

// admit checks a wait. If only some arms of a select exceed a limit, it also returns their indexes,
// and the rejection applies unless another arm is ready.
func (m *Model) admit(s *Session, w *machine.Wait) (r result, overQuota []int) {
	if r = m.checkWait(w); r.code != 0 {
		return r, nil
	}
	var admitted []core.Arm
	for i, a := range w.Arms {
		code, value := m.admitArm(w, a)
		if code == 0 && m.holdsTooMuch(s, a) {
			code, value = core.Full, 4<<20
		}
		switch {
		case code == 0:
			admitted = append(admitted, a)
		case (code == core.Limit || code == core.Full) && len(w.Arms) > 1 && w.Commit != core.CommitAll:
			r, overQuota = result{code: code, value: value}, append(overQuota, i)
		default:
			return result{code: code, value: value}, nil
		}
	}
	if code, value := m.mismatches(admitted); code != 0 {
		return result{code: code, value: value}, nil
	}
	return r, overQuota
}

// checkWait checks that a wait is well formed.
func (m *Model) checkWait(w *machine.Wait) (r result) {
	if len(w.Trace) > 64 {
		return invalid(64)
	}
	for i := 1; i < len(w.Arms) && w.Commit == core.CommitAll; i++ {
		if w.Arms[i-1].On.Compare(w.Arms[i].On) >= 0 {
			return invalid(0)
		}
	}
	if r = m.admitOptions(w); r.code == 0 {
		r.code, r.value = m.admitLineage(w.Lineage)
	}
	return r
}

func (m *Model) admitArm(w *machine.Wait, a core.Arm) (core.Code, int64) {
	if isSemaphore(a) || w.Commit != core.CommitAll {
		m.use(a.On, "a wait")
	}
	switch {
	case isLatch(a.On.Kind):
		return m.admitLatch(w.Commit, a)
	case isChan(a.On.Kind):
		return m.admitChan(w.Commit, a)
	case a.On.Kind == core.Cond, a.On.Kind == core.Map:
		return admitOther(w, a)
	case isLimiter(a) && w.Commit == core.CommitAll:
		return core.Invalid, 0
	case isLimiter(a):
		r := m.admitTokens(a)
		return r.code, r.value
	case a.On.Name == "":
		return core.Invalid, 256
	case !isElection(a) && a.Value != "":
		return core.Invalid, 0
	case isElection(a) && (a.Shared || a.N != 1 || a.Limit != 0):
		return core.Invalid, 1
	case len(a.Value) > 4096:
		return core.Invalid, 4096
	case isElection(a):
		return limited(m.lacksOne(quota.Leaderships))
	case isSemaphore(a):
		return m.admitPermits(a)
	}
	return limited(m.lacksOne(quota.Holds))
}

// holdsTooMuch reports whether an arm might get an element although its session may hold no more of that channel's
// (rule B3). Tests are too small to reach the limit on stored results.
func (m *Model) holdsTooMuch(s *Session, a core.Arm) bool {
	if !a.Ack || s.unary && !isPrefetch(a) {
		return false
	}
	var total, own int
	for _, ch := range m.Channels {
		for _, e := range ch.Elements {
			if e.holder != nil && e.holder.Session == s {
				total += len(e.Value)
				own += len(e.Value) * int(boolValue(ch.On == a.On))
			}
		}
	}
	if ch := m.FindChannel(a.On); own < 8<<20-total && (!isPrefetch(a) || total < 2<<20) || ch != nil && len(ch.Buffer()) == 0 {
		return false
	}
	m.reached["a session holds too much"]++
	return true
}
