package machine_test

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv/model"
)

// These are the random ops of histories with a focus.

// A focus is the subject of most ops of a history, so that its rare states are reached.
type focus int

const (
	onLimiters focus = iota + 1
	onSemaphores
	onRetries
	onTimes      // minimum holds, and results that expire
	onScheduling // all of the above
	onKeys
	onRevocations
	onQuotas  // and idle timeouts
	onJobs    // failing and removed jobs
	onBatches // prefetched jobs, and jobs that crash their workers
)

// oneOf returns one of the values.
func oneOf[T any](h *history, values ...T) T { return values[h.intn(len(values))] }

// mostly returns the usual value in 19 of 20 cases.
func mostly[T any](h *history, usual T, rare ...T) T {
	if h.intn(20) == 19 {
		return oneOf(h, rare...)
	}
	return usual
}

func (h *history) drawsOnFocus() bool {
	if h.focus == onQuotas {
		return h.intn(2) == 0 // quotas apply to the other ops too
	}
	return h.focus != 0 && h.intn(5) > 0
}

func (h *history) drawFocusedOp(s core.SessionID) machine.Op {
	f := h.focus
	switch f {
	case onScheduling:
		f = oneOf(h, onLimiters, onSemaphores, onRetries, onTimes)
	case onQuotas:
		f = oneOf(h, onLimiters, onSemaphores, onRetries, onRetries, onTimes, onKeys, onQuotas, onQuotas, onQuotas)
	case onRevocations:
		f = oneOf(h, onSemaphores, onRetries, onTimes, onKeys)
	case onJobs:
		return h.drawJobOp(s)
	case onBatches:
		return h.drawBatchOp(s)
	}
	switch {
	case h.intn(7) == 0:
		return machine.Op{Type: machine.OpEnd, Target: h.drawOwnCall(s, oneOf(h, model.Parked, model.Held), 0).Seq, Unused: h.intn(4) == 0}
	case f == onQuotas:
		return h.drawGrowth()
	case f == onKeys:
		return h.drawKeyCall(s)
	case f == onLimiters:
		return h.drawLimiterOp(s)
	case f == onSemaphores:
		return h.drawSemaphoreOp(s)
	case f == onRetries:
		return h.drawRetryOp(s)
	}
	return h.drawTimedOp(s)
}

// drawOwnCall returns a call of a session in a state, mostly for the given kind; 0 stands for any. If
// there is none, the result has the seq 0.
func (h *history) drawOwnCall(s core.SessionID, state model.CallState, kind core.Kind) *model.Call {
	kind = mostly(h, kind, 0)
	calls := slices.DeleteFunc(slices.Clone(h.model.Calls), func(c *model.Call) bool {
		return c.Session.ID != s || c.State != state || kind != 0 && c.Arms[0].On.Kind != kind
	})
	if len(calls) == 0 {
		return &model.Call{}
	}
	return oneOf(h, calls...)
}

// drawWaitFor returns a random wait that has an arm. Few have an option that may not fit.
func (h *history) drawWaitFor(s core.SessionID, a core.Arm) machine.Op {
	w := h.drawWait()
	w.Arms[h.intn(len(w.Arms))], w.Lineage = a, h.drawLineage(s)
	if w.Commit == core.CommitAll {
		slices.SortFunc(w.Arms, func(a, b core.Arm) int { return a.On.Compare(b.On) })
	} else if h.intn(15) == 0 {
		a.N = 1
		w.Arms = append(w.Arms, a)
	}
	switch h.intn(80) {
	case 1:
		w.Group = oneOf(h, "g", strings.Repeat("g", 257))
	case 2:
		w.MinHold = oneOf(h, ms, -1, year)
	case 3:
		w.FailFast = true
	}
	return machine.Op{Type: machine.OpWait, Wait: w}
}

func (h *history) drawRate() core.Rate {
	return core.NewRate(mostly(h, oneOf(h, 1.0, 2, 5, 10), -1, math.Inf(1)))
}

// drawLimiterArm returns a request that mostly fits the existing limiter. Only new limiters get the
// rate 0: in one that was refilled before, a rounding error could decide about the last token.
func (h *history) drawLimiterArm() core.Arm {
	a := core.Arm{
		On: core.Object{Kind: core.Limiter, Name: mostly(h, "a", "b", "c", "")},
		N:  mostly(h, oneOf[int64](h, 1, 1, 2, 3), 0, 9), Rate: mostly(h, h.drawRate(), 0), Limit: mostly(h, int64(2+h.intn(4)), 0, -2),
	}
	if l := h.model.Limiters[a.On]; l != nil && h.intn(10) > 0 {
		a.Rate, a.Limit = l.Rate, l.Burst
	}
	if h.intn(5) == 0 {
		a.Rate, a.Limit = 0, core.AnyCapacity
	}
	return a
}

