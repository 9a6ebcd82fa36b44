package load

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"coordd.dev/test/jepsen-lite/history"
)

const (
	// partSteps is the number of steps in a part of a history that is checked by itself. The ends of the
	// holds, which come in addition, may double it.
	partSteps = 900

	// searchTimeout limits the search for an order. Most searches take a few milliseconds.
	searchTimeout = time.Minute
)

// checkLinearizable checks that the operations on an object are linearizable: some order of them agrees
// with the model and with real time. The Metadata of each operation is its *history.Op.
func (v *Verdict) checkLinearizable(object string, m porcupine.Model, ops []porcupine.Operation) {
	v.Checked += len(ops)
	switch porcupine.CheckOperationsTimeout(m, ops, searchTimeout) {
	case porcupine.Ok:
	case porcupine.Illegal:
		v.violationf("The %d operations on %s are not linearizable: no order of them explains the result of %v.",
			len(ops), object, ops[firstUnplaced(m, ops)].Metadata)
	default:
		v.violationf("It took longer than %v to check whether the %d operations on %s are linearizable.", searchTimeout, len(ops), object)
	}
}

// firstUnplaced returns the index of the operation that best shows why there is no order: of the
// operations for which a partial order has no place, the first to return, in the partial order that
// gets furthest.
func firstUnplaced(m porcupine.Model, ops []porcupine.Operation) int {
	_, info := porcupine.CheckOperationsVerbose(m, ops, searchTimeout)
	furthest := 0
	for n, order := range info.PartialLinearizations()[0] {
		placed := make([]bool, len(ops))
		for _, i := range order {
			placed[i] = true
		}
		first := -1
		for i, o := range ops {
			if !placed[i] && (first < 0 || o.Return <= ops[first].Return) {
				first = i
			}
		}
		if first >= 0 && (n == 0 || ops[first].Return > ops[furthest].Return) {
			furthest = first
		}
	}
	return furthest
}

// A timedStep is a step with the times between which it must have taken effect.
type timedStep struct {
	holdStep
	op       *history.Op // the operation, or for an end the operation that acquired the hold
	from, by int64
	earliest int64 // replaces from if there is no order otherwise; see grant
}

// checkLinearizable checks that some order of all operations on an object explains every result. The end
// of a hold is one of the steps, and cannot come before its client last knew that the hold was valid. So
// a grant that came too early has no place in any order.
//
// The history is split into parts at times when no step was under way.
func (b *objectHistory) checkLinearizable(limit limitFunc) Verdict {
	v := Verdict{Checker: "linearizable holds", Object: b.name}
	grants := b.grants(&v)
	state := holdState{holders: ",", limit: limit(b, math.MinInt64, math.MinInt64)}
	for steps := b.steps(grants); len(steps) > 0; {
		n, end := nextPart(steps)
		part := slices.Concat(steps[:n], endSteps(grants, state, steps[0].earliest, end))
		v.Checked += len(part)
		v.count("parts checked", 1)
		v.checkPart(b.name, state, part)
		state = stateAt(grants, end)
		state.limit = limit(b, end, end)
		steps = steps[n:]
	}
	return v
}

// steps returns all steps except the ends of the holds, ordered by the time from which they are possible.
func (b *objectHistory) steps(grants []*grant) []timedStep {
	steps := make([]timedStep, 0, len(grants)+len(b.descriptions)+len(b.resizes))
	number := map[uint64]int{} // by token
	for _, g := range grants {
		number[g.token] = g.number
		step := holdStep{kind: stepAcquire, hold: g.number, units: g.units, rank: g.rank}
		steps = append(steps, timedStep{step, g.op, g.from, g.by, g.earliest})
	}
	number[0] = 0 // shared holds have token 0, and a description with token 0 shows no holder
	for _, o := range b.descriptions {
		step := holdStep{kind: stepDescribe, hold: number[uint64(o.N)]} // N was converted from a token
		steps = append(steps, timedStep{step, o, o.Call, o.Return, o.Call})
	}
	for _, o := range b.resizes {
		steps = append(steps, timedStep{holdStep{kind: stepResize, units: o.N}, o, o.Call, effectiveBy(o), o.Call})
	}
	slices.SortFunc(steps, func(a, b timedStep) int { return cmp.Compare(a.earliest, b.earliest) })
	return steps
}

