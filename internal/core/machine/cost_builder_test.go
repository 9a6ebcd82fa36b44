package machine_test

import (
	"fmt"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A costlyCase builds a state and returns what clients then send. n is the length of a long queue.
type costlyCase struct {
	name  string
	build func(b *builder, n int) load
}

// A load is a series of ops in one session, a series of other commands, or time that passes.
type load struct {
	session core.SessionID
	op      func(i int, seq core.Seq) machine.Op
	command func(i int) machine.Command
	most    int // limits the length of the series, unless it is 0
	elapsed int64
}

func repeat(s core.SessionID, op machine.Op) load {
	return load{session: s, op: func(int, core.Seq) machine.Op { return op }}
}

// beginAndEnd is a load that makes a call and ends it, again and again.
func beginAndEnd(s core.SessionID, op machine.Op) load {
	return load{session: s, op: func(i int, seq core.Seq) machine.Op {
		if i%2 == 1 {
			return endOp(seq - 1)
		}
		return op
	}}
}

func commandLoad(c machine.Command, most int) load {
	return load{command: func(int) machine.Command { return c }, most: most}
}

// A builder makes large states.
type builder struct {
	*harness
	strict bool // an invalid call or a reached limit fails the test
}

func newBuilder(tb testing.TB, version uint64) *builder {
	return &builder{newHarnessAt(tb, version), true}
}

func (b *builder) session() core.SessionID { return b.open(1, machine.MaxTTL) }

// do applies ops, and returns the seq of the last one.
func (b *builder) do(s core.SessionID, ops ...machine.Op) core.Seq {
	b.checkAnswers(b.frame(s, ops...))
	return b.last[s]
}

func (b *builder) checkAnswers(events []machine.Event) {
	for i := range events {
		e := &events[i]
		if b.strict && (e.Code == core.Invalid || e.Code == core.Limit || e.Code == core.Full || e.Code == core.Mismatch || e.Type == machine.EventCut) {
			b.tb.Fatalf("a call is refused: %+v", e)
		}
	}
}

const callsPerSession = 60_000 // leaves room for a load

// many makes n calls in as few new sessions as possible, and returns the last session.
func (b *builder) many(n int, op func(i int) machine.Op) (s core.SessionID) {
	for first := 0; first < n; first += callsPerSession {
		ops := make([]machine.Op, min(n-first, callsPerSession))
		for i := range ops {
			ops[i] = op(first + i)
		}
		s = b.session()
		b.do(s, ops...)
	}
	return s
}

func (b *builder) times(n int, op machine.Op) core.SessionID {
	return b.many(n, func(int) machine.Op { return op })
}

// commands returns the first n commands of a load, or a frame with as many ops if they fit into a message.
func (b *builder) commands(l load, n int) (commands []machine.Command) {
	if l.most > 0 {
		n = min(n, l.most)
	}
	for i := 0; l.command != nil && i < n; i++ {
		commands = append(commands, l.command(i))
	}
	if l.op == nil {
		return commands
	}
	f := &machine.Frame{Session: l.session, Epoch: 1}
	for i, size := 0, 0; i < n && size < 2<<20; i++ {
		b.last[l.session]++
		op := l.op(i, b.last[l.session])
		op.Seq = b.last[l.session]
		f.Ops = append(f.Ops, op)
		size += len(machine.AppendCommand(nil, &machine.Frame{Ops: f.Ops[i:]}))
	}
	return []machine.Command{f}
}

func object(k core.Kind, name string) core.Object { return core.Object{Kind: k, Name: name} }

func numbered(name string, i int) string { return fmt.Sprintf("%s%06d", name, i) }

func waitOn(a core.Arm) machine.Op {
	return machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{a}}}
}

// wide returns a wait with the arms of n single waits, or with as many as a wait may have.
func wide(commit core.Commit, n int, op func(i int) machine.Op) machine.Op {
	w := machine.Wait{Commit: commit}
	for i := range min(n, core.MaxArms) {
		w.Arms = append(w.Arms, op(i).Wait.Arms[0])
	}
	return machine.Op{Type: machine.OpWait, Wait: w}
}