func (h *history) drawLimiterOp(s core.SessionID) machine.Op {
	a := h.drawLimiterArm()
	o := &machine.LimiterOp{Rate: a.Rate, Burst: a.Limit}
	switch n := h.intn(24); {
	case n < 10:
		a.Shared = h.intn(50) == 1
		op := h.drawWaitFor(s, a)
		if len(op.Wait.Arms) == 1 && h.intn(3) == 0 {
			op.Wait.FailFast, op.Wait.TimeLimit = true, int64(h.intn(20))*100*ms
		}
		return op
	case n < 13:
		return machine.Op{Type: oneOf(h, machine.OpDescribe, machine.OpDescribe, machine.OpDelete), On: a.On}
	case n < 17:
		o.Verb, o.Tokens = mostly(h, machine.LimiterReserve, 0, 5), a.N
	case n < 20:
		o.Verb, o.Reservation = machine.LimiterCancel, mostly(h, model.ReservationName(h.model.Ticket), "short")
		if l := h.model.Limiters[a.On]; l != nil && len(l.Reservations) > 0 {
			o.Reservation = model.ReservationName(oneOf(h, l.Reservations...).Ticket)
		}
	case n < 23:
		o.Verb, o.Tokens = machine.LimiterAdjust, int64(h.intn(10)-6)
	default:
		o.Verb, o.NewRate, o.NewBurst = machine.LimiterSet, oneOf(h, nil, new(h.drawRate())), oneOf(h, nil, new(int64(h.intn(7)-1)))
	}
	return machine.Op{Type: machine.OpLimiter, On: a.On, LimiterOp: o}
}

func (h *history) drawSemaphoreOp(s core.SessionID) machine.Op {
	on := core.Object{Kind: core.Semaphore, Name: mostly(h, "a", "b")}
	c := h.drawOwnCall(s, model.Held, core.Semaphore)
	switch n := h.intn(20); {
	case n == 0:
		return machine.Op{Type: machine.OpResize, On: on, N: int64(2 + h.intn(5))}
	case n < 3:
		return machine.Op{Type: machine.OpDescribe, On: on}
	case n < 5:
		return releaseOp(c.Seq, 1)
	case n < 10 && len(c.Slots[on]) > 0:
		op := machine.Op{Type: machine.OpReleaseSlots, Target: c.Seq}
		for range oneOf(h, 1, 1, 1, 2, 0) {
			op.Slots = append(op.Slots, mostly(h, oneOf(h, c.Slots[on]...), -1, 0, 1))
		}
		return op
	}
	op := h.drawWaitFor(s, core.Arm{On: on, N: oneOf[int64](h, 1, 1, 2, 3), Limit: 3})
	if len(op.Wait.Arms) == 1 {
		op.Wait.Group = oneOf(h, "", "g", "g", "h")
	}
	return op
}

// drawGroupScenario returns a frame that takes both permits of a new semaphore, adds waits of two groups,
// some of which keep a permit, and ends some of the calls. So moving up is often a deadlock.
func (h *history) drawGroupScenario() machine.Command {
	c, name := h.anyClient(), fmt.Sprint("s", h.index)
	ops := []machine.Op{permitsOp(name, 1, 2), permitsOp(name, 1, 2)}
	for range 6 {
		op := oneOf(h, permitsOp(name, 1, 2), permitsOp(name, 2, 2), withLineage(permitsOp(name, 1, 2), c.id, c.last+1))
		op.Wait.Group = oneOf(h, "", "g")
		ops = append(ops, op)
	}
	for range 3 {
		ops = append(ops, endOp(c.last+core.Seq(2+h.intn(4))))
	}
	for i := range ops {
		c.last++
		ops[i].Seq = c.last
	}
	return &machine.Frame{Session: c.id, Epoch: c.epoch, Ops: ops}
}

