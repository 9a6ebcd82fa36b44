package machine_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// These functions parse and print what traces say about sessions without a stream, and about some
// kinds of objects.

func (tr *trace) caller(w *parser) (out []machine.Command) {
	for _, name := range expandNames(w.next()) {
		o := &parser{tr.t, slices.Clone(w.rest)}
		tr.openingCallers = append(tr.openingCallers, &traceSession{name: name})
		out = append(out, &machine.Open{
			Secret: secretOf(name), TTL: o.duration(o.option("ttl", "10s")), Metadata: o.option("who", name),
		})
	}
	return out
}

// calls parses one call, or many with numbered request ids: n*3 stands for n1, n2 and n3.
func (tr *trace) calls(w *parser) (out []machine.Command) {
	for _, id := range expandNames(w.rest[1]) {
		one := &parser{tr.t, slices.Clone(w.rest)}
		one.rest[1] = id
		out = append(out, tr.call(one))
	}
	return out
}

func (tr *trace) call(w *parser) machine.Command {
	name := w.next()
	c := &machine.Call{Session: tr.named(name)[0].id, Secret: secretOf(w.option("secret", name))}
	if w.flag("leave") {
		c.Op.Type = machine.OpLeave
		return c
	}
	if c.Request = w.next(); c.Request == "-" {
		c.Request = ""
	}
	if w.flag("end") {
		c.Op.Type, c.Op.Unused = machine.OpEnd, w.flag("unused")
		return c
	}
	c.Op = tr.op(w, func() core.Seq {
		c.Target = w.next()
		return 0
	})
	return c
}

func kinds() map[string]core.Kind {
	return map[string]core.Kind{
		"lock": core.Lock, "semaphore": core.Semaphore, "election": core.Election,
		"waitgroup": core.WaitGroup, "once": core.Once,
		"cond": core.Cond, "map": core.Map, "chan": core.Channel, "limiter": core.Limiter,
	}
}

func (w *parser) object() core.Object {
	kind, ok := kinds()[w.next()]
	if !ok {
		w.t.Fatal("no kind of object")
	}
	return core.Object{Kind: kind, Name: w.next()}
}

func (w *parser) list() machine.Command {
	l := &machine.List{Prefix: w.option("prefix", ""), Max: w.number(w.option("max", "100"))}
	if kind, name, ok := strings.Cut(w.option("after", ""), ":"); ok {
		l.After = core.Object{Kind: kinds()[kind], Name: name}
	}
	if len(w.rest) > 0 {
		l.Kind = kinds()[w.next()]
	}
	return l
}

// formatOpened formats the result of an Open, and remembers the session's id.
func (tr *trace) formatOpened(r machine.OpenResult) string {
	p := tr.openingCallers[0]
	tr.openingCallers = tr.openingCallers[1:]
	if r.Refusal != 0 {
		return fmt.Sprintf("%s open refused: %s", p.name, refusalName(r.Refusal))
	}
	p.id = r.Session
	tr.sessions[p.name], tr.byID[p.id] = p, p
	return p.name + " opened"
}

// formatCalled formats the result of a Call, or returns "" if an event answers the call.
func (tr *trace) formatCalled(c *machine.Call, r machine.CallResult) string {
	who := tr.name(c.Session) + "/" + c.Request
	switch {
	case r.Refusal != 0:
		return fmt.Sprintf("%s refused: %s", who, refusalName(r.Refusal))
	case c.Op.Type == machine.OpEnd:
		return fmt.Sprintf("%s end: %s", who, codeName(r.Code))
	case c.Op.Type == machine.OpLeave:
		return fmt.Sprintf("%s leave: %s", tr.name(c.Session), codeName(r.Code))
	}
	return ""
}

func kindName(k core.Kind) string {
	return [...]string{"", "lock", "semaphore", "election", "waitgroup", "once", "cond", "map", "chan", "limiter"}[k]
}

func (tr *trace) formatDescribed(c *machine.Describe, d *machine.Description) string {
	if d.Empty() {
		return fmt.Sprintf("%s %s at revision %d: nothing", kindName(c.On.Kind), c.On.Name, d.Revision)
	}
	return fmt.Sprintf("%s %s at revision %d%s", kindName(d.On.Kind), d.On.Name, d.Revision, tr.formatDescription(d))
}

func (tr *trace) formatListed(l machine.ObjectList) (out []string) {
	for _, s := range l.Objects {
		line := fmt.Sprintf("%s %s: %d hold", kindName(s.On.Kind), s.On.Name, s.Holders)
		if s.Holder != nil {
			line += ", first " + tr.formatParty(*s.Holder)
		}
		line += fmt.Sprintf("; %d wait", s.Waiting)
		switch {
		case s.On.Kind == core.Channel:
			line += "; " + chanText(s.Properties)
		case s.On.Kind == core.Limiter:
			line += "; " + limiterText(s.Properties)
		case s.Properties.Limit != 0:
			line += fmt.Sprintf("; %d of %d permits", s.Properties.Held, s.Properties.Limit)
		}
		if s.On.Kind == core.WaitGroup || s.On.Kind == core.Once {
			line += "; " + latchText(s.On, s.Properties)
		}
		if s.On.Kind == core.Map {
			line += "; " + mapTraits(s.Properties)
		}
		out = append(out, line)
	}
	if l.More {
		out = append(out, "and more")
	}
	return out
}

