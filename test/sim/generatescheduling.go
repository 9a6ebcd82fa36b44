package main

import (
	"math"
	"slices"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The functions in this file generate calls that require core.VersionOfLimiters. They choose each
// call based on the model's state, because purely random calls rarely produce situations such as a
// full dead-letter channel.

// usesVersion6 reports whether the simulated programs currently use the features of state machine
// version 6. Rate limiters are an exception: the programs try to use them even before the upgrade, to
// check that the cluster rejects those calls.
func (w *world) usesVersion6() bool {
	return w.Version6 && w.model.version >= core.VersionOfLimiters
}

// duration returns a random positive duration of up to d, in nanoseconds.
func (g generator) duration(d time.Duration) int64 { return int64(upTo(g.r, d)) + 1 }

// addWaitOptions randomly sets a request's group, minimum hold time, fail-fast or fresh option,
// where supported.
func (g generator) addWaitOptions(w *machine.Wait) {
	switch kind := w.Arms[0].On.Kind; {
	case len(w.Arms) == 1 && w.Arms[0].Ack && g.w.tracksJobs() && chance(g.r, 2):
		w.Arms[0].Fresh, w.TimeLimit = true, g.duration(g.ttl) // like a worker, because no fresh element may ever come
	case len(w.Arms) == 1 && kind == core.Semaphore:
		w.Group = []string{"", "a", "a", "a", "b", "c"}[g.r.IntN(6)]
	case len(w.Arms) == 1 && kind == core.Limiter:
		w.FailFast = w.TimeLimit > 0 && chance(g.r, 2)
	case !slices.ContainsFunc(w.Arms, func(a core.Arm) bool { return a.On.Kind != core.Lock }) && chance(g.r, 3):
		w.MinHold = g.duration(g.ttl / 2)
		if chance(g.r, 8) {
			w.MinHold *= 4 // it may outlast the session
		}
	}
}

// limiterArm returns an arm that requests a random number of tokens from the limiter. Occasionally,
// the request is deliberately invalid.
func (g generator) limiterArm(o *object) core.Arm {
	a := core.Arm{On: o.on, N: 1 + g.r.Int64N(o.limit), Limit: o.limit, Rate: o.rate}
	if chance(g.r, 16) {
		a.N++
	}
	if chance(g.r, 6) {
		a.Limit, a.Rate = core.AnyCapacity, 0
	}
	return a
}

func (g generator) limiterOp(o *object) *request {
	op := &machine.LimiterOp{Rate: o.rate, Burst: o.limit}
	switch b := g.w.model.state(o.on).bucket; {
	case b != nil && len(b.reservations) > 0 && chance(g.r, 3):
		op.Verb, op.Reservation = machine.LimiterCancel, b.reservations[g.r.IntN(len(b.reservations))].name
	case chance(g.r, 4):
		op.Verb, op.Tokens = machine.LimiterAdjust, g.r.Int64N(7)-3
	case chance(g.r, 4):
		if op.Verb = machine.LimiterSet; chance(g.r, 2) {
			op.NewRate = new(core.NewRate([]float64{0, 7, 10, 33.3, 100, math.Inf(1)}[g.r.IntN(6)]))
		}
		if op.NewRate == nil || chance(g.r, 3) {
			op.NewBurst = new(g.r.Int64N(6))
		}
	default:
		a := g.limiterArm(o)
		op.Verb, op.Tokens, op.Rate, op.Burst = machine.LimiterReserve, a.N, a.Rate, a.Limit
	}
	return &request{opType: machine.OpLimiter, on: o.on, limiterOp: op}
}

// retryOp returns an op that exercises a buffered channel's retry features. It can return nil.
func (g generator) retryOp(o *object) *request {
	dead := g.w.model.state(channel.Named(deadLetterName))
	switch on := g.w.model.state(o.on); {
	case !g.w.usesVersion6() || o.limit == 0:
	case o.on.Name == deadLetterName:
		if on.capacity == core.DefaultCapacity || chance(g.r, 12) {
			return &request{opType: machine.OpResize, on: o.on, n: 1 + g.r.Int64N(2)}
		}
	case !on.hasPolicy() && chance(g.r, 2), chance(g.r, 16):
		return &request{opType: machine.OpSetPolicy, on: o.on, n: o.limit, policy: g.policy()}
	case chance(g.r, 24), chance(g.r, 3) && slices.ContainsFunc(dead.elements, func(el *element) bool { return el.dead.Channel != "" }):
		return &request{opType: machine.OpRedrive, on: o.on, n: 1 + g.r.Int64N(3), value: deadLetterName}
	}
	return nil
}

func (g generator) policy() *core.RetryPolicy {
	p := &core.RetryPolicy{}
	if !chance(g.r, 4) {
		p.DeadLetter, p.MaxAttempts = deadLetterName, []int64{0, 1, 1, 2, 3}[g.r.IntN(5)]
	}
	if chance(g.r, 2) {
		p.Backoff = g.duration(50 * time.Millisecond)
		p.MaxBackoff = p.Backoff * g.r.Int64N(4)
	}
	return p
}

// sends decides whether a channel operation should send or receive. When retries are enabled, it
// favors sending if the buffer is empty and receiving otherwise. This keeps elements flowing.
func (g generator) sends(o *object) bool {
	if !g.w.usesVersion6() || o.limit == 0 || chance(g.r, 3) {
		return chance(g.r, 2)
	}
	return len(g.w.model.state(o.on).buffer()) == 0 && o.on.Name != deadLetterName
}

// adaptChannelArm randomly modifies a channel operation. It can add a delay to a send operation, or
// make a receive operation require an acknowledgement.
func (g generator) adaptChannelArm(o *object, a *core.Arm) {
	switch {
	case a.Side == core.SideRecv:
		a.Ack = o.limit > 0 && !chance(g.r, 6)
	case o.limit > 0 && chance(g.r, 4):
		a.After = g.duration(g.ttl / 2)
	}
}

// version6Change is like the change method, but generates operations that were added in version 6. It
// returns nil if none of them applies to the hold.
func (g generator) version6Change(a core.Arm, slots []slot) *request {
	switch {
	case len(slots) > 1:
		return &request{opType: machine.OpReleaseSlots, slots: []int64{slots[g.r.IntN(len(slots))].number}}
	case a.On.Kind == core.Channel:
		return &request{opType: machine.OpNack, value: g.value(), permanent: chance(g.r, 3), overLimit: g.w.tracksJobs() && chance(g.r, 4)}
	case a.On.Kind == core.Once:
		return &request{opType: machine.OpComplete, value: g.value(), n: 1 + g.r.Int64N(2), keep: g.duration(g.ttl)}
	}
	return nil
}
