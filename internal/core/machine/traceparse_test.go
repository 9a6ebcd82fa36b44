package machine_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// A trace is a machine, and the names by which the trace calls the sessions.
type trace struct {
	t               testing.TB
	machine         *machine.Machine
	twin            *machine.Machine // restored from its own snapshot after every entry
	index           uint64
	sessions        map[string]*traceSession
	byID            map[core.SessionID]*traceSession
	openingSessions []*traceSession // by the entry under way, in the order of its commands
	openingCallers  []*traceSession // by its Opens of sessions without a stream
	changes         []machine.Change
	keyOps          map[traceCall]*keyop.Op
	numKeys         int // key sessions that have got a name
}

// A traceSession is what the client of a session knows.
type traceSession struct {
	name  string
	id    core.SessionID
	epoch uint64

	replaces core.SessionID
}

func newTrace(t testing.TB) *trace {
	tr := &trace{t: t}
	tr.begin(machine.Version)
	return tr
}

func (tr *trace) begin(version uint64) {
	tr.machine, tr.twin, tr.index = machine.New(), machine.New(), 0
	tr.sessions, tr.byID = map[string]*traceSession{}, map[core.SessionID]*traceSession{}
	tr.keyOps = map[traceCall]*keyop.Op{}
	tr.apply(0, []machine.Command{&machine.Bootstrap{Cluster: "c"}, &machine.Upgrade{Version: version}})
}

// A parser reads the words of a line.
type parser struct {
	t    testing.TB
	rest []string
}

func (w *parser) next() string {
	w.t.Helper()
	if len(w.rest) == 0 {
		w.t.Fatal("a line is too short")
	}
	s := w.rest[0]
	w.rest = w.rest[1:]
	return s
}

// option removes key=value from the remaining words and returns the value.
func (w *parser) option(key, missing string) string {
	for i, s := range w.rest {
		if v, ok := strings.CutPrefix(s, key+"="); ok {
			w.rest = append(w.rest[:i:i], w.rest[i+1:]...)
			return v
		}
	}
	return missing
}

// flag removes a word from the remaining ones, and reports whether it was there.
func (w *parser) flag(key string) bool {
	for i, s := range w.rest {
		if s == key {
			w.rest = append(w.rest[:i:i], w.rest[i+1:]...)
			return true
		}
	}
	return false
}