// nextPart returns the number of steps in the next part, and the time when it ends. All its steps have
// taken effect by then, except those that perhaps never do, and no later step has begun.
func nextPart(steps []timedStep) (n int, end int64) {
	last := int64(math.MinInt64)
	for i, s := range steps {
		if i >= partSteps && s.earliest > last {
			return i, s.earliest
		}
		if s.by != history.Never {
			last = max(last, s.by)
		}
	}
	return len(steps), history.Never
}

// endSteps returns the ends of the holds that existed at some time during a part.
func endSteps(grants []*grant, initial holdState, from, to int64) []timedStep {
	var steps []timedStep
	for _, g := range grants {
		if g.by >= to || g.endFrom >= to || g.by < from && !initial.has(g.number) {
			continue
		}
		end := timedStep{holdStep{kind: stepEnd, hold: g.number, units: g.units}, g.op, max(g.endFrom, from), g.endBy, history.Never}
		if end.by >= to {
			end.by = history.Never
		}
		steps = append(steps, end)
	}
	return steps
}

// stateAt returns the state at the end of a part: the holds that may still exist. Of the exclusive holds
// that is only the latest, because its grant proves that the others had ended. A shared hold whose end
// nobody saw does not count.
func stateAt(grants []*grant, at int64) holdState {
	s := holdState{holders: ","}
	var latest *grant
	add := func(g *grant) {
		s.holders += holderText(g.number)
		s.units += g.units
	}
	for _, g := range grants {
		switch {
		case g.by >= at:
		case g.rank > 0:
			if latest == nil || g.rank > latest.rank {
				latest = g
			}
		case g.endFrom >= at || g.endBy >= at && g.endBy != history.Never:
			add(g)
		}
	}
	if latest != nil {
		s.lastRank = latest.rank
		if latest.endBy >= at {
			add(latest)
		}
	}
	return s
}

// checkPart searches for an order of the steps of a part. At first, shared holds begin as late as possible.
// Only where the search fails, some of them may begin earlier. If all could from the start, the search
// would try each combination of them. Any order that the search finds is valid, and it reports that
// there is none only after all shared holds had their full time.
func (v *Verdict) checkPart(object string, initial holdState, part []timedStep) {
	model := holdModel(initial)
	for n := 1; ; {
		ops := make([]porcupine.Operation, len(part))
		for i, s := range part {
			ops[i] = porcupine.Operation{Input: s.holdStep, Call: s.from, Return: s.by}
		}
		switch porcupine.CheckOperationsTimeout(model, ops, searchTimeout) {
		case porcupine.Ok:
			return
		case porcupine.Unknown:
			v.violationf("It took longer than %v to check whether the %d operations on %s from %d on are linearizable.",
				searchTimeout, len(part), object, part[0].from)
			return
		case porcupine.Illegal:
		}
		first := &part[firstUnplaced(model, ops)]
		if first.widen() {
			continue
		}
		// Perhaps another shared hold began too late. Most likely it is one that was granted at nearly
		// the same time.
		if !widenNear(part, first.by, n) {
			v.violationf("The %d operations on %s from %d on are not linearizable: no order of them explains the result of %s.",
				len(part), object, part[0].from, first.op)
			return
		}
		n *= 2
	}
}

// widen lets a step take effect from its earliest time on. It returns false if the step already could.
func (s *timedStep) widen() bool {
	widened := s.earliest < s.from
	s.from = min(s.from, s.earliest)
	return widened
}

// widenNear widens up to n steps, those first that took effect nearest to a time. It returns false if there
// are none left to widen.
func widenNear(part []timedStep, at int64, n int) bool {
	var narrow []*timedStep
	for i := range part {
		if part[i].earliest < part[i].from {
			narrow = append(narrow, &part[i])
		}
	}
	slices.SortFunc(narrow, func(a, b *timedStep) int { return cmp.Compare(max(a.by-at, at-a.by), max(b.by-at, at-b.by)) })
	for _, s := range narrow[:min(n, len(narrow))] {
		s.widen()
	}
	return len(narrow) > 0
}