// drawRetryOp returns an op on the channels a and b, or on c, which mostly gets their dead letters.
func (h *history) drawRetryOp(s core.SessionID) machine.Op {
	name, dead := oneOf(h, "a", "a", "a", "a", "b", "c"), mostly(h, "c", "a", "b")
	capacity, codec := h.drawChannelProperties(chanOf(name))
	if capacity == 0 {
		capacity = mostly[int64](h, 4, 0)
	}
	switch n, c := h.intn(30), h.drawOwnCall(s, model.Held, core.Channel); {
	case c.Seq != 0 && h.intn(2) == 0:
		reason := mostly(h, fmt.Sprint("reason ", n), "", "send: the cluster is low on memory", strings.Repeat("r", 1025))
		return mostly(h, machine.Op{Type: machine.OpNack, Target: c.Seq, Value: reason, Permanent: n < 5}, ackOp(c.Seq))
	case n < 8:
		a := sendArm(name, fmt.Sprint("v ", h.intn(1000)), capacity)
		a.Codec, a.After = codec, mostly(h, oneOf(h, 0, 0, 100*ms, 900*ms), -1)
		return h.drawWaitFor(s, a)
	case n < 19:
		a := mostly(h, ackArm(name, capacity), recvArm(name, capacity))
		a.Codec = codec
		return h.drawWaitFor(s, a)
	case n < 23:
		p := core.RetryPolicy{
			MaxAttempts: oneOf[int64](h, 1, 1, 2, 3, 0), DeadLetter: mostly(h, dead, ""),
			Backoff: mostly(h, oneOf(h, 0, 100*ms), -1), MaxBackoff: mostly(h, oneOf(h, 0, 300*ms), ms),
		}
		if h.intn(10) == 0 {
			p = core.RetryPolicy{}
		}
		return machine.Op{Type: machine.OpSetPolicy, On: chanOf(name), N: capacity, Codec: codec, Policy: &p}
	case n < 25:
		return machine.Op{Type: machine.OpRedrive, On: chanOf(name), Value: dead, N: int64(h.intn(4))}
	case n < 28:
		return machine.Op{Type: machine.OpDescribe, On: chanOf(oneOf(h, name, dead))}
	}
	resize := machine.Op{Type: machine.OpResize, On: chanOf(dead), N: int64(1 + h.intn(2))}
	return oneOf(h, resize, resize, deleteOp(chanOf(dead)), deleteOp(chanOf(dead)), closeOp(oneOf(h, name, dead), -1, ""))
}

func (h *history) drawTimedOp(s core.SessionID) machine.Op {
	duration := int64(1+h.intn(15)) * 100 * ms
	switch n, c := h.intn(10), h.drawOwnCall(s, model.Held, core.Once); {
	case c.Seq != 0 && n < 6:
		return machine.Op{Type: machine.OpComplete, Target: c.Seq, N: 1, Value: "result", Keep: mostly(h, duration, 0, -1, 11*year)}
	case n < 3:
		return h.drawWaitFor(s, core.Arm{On: h.drawObject(core.Once), N: 1})
	case n < 4:
		return oneOf(h, h.drawCondWait(s, 0, 0), deleteOp(h.drawObject(core.Once)))
	}
	op := h.drawWaitFor(s, core.Arm{On: h.drawObject(core.Lock), N: 1, Shared: h.intn(2) == 0, Delegated: h.intn(30) == 1})
	op.Wait.MinHold = mostly(h, duration, 0, 0, 70_000*ms)
	return op
}

// mustReachScheduling is mustReach for histories with a focus.
var mustReachScheduling = []string{
	"upgraded while calls wait", "an option that does not fit the arms",

	"took tokens", "took tokens, waited", "took tokens, in a select", "unary took tokens", "failed fast",
	"other settings of a limiter", "more than the burst", "refused by a lower burst", "adjusted into debt",
	"reserved without a delay", "reserved behind waiters", "waits behind a reservation", "a reservation fell due",
	"a reservation cancelled", "a reservation would never fall due", "a new rate settled reservations",
	"a limiter vanished", "delete of kind 9 code 2", "delete of kind 9 code 9", "delete of kind 9 waited for",

	"overtook another group", "overtook another group, in a select", "moved up", "moved up, in a select",
	"did not move up into a deadlock", "slots with a gap", "released slots", "released a slot that it lacks",

	"a delay ended, closed false", "a delay ended, closed true", "returned unused", "backoff after attempt 1", "backoff after attempt 3",
	"given up, ending 1", "given up, ending 2", "given up, ending 3", "given up, ending 4", "given up, ending 5", "given up, ending 7",
	"nack, permanent false, dead false", "nack, permanent false, dead true", "nack, permanent true, dead true", "unary nack",
	"permanent without a dead-letter channel", "an unfit dead-letter channel", "a dead-letter channel created again",
	"aside for a full channel", "aside for an unfit channel, closed true", "aside for an unfit channel, closed false",
	"redriven", "redriven from aside", "no room for a redrive", "revived by a policy", "described a dead letter",

	"before the minimum time, ending 1", "before the minimum time, ending 2", "before the minimum time, ending 3",
	"before the minimum time, ending 4", "before the minimum time, ending 5", "unary before the minimum time", "a result expired",
}