// formatChanges formats the changes of the last entry.
func (tr *trace) formatChanges() string {
	var b strings.Builder
	for _, c := range tr.changes {
		fmt.Fprintf(&b, "  %d at %v: %s %s", c.Revision, time.Duration(c.Clock), kindName(c.On.Kind), c.On.Name)
		if c.Type == machine.ChangeRemoved && c.ID.Session == 0 {
			b.WriteString(" expired\n")
			continue
		}
		if c.Type == machine.ChangeResized {
			fmt.Fprintf(&b, " resized to %d by %s/%d (%s)\n", c.N, tr.name(c.ID.Session), c.ID.Seq, c.Metadata)
			continue
		}
		b.WriteString(" " + [...]string{"", "granted to", "ended by", "delayed after", "proclaimed by",
			6: "stored by", 7: "deleted by", 8: "closed by", 9: "cut by the end of", 10: "removed by"}[c.Type])
		fmt.Fprintf(&b, " %s/%d (%s)%s\n", tr.name(c.ID.Session), c.ID.Seq, c.Metadata, changeText(c))
	}
	if b.Len() == 0 {
		return "  none\n"
	}
	return b.String()
}

func changeText(c machine.Change) string {
	var b strings.Builder
	if c.Shared {
		b.WriteString(", shared")
	}
	if c.N > 1 {
		fmt.Fprintf(&b, ", %d permits", c.N)
	}
	if c.Token != 0 {
		fmt.Fprintf(&b, ", token %d", c.Token)
	}
	for _, s := range []struct{ what, text string }{{"key", c.Key}, {"value", c.Value}, {"note", c.Note}, {"trace", c.Trace}} {
		if s.text != "" {
			fmt.Fprintf(&b, ", %s %q", s.what, s.text)
		}
	}
	if c.Waited != 0 {
		fmt.Fprintf(&b, ", waited %v", time.Duration(c.Waited))
	}
	if c.Ending != 0 {
		fmt.Fprintf(&b, ", held %v: %s", time.Duration(c.Held), [...]string{
			"", "released", "expired", "replaced", "revoked", "left", "transferred", "delay over",
			"acknowledged", "completed",
		}[c.Ending])
	}
	return b.String()
}

// channel parses NAME, which means any capacity, or NAME/CAPACITY.
func (w *parser) channel() (on core.Object, capacity int64) {
	name, size, ok := strings.Cut(w.next(), "/")
	if capacity = core.AnyCapacity; ok {
		capacity = w.number(size)
	}
	return core.Object{Kind: core.Channel, Name: name}, capacity
}

// chanOp parses an op on a channel. ok is false if it is another op.
func (w *parser) chanOp(verb string, target func() core.Seq) (op machine.Op, ok bool) {
	switch verb {
	case "ack":
		op.Type, op.Target = machine.OpAck, target()
	case "close":
		op.Type, op.Codec = machine.OpClose, w.option("codec", "")
		op.On, op.N = w.channel()
	case "nack":
		op.Type, op.Target, op.Permanent = machine.OpNack, target(), w.flag("permanent")
		op.OverLimit, op.OmitReason = w.flag("overlimit"), w.flag("omitreason")
		op.Value = strings.Join(w.rest, " ")
	case "policy":
		op.Type, op.Codec, op.Policy = machine.OpSetPolicy, w.option("codec", ""), w.policy()
		op.On, op.N = w.channel()
	case "sendall":
		b := &machine.Batch{Priority: int32(w.number(w.option("prio", "0"))), After: w.duration(w.option("after", "0s"))}
		on, capacity := w.channel()
		b.Channel, b.Capacity, b.Elements = on.Name, capacity, w.rest
		op.Type, op.Batch = machine.OpSendAll, b
	case "redrive":
		op.On, _ = w.channel()
		op.Type, op.Value, op.N = machine.OpRedrive, w.next(), w.number(w.next())
	case "resizechan":
		op.Type = machine.OpResize
		op.On, op.N = w.channel()
	default:
		return op, false
	}
	return op, true
}

// chanArm parses an arm on a channel. ok is false if it is another arm.
func (w *parser) chanArm(verb string) (a core.Arm, ok bool) {
	a.N, a.Side = 1, core.SideRecv
	switch verb {
	case "send":
		a.Side = core.SideSend
	case "recv":
	case "recvack":
		a.Ack = true
	default:
		return a, false
	}
	a.Codec, a.After, a.Fresh = w.option("codec", ""), w.duration(w.option("after", "0s")), w.flag("fresh")
	if a.On, a.Limit = w.channel(); a.Side == core.SideSend {
		a.Value = w.next()
	}
	return a, true
}

