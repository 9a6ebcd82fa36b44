package machine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/testenv"
	"coordd.dev/table"
)

// A growthSearch draws ops whose texts are either empty or as long as possible.
type growthSearch struct {
	*harness
	r       *rand.Rand
	session core.SessionID
	calls   map[core.Kind][]core.Seq // the latest waits for each kind
}

func (g *growthSearch) text(longest int) string {
	return strings.Repeat(anyOf(g.r, "a", "b"), anyOf(g.r, 0, longest))
}

func (g *growthSearch) object(k core.Kind) core.Object { return object(k, anyOf(g.r, "a", "b")) }

func (g *growthSearch) target(k core.Kind) core.Seq {
	return anyOf(g.r, append(g.calls[k], 1)...)
}

func (g *growthSearch) wait(k core.Kind) machine.Wait {
	a := core.Arm{On: g.object(k), N: 1}
	w := machine.Wait{Commit: core.CommitAny, Try: k != core.Cond && g.r.IntN(3) == 0, Note: g.text(core.MaxNote), TimeLimit: minute}
	switch k {
	case core.Semaphore:
		a.N, a.Limit, w.Group = 64, 1_000, g.text(core.MaxName)
	case core.Election:
		a.Value = g.text(core.MaxCandidate)
	case core.Cond:
		a.Value = g.object(core.Lock).Name
	case core.Limiter:
		a.Limit, a.Rate = 1, core.NewRate(0.1)
	case core.Channel:
		if a.Limit, a.Side = 4, anyOf(g.r, core.SideSend, core.SideRecv); a.Side == core.SideSend {
			a.Value, a.After = g.text(4<<10), anyOf(g.r, 0, 0, minute)
		} else {
			a.Ack = g.r.IntN(4) > 0
			a.Fresh = a.Ack && g.r.IntN(4) == 0
		}
	default:
	}
	if g.r.IntN(4) == 0 {
		w.Lineage = &waitqueue.Lineage{}
		for _, seq := range slices.Concat(g.calls[core.Semaphore], g.calls[core.Election]) {
			hold := waitqueue.NamedHold{ID: core.ID{Session: g.session, Seq: seq}, Site: strings.Repeat("s", waitqueue.MaxSite)}
			w.Lineage.Holds = append(w.Lineage.Holds, hold)
		}
	}
	w.Arms = []core.Arm{a}
	g.calls[k] = append(g.calls[k][max(len(g.calls[k])-5, 0):], g.last[g.session]+1)
	return w
}

func (g *growthSearch) op(t machine.OpType) machine.Op {
	kind := (&costSearch{r: g.r}).subjectOf(t)
	op := machine.Op{Type: t, On: g.object(kind), Target: g.target(kind), N: 4}
	switch t {
	case machine.OpWait:
		op.Wait = g.wait(anyOf(g.r, kind, kind, core.Channel))
	case machine.OpCondWait:
		op.Wait = g.wait(core.Cond)
	case machine.OpProclaim, machine.OpComplete:
		op.Value, op.N, op.Keep = g.text(core.MaxCandidate), int64(core.OnceDone), minute
	case machine.OpTransfer:
		op.NewLeader = g.session
	case machine.OpAdd:
		op.N, op.Unfinished = anyOf[int64](g.r, 1, 0, -1), g.r.IntN(4) == 0
	case machine.OpReleaseSlots:
		for slot, stride := 64*g.r.Int64N(3), anyOf[int64](g.r, 1, 2); len(op.Slots) < 32; slot += stride {
			op.Slots = append(op.Slots, slot)
		}
	case machine.OpNack:
		op.Value, op.OmitReason = g.text(core.MaxReason), g.r.IntN(2) == 0
	case machine.OpSetPolicy:
		op.Policy = anyOf(g.r, &core.RetryPolicy{}, &core.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"},
			&core.RetryPolicy{DeadLetter: fmt.Sprintf("%0*d", core.MaxName, g.r.Int())})
	case machine.OpRedrive:
		op.Value = "dead"
	case machine.OpMap:
		op.MapOp = &table.Op{Verb: table.Load + table.Verb(g.r.IntN(int(table.Range))), Key: "k" + g.text(1_000), Value: g.text(4 << 10)}
	case machine.OpLimiter:
		op.On.Name = fmt.Sprintf("%0*d", core.MaxName, g.r.IntN(20))
		op.LimiterOp = &machine.LimiterOp{
			Verb: machine.LimiterReserve + machine.LimiterVerb(g.r.IntN(4)), Rate: core.NewRate(0.1), Burst: 1,
			Tokens: anyOf[int64](g.r, 1, 0, -1), NewBurst: new(int64(2)),
		}
	case machine.OpSendAll:
		op.Batch = &machine.Batch{Channel: op.On.Name, Capacity: 4, Elements: []string{g.text(4 << 10), g.text(4 << 10)}}
	case machine.OpKey:
		op.KeyOp = &keyop.Op{
			Verb: anyOf(g.r, keyop.Take, keyop.Take, keyop.ExtendTo, keyop.Free), Names: []string{anyOf(g.r, "a", "key")},
			Match: anyOf(g.r, keyop.MatchNothing, keyop.MatchPrefix), TTL: keyop.MaxTTL, Value: g.text(keyop.MaxValue), Metadata: g.text(core.MaxMetadata),
		}
		op.KeyOp.Queue, op.KeyOp.SetValue = op.KeyOp.Verb == keyop.Take && g.r.IntN(2) == 0, op.KeyOp.Verb == keyop.ExtendTo
	default:
	}
	return op
}

