package main

import (
	"cmp"
	"math"
	"slices"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// The functions in this file generate calls that use limiters, slots, groups, retries and timers.
// They choose each call based on the model's state, because purely random calls rarely produce
// situations such as a full dead-letter channel.

// deadLetterName names the one dead-letter channel of a run. The rules do not say in which order elements move
// to several of them. All calls on it name its capacity, so it exists whenever one of them waits.
const deadLetterName = "dead"

// hasStarted reports whether the cluster has applied its first entry. Programs use optional features only from then
// on, and the runs of the saved cases depend on that.
func (w *world) hasStarted() bool { return w.model.Version != 0 }

// usesScheduling reports whether programs currently use the calls in this file. They use limiters regardless.
func (w *world) usesScheduling() bool { return w.Scheduling && w.hasStarted() }

// tracksJobs reports whether programs and operators currently use the features for failing jobs (rule E15).
func (w *world) tracksJobs() bool { return w.Failures && w.model.Version >= core.VersionOfJobs }

// channel returns the model's channel, or an empty one if there is none.
func (w *world) channel(on core.Object) *model.Channel {
	return cmp.Or(w.model.FindChannel(on), &model.Channel{})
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
	switch l := g.w.model.Limiters[o.on]; {
	case l != nil && len(l.Reservations) > 0 && chance(g.r, 3):
		op.Verb, op.Reservation = machine.LimiterCancel, model.ReservationName(l.Reservations[g.r.IntN(len(l.Reservations))].Ticket)
	case chance(g.r, 4):
		op.Verb, op.Tokens = machine.LimiterAdjust, g.r.Int64N(7)-3
	case chance(g.r, 4):
		if op.Verb = machine.LimiterSet; chance(g.r, 2) {
			op.NewRate = new(core.NewRate([]float64{0, 7, 11, 101.0 / 3, 101, math.Inf(1)}[g.r.IntN(6)])) // the model needs odd thirds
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
	dead := g.w.channel(channel.Named(deadLetterName))
	switch ch := g.w.channel(o.on); {
	case !g.w.usesScheduling() || o.limit == 0:
	case o.on.Name == deadLetterName:
		if ch.Capacity == core.DefaultCapacity || chance(g.r, 12) {
			return &request{opType: machine.OpResize, on: o.on, n: 1 + g.r.Int64N(2)}
		}
	case ch.Policy == core.RetryPolicy{} && chance(g.r, 2), chance(g.r, 16):
		return &request{opType: machine.OpSetPolicy, on: o.on, n: o.limit, policy: g.policy()}
	case chance(g.r, 24), chance(g.r, 3) && slices.ContainsFunc(dead.Elements, func(e *model.Element) bool { return e.Dead != nil }):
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
	if !g.w.usesScheduling() || o.limit == 0 || chance(g.r, 3) {
		return chance(g.r, 2)
	}
	return len(g.w.channel(o.on).Buffer()) == 0 && o.on.Name != deadLetterName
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

// schedulingChange is like the change method, but releases a slot, fails a delivery, or stores a result that
// expires. It returns nil if none of them applies to the hold.
func (g generator) schedulingChange(a core.Arm, slots []slot) *request {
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