// chanText formats the properties of a channel.
func chanText(t core.Properties) string {
	text := fmt.Sprintf("capacity %d, %d buffered, %d unacknowledged, %d bytes", t.Limit, t.Held-t.Unacked-t.Delayed-t.Aside, t.Unacked, t.Bytes)
	text += retryText(t)
	if t.Codec != "" {
		text += ", codec " + t.Codec
	}
	if t.Resized {
		text += ", resized"
	}
	if t.State == core.ChannelClosed {
		text += ", closed"
	}
	return text
}

// latchOp parses an op on a wait group or a once. ok is false if it is another op.
func (w *parser) latchOp(verb string, target func() core.Seq) (op machine.Op, ok bool) {
	switch verb {
	case "add":
		op.Type, op.On = machine.OpAdd, core.Object{Kind: core.WaitGroup, Name: w.next()}
		op.N, op.Unfinished = w.number(w.next()), w.flag("unfinished")
	case "complete":
		op.Type, op.Target, op.N = machine.OpComplete, target(), 1
		if w.flag("panic") {
			op.N = 2
		}
		op.Keep, op.Value = w.duration(w.option("keep", "0s")), w.next()
	default:
		return op, false
	}
	return op, true
}

// latchArm parses an arm on a wait group or a once. ok is false if it is another arm.
func (w *parser) latchArm(verb string) (a core.Arm, ok bool) {
	a.N = 1
	switch verb {
	case "wait":
		a.On = core.Object{Kind: core.WaitGroup, Name: w.next()}
	case "do":
		a.On = core.Object{Kind: core.Once, Name: w.next()}
	case "result":
		a.On, a.Side = core.Object{Kind: core.Once, Name: w.next()}, core.SideRecv
	default:
		return a, false
	}
	return a, true
}

// latchText formats the properties of a wait group or a once.
func latchText(on core.Object, t core.Properties) string {
	switch {
	case on.Kind == core.WaitGroup:
		return fmt.Sprintf("counts %d%s", t.Held, map[core.State]string{core.WaitGroupCutShort: ", cut"}[t.State])
	case t.State == core.OnceDone:
		return fmt.Sprintf("done, with %d bytes", t.Bytes)
	case t.State == core.OncePanicked:
		return fmt.Sprintf("panicked, with %d bytes", t.Bytes)
	}
	return "is not done"
}

// otherOp parses an op on a cond, a map, a limiter or slots, or a deletion.
func (tr *trace) otherOp(w *parser, verb string, target func() core.Seq) (op machine.Op) {
	cond := func() core.Object { return core.Object{Kind: core.Cond, Name: w.next()} }
	switch verb {
	case "await":
		op.Type, op.Target = machine.OpCondWait, target()
		op.Wait = w.wait(core.CommitAny)
	case "signal":
		op.Type, op.On, op.N = machine.OpSignal, cond(), 1
	case "broadcast":
		op.Type, op.On, op.N = machine.OpSignal, cond(), 1<<40
	case "reserve", "cancel", "adjust", "set":
		return w.limiterOp(verb)
	case "releaseslots":
		op.Type, op.Target = machine.OpReleaseSlots, target()
		for _, s := range w.rest {
			op.Slots = append(op.Slots, w.number(s))
		}
	case "delete":
		op.Type, op.On = machine.OpDelete, w.object()
	case "map":
		op.Type, op.On = machine.OpMap, core.Object{Kind: core.Map, Name: w.next()}
		op.MapOp = w.table()
	default:
		w.t.Fatalf("unknown op %q", verb)
	}
	return op
}

// table parses an op on a map. A dash stands for an empty key or value.
func (w *parser) table() *table.Op {
	verbs := []string{"", "load", "store", "loadorstore", "loadanddelete", "delete", "swap", "cas", "cad", "clear", "range"}
	op := &table.Op{Codec: w.option("codec", ""), Verb: table.Verb(slices.Index(verbs, w.next()))}
	value := func() string {
		if v := w.next(); v != "-" {
			return v
		}
		return ""
	}
	if op.Verb != table.Clear && op.Verb != table.Range {
		op.Key = value()
	}
	switch op.Verb {
	case table.Store, table.LoadOrStore, table.Swap:
		op.Value = value()
	case table.CompareAndSwap:
		op.Old, op.Value = value(), value()
	case table.CompareAndDelete:
		op.Old = value()
	}
	return op
}

func (w *parser) read() machine.Command {
	return &machine.Read{On: core.Object{Kind: core.Map, Name: w.next()}, Op: *w.table()}
}

func readText(r machine.ReadResult) string {
	return fmt.Sprintf("read %s (%d) at %d:%s%s", codeName(r.Code), r.Value, r.Revision, dataText(r.Data), formatPairs(r.Entries))
}

func mapTraits(t core.Properties) string {
	s := fmt.Sprintf("%d entries of %d bytes", t.Held, t.Bytes)
	if t.Codec != "" {
		s += ", codec " + t.Codec
	}
	return s
}