// memory returns the size of the state once the client has acknowledged its results.
func (g *growthSearch) memory() int64 {
	g.apply(0, &machine.Frame{Session: g.session, Epoch: 1, Acked: []machine.Range{{First: 1, Last: g.last[g.session]}}})
	g.machine.Hash() // flushes the caches
	size := g.machine.Size()
	return size.Payloads.Memory + size.Coordination.Memory
}

// An op that the leader would admit to a full cluster adds at most one small record for each call that it answers.
// Any other op stays within the margin that capacity.Guard leaves for its demand.
func TestUnguardedOpsDoNotGrowTheState(t *testing.T) {
	var failures [machine.OpSendAll + 1]string // the last for each type
	for seed := range uint64(testenv.Size(60, 300)) {
		g := &growthSearch{harness: newHarness(t), r: rand.New(rand.NewPCG(seed, 37)), calls: map[core.Kind][]core.Seq{}}
		g.session = g.open(1, machine.MaxTTL)
		for range 500 {
			g.apply(anyOf(g.r, 0, 0, minute/20))
			kind := machine.OpWait + machine.OpType(g.r.IntN(int(machine.OpSendAll)))
			if kind == machine.OpLeave || g.r.IntN(3) == 0 {
				kind = anyOf(g.r, machine.OpWait, machine.OpWait, machine.OpEnd, machine.OpKey)
			}
			op, before, allowed := g.op(kind), g.memory(), int64(0)
			if d := op.Demand(); d.Records > 0 && !op.OmitReason && g.machine.Forecast(g.session, "", &op).Grows {
				allowed = 4 * (d.Records*machine.RecordSize + d.Bytes)
			}
			if kind == machine.OpEnd && slices.Contains(g.calls[core.Semaphore], op.Target) {
				allowed += 64 * 64 // the index of taken slots splits between interleaved holds, up to the ranges that they have
			}
			events := g.frame(g.session, op)
			for i := range events {
				allowed += machine.RecordSize + 128*int64(len(events[i].Slots))
			}
			if grown := g.memory() - before; grown > max(allowed, machine.RecordSize) {
				failures[kind] = fmt.Sprintf("seed %d: the state has grown by %d bytes, but only %d are allowed: %+.8v", seed, grown, allowed, op)
			}
		}
	}
	for _, failure := range failures {
		if failure != "" {
			t.Error(failure)
		}
	}
}

// On a full cluster, these ops must still work, whether or not the leader knows their target.
func TestOpsThatNeedNoRoom(t *testing.T) {
	b := newBuilder(t, machine.Version)
	s, long := b.session(), strings.Repeat("x", 1_000)
	leadership := b.do(s, waitOn(core.Arm{On: object(core.Election, "e"), N: 1, Value: long}))
	permits := b.do(s, permitsOp("s", 100, 100))
	key := &keyop.Op{Verb: keyop.Take, Names: []string{"k"}, Match: keyop.MatchPrefix, Value: long, Queue: true}
	b.do(s, machine.Op{Type: machine.OpKey, KeyOp: key}, deadLettersTo("jobs", "dead"), sendTo("jobs", long))
	for name, op := range map[string]machine.Op{
		"an equally long value": {Type: machine.OpProclaim, Target: leadership, Value: long},
		"a few slots":           {Type: machine.OpReleaseSlots, Target: permits, Slots: []int64{50, 10, 11, 12, 13, 14, 15}},
		"an extension":          {Type: machine.OpKey, KeyOp: key},
		"the same policy":       deadLettersTo("jobs", "dead"),
		"a ready element":       recvAny("jobs"),
		"a receive that tries":  asTry(recvAny("dead")),
	} {
		for _, op.Target = range []core.Seq{op.Target, 0} {
			if b.machine.Forecast(s, "", &op).Grows {
				t.Errorf("%s with target %d needs room", name, op.Target)
			}
		}
	}
	if !b.machine.Forecast(s, "", &machine.Op{Type: machine.OpProclaim, Value: long + "x"}).Grows {
		t.Error("a longer value with an unknown target needs no room")
	}
}

// This checks the figure for an element in docs/sizing.md.
func TestElementSizeInSizingGuide(t *testing.T) {
	const n, perElement = 1_000, 220
	for _, length := range []int64{0, 100, 2_048, 30_000} {
		r, s, _ := newTeams(t)
		r.apply(0, &machine.WallTime{Now: backupTime})
		r.sendMany(s, machine.Batch{Channel: "jobs"}, n, int(length))
		got, want := r.machine.Size().Payloads, length+length/8+perElement
		if got.Memory > n*want || got.Memory < n*(want-25) || got.Encoded > n*(length+40) {
			t.Errorf("an element of %d bytes takes %d bytes of memory and %d in a snapshot", length, got.Memory/n, got.Encoded/n)
		}
	}
}
