package load

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"

	"coordd.dev/test/jepsen-lite/history"
)

// A holdStep is an operation on the model of an object that clients hold. The object has a number of
// units: a writer takes all units of a lock, a reader takes one.
type holdStep struct {
	kind  stepKind
	hold  int   // number of the hold, from 1; for stepDescribe the holder that the client was told, or 0
	units int64 // that the hold takes, or the new limit
	rank  int   // position of an exclusive hold in the order of tokens, from 1; 0 for a shared hold
}

type stepKind uint8

const (
	stepAcquire  stepKind = iota + 1
	stepEnd               // a hold is released, or its lease runs out
	stepDescribe          // a client learns who has the object
	stepResize
)

// A holdState is a state of the model. It contains no pointers, because porcupine compares states
// with ==.
type holdState struct {
	holders  string // the numbers of the holds, in the order in which they began, such as ",3,7,"
	units    int64  // that the holders have
	limit    int64
	lastRank int // of the latest exclusive hold
}

func (s holdState) has(hold int) bool { return strings.Contains(s.holders, ","+holderText(hold)) }

func holderText(hold int) string { return strconv.Itoa(hold) + "," }

// holdModel returns the model of an object with the given initial state.
func holdModel(initial holdState) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return initial },
		Step: func(state, input, _ any) (bool, any) {
			next, ok := state.(holdState).apply(input.(holdStep))
			return ok, next
		},
	}
}

// apply returns the state after a step. ok is false if the step is impossible in this state.
func (s holdState) apply(step holdStep) (next holdState, ok bool) {
	switch step.kind {
	case stepAcquire:
		if s.units+step.units > s.limit || step.rank != 0 && step.rank != s.lastRank+1 {
			return s, false
		}
		s.holders += holderText(step.hold)
		s.units += step.units
		s.lastRank = max(s.lastRank, step.rank)
	case stepEnd:
		holder := holderText(step.hold)
		i := strings.Index(s.holders, ","+holder)
		if i < 0 {
			return s, false
		}
		s.holders = s.holders[:i+1] + s.holders[i+1+len(holder):]
		s.units -= step.units
	case stepDescribe:
		if step.hold == 0 {
			return s, s.holders == ","
		}
		return s, s.holders == ","+holderText(step.hold)
	case stepResize:
		s.limit = step.units
	}
	return s, true
}

// A grant is a hold for the model, with the times between which it must have begun and ended.
type grant struct {
	number  int         // from 1
	op      *history.Op // the call that acquired the hold, or else one that shows that there was a hold
	token   uint64
	units   int64
	rank    int // see holdStep
	from    int64
	by      int64
	endFrom int64
	endBy   int64

	// earliest is when a shared hold may have begun if the search finds no order in which it begins
	// between from and by.
	earliest int64
}

// grants returns the holds of the object. They include holds that only other clients saw, because a client
// that gave up or was killed may have had a hold without learning of it.
//
// The search for an order takes too long if the holds may begin at any time between the call and its
// return. grants therefore narrows these times where no possible order gets lost:
//
//   - Exclusive holds begin in the order of their tokens, so each begins after the earliest possible end
//     of the one before it.
//   - A shared hold that lasted beyond the return of its call may as well have begun at the return. That
//     is wrong only if a resize came in between, which earliest allows for.
func (b *objectHistory) grants(v *Verdict) []*grant {
	var all, exclusive []*grant
	add := func(g *grant) {
		g.number = len(all) + 1
		all = append(all, g)
		if g.units == allUnits {
			exclusive = append(exclusive, g)
		}
	}
	for _, h := range b.holds {
		g := &grant{
			op: h.acquired, token: h.token, units: h.units, endFrom: h.endFrom, endBy: h.endBy,
			from: h.acquired.Call, by: h.acquired.Return, earliest: h.acquired.Call,
		}
		if h.units != allUnits {
			if !h.confirmed() {
				continue // the hold may have ended at once, so that it cannot contradict anything
			}
			g.earliest, g.from = b.earliestShared(g), g.by
		}
		add(g)
	}
	for _, g := range b.describedGrants(exclusive, v) {
		add(g)
	}
	slices.SortFunc(exclusive, func(a, b *grant) int { return cmp.Compare(a.token, b.token) })
	for i, g := range exclusive {
		g.rank = i + 1
		if i > 0 {
			g.from = min(max(g.from, exclusive[i-1].endFrom), g.by)
			g.earliest = g.from
		}
	}
	return all
}

// earliestShared returns the call of the first resize that may have taken effect between the beginning of
// a shared hold and the return of the call that acquired it. Without such a resize it returns g.by.
func (b *objectHistory) earliestShared(g *grant) int64 {
	earliest := g.by
	for _, r := range b.resizes {
		if r.Call <= g.by && effectiveBy(r) >= g.from {
			earliest = min(earliest, max(g.from, r.Call))
		}
	}
	return earliest
}

// describedGrants uses each description to narrow the times of the hold that it shows. It returns the holds
// that no call returned. For each of them, some client must have been asking for the object at that time.
func (b *objectHistory) describedGrants(known []*grant, v *Verdict) []*grant {
	byToken := map[uint64]*grant{}
	for _, g := range known {
		byToken[g.token] = g
	}
	var others []*grant
	for _, o := range b.descriptions {
		token := uint64(o.N) // N was converted from a token
		if token == 0 {
			continue
		}
		g := byToken[token]
		if g == nil {
			g = &grant{op: o, token: token, units: allUnits, by: history.Never, endBy: history.Never}
			byToken[token] = g
			others = append(others, g)
			if !slices.ContainsFunc(b.requests, func(r *history.Op) bool { return r.Call <= o.Return && effectiveBy(r) >= o.Call }) {
				v.violationf("%s showed a holder with token %d, but no client was asking for %s.", o, token, b.name)
			}
		}
		if g.from == 0 { // only descriptions show when this hold began
			g.by = min(g.by, o.Return)
		}
		g.endFrom = min(max(g.endFrom, o.Call), g.endBy)
	}
	v.count("holds seen only by others", len(others))
	return others
}