func (w *parser) number(s string) int64 {
	w.t.Helper()
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

func (w *parser) duration(s string) int64 {
	w.t.Helper()
	d, err := time.ParseDuration(s)
	if err != nil {
		w.t.Fatal(err)
	}
	return int64(d)
}

func (w *parser) seq() core.Seq { return core.Seq(w.number(w.next())) }

// version parses an optional state machine version. The default is the latest.
func (w *parser) version() uint64 {
	if len(w.rest) == 0 {
		return machine.Version
	}
	return uint64(w.number(w.next()))
}

// ranges parses ranges such as 1-3,5.
func (w *parser) ranges(s string) (out []machine.Range) {
	if s == "" {
		return nil
	}
	for part := range strings.SplitSeq(s, ",") {
		first, last, ok := strings.Cut(part, "-")
		if !ok {
			last = first
		}
		out = append(out, machine.Range{First: core.Seq(w.number(first)), Last: core.Seq(w.number(last))})
	}
	return out
}

// run executes one line and returns the answers.
func (tr *trace) run(line string) string {
	if version, ok := strings.CutPrefix(line+" ", "new "); ok {
		tr.begin((&parser{tr.t, strings.Fields(strings.TrimPrefix(version, "at version"))}).version())
		tr.numKeys = 0
		return ""
	}
	switch line {
	case "counts":
		c := tr.machine.Counts()
		if c.Keys > 0 {
			return fmt.Sprintf("  %d sessions, %d holds, %d waiters, %d key sessions with %d places\n", c.Sessions, c.Holds, c.Waiters, c.Keys, c.Places)
		}
		return fmt.Sprintf("  %d sessions, %d holds, %d waiters\n", c.Sessions, c.Holds, c.Waiters)
	case "changes":
		return tr.formatChanges()
	case "hash":
		return fmt.Sprintf("  %#016x\n", tr.machine.Hash())
	case "due":
		if at, ok := tr.machine.NextDue(); ok {
			return fmt.Sprintf("  at %v\n", time.Duration(at))
		}
		return "  nothing\n"
	}
	if clock, ok := strings.CutPrefix(line, "restore at "); ok {
		return tr.restore((&parser{t: tr.t}).duration(clock))
	}
	if name, ok := strings.CutPrefix(line, "jobs "); ok {
		return tr.formatJobs(chanOf(name))
	}
	if name, ok := strings.CutPrefix(line, "queue "); ok {
		return tr.formatQueue(chanOf(name))
	}
	if op, ok := strings.CutPrefix(line, "check "); ok {
		return tr.checkKeyOp(&parser{tr.t, strings.Fields(op)})
	}
	increment := int64(0)
	if rest, ok := strings.CutPrefix(line, "+"); ok {
		d, commands, _ := strings.Cut(rest, " ")
		increment, line = (&parser{t: tr.t}).duration(d), commands
	}
	var commands []machine.Command
	tr.openingSessions, tr.openingCallers = nil, nil
	for text := range strings.SplitSeq(line, ";") {
		w := &parser{tr.t, strings.Fields(text)}
		if len(w.rest) > 0 {
			commands = append(commands, tr.commands(w)...)
		}
	}
	return tr.apply(increment, commands)
}

func (tr *trace) apply(increment int64, commands []machine.Command) string {
	tr.t.Helper()
	for i, c := range commands {
		decoded, err := machine.DecodeCommand(machine.AppendCommand(nil, c))
		if err != nil {
			tr.t.Fatal(err)
		}
		commands[i] = decoded
	}
	tr.index++
	results, events := tr.machine.Apply(tr.index, increment, commands)
	tr.changes = tr.machine.Changes()
	if err := tr.machine.Check(); err != nil {
		tr.t.Fatal(err)
	}
	again, told := tr.twin.Apply(tr.index, increment, commands)
	if diff := difference([]any{results, events}, []any{again, told}); diff != "" {
		tr.t.Fatalf("a machine restored before this entry answers otherwise:\n%s", diff)
	}
	if diff := difference(tr.changes, tr.twin.Changes()); diff != "" {
		tr.t.Fatalf("a machine restored before this entry has other changes:\n%s", diff)
	}
	if tr.twin = restoreCopy(tr.t, tr.twin); tr.twin.Hash() != tr.machine.Hash() {
		tr.t.Fatal("a machine restored before this entry has another hash")
	}
	tr.noteKeys(commands)
	return tr.formatAnswers(commands, results, events)
}

// commands parses one command, or one for each session if the line names many.
func (tr *trace) commands(w *parser) (out []machine.Command) {
	verb := w.next()
	switch verb {
	case "bootstrap":
		return append(out, &machine.Bootstrap{Cluster: w.next(), Floor: core.Token(w.number(w.next()))})
	case "upgrade":
		return append(out, &machine.Upgrade{Version: w.version()})
	case "sessions":
		return append(out, &machine.Sessions{})
	case "renew":
		return append(out, &machine.Renew{Sessions: tr.sessionIDs(w)})
	case "endplaces":
		return append(out, &machine.EndPlaces{Sessions: tr.sessionIDs(w)})
	case "revoke":
		return append(out, &machine.Revoke{Session: tr.named(w.next())[0].id, Now: w.flag("now")})
	case "revokehold":
		hold := core.ID{Session: tr.named(w.next())[0].id, Seq: w.seq()}
		return append(out, &machine.RevokeHold{Hold: hold, On: w.object(), Now: w.flag("now")})
	case "removejob":
		return append(out, &machine.RemoveJob{Name: w.next(), ID: w.elementID()})
	case "walltime":
		return append(out, &machine.WallTime{Now: restoreTime})
	case "open":
		return tr.open(w)
	case "attach":
		return append(out, tr.attach(w))
	case "caller":
		return tr.caller(w)
	case "call":
		return tr.calls(w)
	case "describe":
		return append(out, &machine.Describe{On: w.object()})
	case "list":
		return append(out, w.list())
	case "read":
		return append(out, w.read())
	}
	name, epoch, _ := strings.Cut(verb, "@")
	for _, p := range tr.named(name) {
		f := &machine.Frame{Session: p.id, Epoch: p.epoch}
		if epoch != "" {
			f.Epoch = uint64(w.number(epoch))
		}
		ops := &parser{tr.t, slices.Clone(w.rest)}
		f.Acked = ops.ranges(ops.option("acks", ""))
		for text := range strings.SplitSeq(strings.Join(ops.rest, " "), ", ") {
			if op := (&parser{tr.t, strings.Fields(text)}); len(op.rest) > 0 {
				seq := op.seq()
				parsed := tr.op(op, op.seq)
				parsed.Seq = seq
				f.Ops = append(f.Ops, parsed)
			}
		}
		out = append(out, f)
	}
	return out
}

// named returns the sessions that NAME or NAME*N stands for.
func (tr *trace) named(name string) (out []*traceSession) {
	for _, name := range expandNames(name) {
		p := tr.sessions[name]
		if p == nil {
			tr.t.Fatalf("unknown session %q", name)
		}
		out = append(out, p)
	}
	return out
}

func expandNames(name string) []string {
	base, many, ok := strings.Cut(name, "*")
	if !ok {
		return []string{name}
	}
	n, _ := strconv.Atoi(many)
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("%s%d", base, i+1)
	}
	return out
}