func tenantOp(group string) machine.Op {
	op := permitsOp("jobs", 1, 100)
	op.Wait.Group = group
	return op
}

func tokenOp(name string) machine.Op {
	return waitOn(core.Arm{On: object(core.Limiter, name), N: 1, Limit: 1, Rate: core.NewRate(0.001)})
}

func recvAny(name string) machine.Op {
	return waitOn(core.Arm{On: channel.Named(name), Side: core.SideRecv, N: 1, Limit: core.AnyCapacity})
}

func sendTo(name, value string) machine.Op {
	return waitOn(core.Arm{On: channel.Named(name), Side: core.SideSend, N: 1, Limit: core.DefaultCapacity, Value: value})
}

func resizeTo(on core.Object, n int) machine.Op {
	return machine.Op{Type: machine.OpResize, On: on, N: int64(n)}
}

func deadLettersTo(name, dead string) machine.Op {
	return machine.Op{Type: machine.OpSetPolicy, On: channel.Named(name), N: core.DefaultCapacity, Policy: &core.RetryPolicy{MaxAttempts: 1, DeadLetter: dead}}
}

// tenants fills a semaphore with 100 holders and about n waiters, beside an unrelated nested wait. It returns
// the session of the holders, and one that has the first tenth of the waits of the largest tenant.
func (b *builder) tenants(n int) (holders, worker core.SessionID) {
	holders = b.times(100, tenantOp(""))
	b.many(60, func(i int) machine.Op { return tenantOp(numbered("small", i)) })
	worker = b.times(n/20, tenantOp("big"))
	b.times(n/2-n/20, tenantOp("big"))
	b.many(n/3, func(i int) machine.Op { return tenantOp(numbered("late", i%3)) })
	s := b.session()
	outer := b.do(s, lockOp("outer"))
	b.times(1, lockOp("inner"))
	b.do(s, withLineage(lockOp("inner"), s, outer))
	return holders, worker
}

// tangle makes a holder of the semaphore wait for a lock whose holder waits for the semaphore. That is no
// deadlock, but only the long search can tell.
func (b *builder) tangle(holders core.SessionID) {
	s := b.session()
	hold := b.do(s, lockOp("tangle"))
	b.do(holders, withLineage(lockOp("tangle"), holders, 1))
	b.do(s, withLineage(tenantOp("big"), s, hold))
}

// scatter leaves every other slot of a semaphore free, and returns a wait for n of those.
func (b *builder) scatter(n int) machine.Op {
	s := b.times(2*n, permitsOp("slots", 1, 1<<20))
	for i := range n {
		b.do(s, endOp(core.Seq(2*i+1)))
	}
	return permitsOp("slots", int64(n), 1<<20)
}

// setAside makes n channels give up an element each, after block has stopped their dead-letter channel from
// taking them. It returns a load on that channel.
func (b *builder) setAside(n int, value string, block func(s core.SessionID, dead core.Object)) load {
	first, s, dead := b.open(n, machine.MaxTTL), b.session(), channel.Named("dead")
	for i := range n {
		name := numbered("source", i)
		recv := recvAny(name)
		recv.Wait.Arms[0].Ack = true
		b.do(first+core.SessionID(i), deadLettersTo(name, dead.Name), sendTo(name, value), recv)
	}
	block(s, dead)
	for i := range n {
		b.do(first+core.SessionID(i), machine.Op{Type: machine.OpLeave})
	}
	return repeat(s, resizeTo(dead, core.DefaultCapacity))
}

// fillBytes fills a channel but for a kilobyte.
func (b *builder) fillBytes(s core.SessionID, on core.Object) {
	value := strings.Repeat("v", core.MaxElement-1)
	for range channel.MinSizeLimit / core.MaxElement {
		b.do(s, sendTo(on.Name, value))
	}
}

func newTenants(s core.SessionID) load {
	return load{session: s, op: func(i int, _ core.Seq) machine.Op { return tenantOp(numbered("new", i)) }}
}
