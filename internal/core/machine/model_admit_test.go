package machine_test

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of the checks that a wait must pass before it is tried.

// admit checks a wait. If only some arms of a select exceed a quota, it also returns their indexes,
// and the rejection applies unless another arm is ready.
func (m *model) admit(w *machine.Wait) (r modelResult, overQuota []int) {
	if r = m.checkWait(w); r.code != 0 {
		return r, nil
	}
	var admitted []core.Arm
	for i, a := range w.Arms {
		switch code, value := m.admitArm(w, a); {
		case code == 0:
			admitted = append(admitted, a)
		case code == core.Limit && len(w.Arms) > 1 && w.Commit != core.CommitAll:
			r, overQuota = overLimit(value), append(overQuota, i)
		default:
			return modelResult{code: code, value: value}, nil
		}
	}
	if code, value := m.mismatches(admitted); code != 0 {
		return modelResult{code: code, value: value}, nil
	}
	return r, overQuota
}

// checkWait checks that a wait is well formed.
func (m *model) checkWait(w *machine.Wait) (r modelResult) {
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

func (m *model) admitArm(w *machine.Wait, a core.Arm) (core.Code, int64) {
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