// secretOf returns the secret of the session with this name. A dash stands for zero.
func secretOf(name string) (s machine.Secret) {
	copy(s[:], strings.TrimPrefix(name, "-"))
	return s
}

func (tr *trace) open(w *parser) (out []machine.Command) {
	for _, name := range expandNames(w.next()) {
		o := &parser{tr.t, slices.Clone(w.rest)}
		a := &machine.Attach{
			Secret:   secretOf(name),
			Instance: uint64(w.number(o.option("instance", "1"))),
			Epoch:    uint64(w.number(o.option("epoch", "1"))),
			TTL:      w.duration(o.option("ttl", "10s")),
			Metadata: o.option("who", name),
			Wanted:   w.ranges(o.option("wanted", "")),
		}
		if old := o.option("replaces", ""); old != "" {
			a.Replaces = tr.named(old)[0].id
			a.ReplacesSecret = secretOf(o.option("secret", old))
		}
		tr.openingSessions = append(tr.openingSessions, &traceSession{name: name, epoch: a.Epoch, replaces: a.Replaces})
		out = append(out, a)
	}
	return out
}

func (tr *trace) attach(w *parser) machine.Command {
	name := w.next()
	p := tr.named(name)[0]
	return &machine.Attach{
		Session:  p.id,
		Secret:   secretOf(w.option("secret", name)),
		Instance: uint64(w.number(w.option("instance", "1"))),
		Epoch:    uint64(w.number(w.option("epoch", fmt.Sprint(p.epoch+1)))),
		Wanted:   w.ranges(w.option("wanted", "")),
	}
}

// op parses one op of a frame or a call. target reads the word that names another call.
func (tr *trace) op(w *parser, target func() core.Seq) (op machine.Op) {
	if l := tr.lineage(w); !l.Empty() {
		defer func() { op.Wait.Lineage = l }()
	}
	verb := w.next()
	if op, ok := w.latchOp(verb, target); ok {
		return op
	}
	if op, ok := w.chanOp(verb, target); ok {
		return op
	}
	switch verb {
	case "lock", "rlock", "dlock", "acquire", "lead", "wait", "do", "result", "send", "recv", "recvack", "take":
		w.rest = append([]string{verb}, w.rest...)
		op.Type, op.Wait = machine.OpWait, w.wait(core.CommitAny)
	case "any", "first", "all":
		commit := map[string]core.Commit{"any": core.CommitAny, "first": core.CommitFirst, "all": core.CommitAll}[verb]
		op.Type, op.Wait = machine.OpWait, w.wait(commit)
	case "end":
		op.Type, op.Target, op.Unused = machine.OpEnd, target(), w.flag("unused")
	case "release":
		op.Type, op.Target, op.N = machine.OpRelease, target(), w.number(w.next())
	case "resize":
		op.Type, op.On, op.N = machine.OpResize, core.Object{Kind: core.Semaphore, Name: w.next()}, w.number(w.next())
	case "describe":
		op.Type, op.On = machine.OpDescribe, w.object()
	case "proclaim":
		op.Type, op.Target, op.Value = machine.OpProclaim, target(), w.next()
	case "transfer":
		op.Type, op.Target, op.NewLeader = machine.OpTransfer, target(), tr.named(w.next())[0].id
	case "key":
		op.Type, op.KeyOp = machine.OpKey, tr.keyOp(w)
	case "noop":
		op.Type = machine.OpNoop
	case "leave":
		op.Type = machine.OpLeave
	default:
		return tr.otherOp(w, verb, target)
	}
	return op
}

// lineage parses site=S and holds=NAME/SEQ@S,...
func (tr *trace) lineage(w *parser) *waitqueue.Lineage {
	l := &waitqueue.Lineage{Site: w.option("site", "")}
	named := w.option("holds", "")
	if named == "" {
		return l
	}
	for text := range strings.SplitSeq(named, ",") {
		call, site, _ := strings.Cut(text, "@")
		name, seq, _ := strings.Cut(call, "/")
		id := core.ID{Seq: core.Seq(w.number(seq))}
		if name != "-" {
			id.Session = tr.named(name)[0].id
		}
		l.Holds = append(l.Holds, waitqueue.NamedHold{ID: id, Site: site})
	}
	return l
}

func (w *parser) wait(commit core.Commit) machine.Wait {
	wait := machine.Wait{
		Commit:    commit,
		Try:       w.flag("try"),
		Priority:  int32(w.number(w.option("prio", "0"))),
		LockDelay: w.duration(w.option("delay", "0s")),
		TimeLimit: w.duration(w.option("limit", "0s")),
		Note:      w.option("note", ""),
		Trace:     w.option("trace", ""),
		Group:     w.option("group", ""),
		MinHold:   w.duration(w.option("min", "0s")),
		FailFast:  w.flag("fast"),
	}
	for text := range strings.SplitSeq(strings.Join(w.rest, " "), "|") {
		arm := &parser{w.t, strings.Fields(text)}
		a := core.Arm{On: core.Object{Kind: core.Lock}, N: 1}
		a.Value = arm.option("value", "")
		a.Notify = arm.flag("notify")
		verb := arm.next()
		if latch, ok := arm.latchArm(verb); ok {
			wait.Arms = append(wait.Arms, latch)
			continue
		}
		if ch, ok := arm.chanArm(verb); ok {
			wait.Arms = append(wait.Arms, ch)
			continue
		}
		switch verb {
		case "take":
			a = arm.limiter()
			a.N = w.number(arm.next())
		case "lead":
			a.On = core.Object{Kind: core.Election, Name: arm.next()}
		case "cond":
			a.On, a.Value = core.Object{Kind: core.Cond, Name: arm.next()}, arm.next()
		case "lock", "rlock", "dlock": // dlock is a delegated lock
			a.Shared, a.Delegated, a.On.Name = verb == "rlock", verb == "dlock", arm.next()
		case "acquire":
			a.On = core.Object{Kind: core.Semaphore, Name: arm.next()}
			n, limit, _ := strings.Cut(arm.next(), "/")
			a.N = w.number(n)
			if limit != "" {
				a.Limit = w.number(limit)
			}
		default:
			w.t.Fatalf("unknown arm %q", text)
		}
		wait.Arms = append(wait.Arms, a)
	}
	return wait
}
