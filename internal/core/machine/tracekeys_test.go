package machine_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/wire"
)

// These functions parse and print what traces say about the keys of Redis clients.

// keyOp parses the words after "key".
func (tr *trace) keyOp(w *parser) *keyop.Op {
	verbs := []string{"", "take", "extendto", "extendby", "read", "free", "undo"}
	op := &keyop.Op{
		Match: keyop.MatchNothing, Value: w.option("value", ""), TTL: time.Duration(w.duration(w.option("ttl", "0s"))),
		All: w.flag("all"), Reveal: w.flag("reveal"), Queue: w.flag("queue"),
		Owner: w.option("owner", ""), Client: w.option("client", ""), Metadata: w.option("who", "redis"),
	}
	if op.Verb = keyop.Verb(slices.Index(verbs, w.next())); op.Verb == keyop.Undo {
		op.Sessions = tr.sessionIDs(w)
		return op
	}
	op.SetValue = op.Verb != keyop.Take && op.Value != ""
	if match, compare, _ := strings.Cut(w.option("match", ""), ":"); match != "" {
		op.Match, op.Compare = keyop.Match(slices.Index([]string{"", "nothing", "value", "prefix", "owner", "any", "stamp"}, match)), compare
	}
	for name := range strings.FieldsFuncSeq(w.option("if", ""), func(r rune) bool { return r == ',' }) {
		op.If |= 1 << slices.Index([]string{"nottl", "ttl", "longer", "shorter"}, name)
	}
	op.Names = w.rest
	return op
}

// sessionIDs parses the remaining words as names of sessions.
func (tr *trace) sessionIDs(w *parser) (ids []core.SessionID) {
	for _, name := range w.rest {
		for _, p := range tr.named(name) {
			ids = append(ids, p.id)
		}
	}
	return ids
}

// A traceCall names a call by its seq, or by its request id.
type traceCall struct {
	session core.SessionID
	seq     core.Seq
	request string
}

// noteKeys remembers which calls of an entry are key ops, and names the key sessions that it has opened.
func (tr *trace) noteKeys(commands []machine.Command) {
	for _, c := range commands {
		switch c := c.(type) {
		case *machine.Frame:
			for _, op := range c.Ops {
				if at := (traceCall{session: c.Session, seq: op.Seq}); tr.keyOps[at] == nil {
					tr.keyOps[at] = op.KeyOp
				}
			}
		case *machine.Call:
			tr.keyOps[traceCall{session: c.Session, request: c.Request}] = c.Op.KeyOp
		}
	}
	if tr.machine.Counts().Keys == 0 {
		return
	}
	ids := tr.machine.Places()
	for _, s := range tr.machine.ListObjects(&machine.List{Max: 1000}).Objects {
		if s.Holder != nil && s.Holder.Key {
			ids = append(ids, s.Holder.Session)
		}
	}
	slices.Sort(ids)
	for _, id := range ids {
		if tr.byID[id] == nil {
			tr.numKeys++
			p := &traceSession{name: fmt.Sprint("k", tr.numKeys), id: id}
			tr.sessions[p.name], tr.byID[id] = p, p
		}
	}
}

// outcomeText formats the value and the data of the answer to a call.
func (tr *trace) outcomeText(call traceCall, value int64, data string) string {
	if call.request != "" {
		call.seq = 0
	}
	if op := tr.keyOps[call]; op != nil && data != "" {
		return tr.keyResultText(op, decodeKeyResult(tr.t, data))
	}
	return resultText(value, data)
}

func decodeKeyResult(t testing.TB, data string) keyop.Result {
	t.Helper()
	d := wire.NewDecoder([]byte(data))
	r := keyop.DecodeResult(d)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	return r
}

// keyResultText has a line for each key: what the op did, and who had the lock before.
func (tr *trace) keyResultText(op *keyop.Op, r keyop.Result) string {
	var b strings.Builder
	b.WriteString([...]string{"", "", ": invalid", ": forbidden", ": over quota", ": cluster is full"}[r.Status])
	for i, k := range r.Keys {
		effect := "no"
		switch {
		case k.Created:
			effect = "created " + tr.name(k.Session)
		case k.Applied:
			effect = [...]string{"", "renewed", "extended", "extended", "matches", "freed"}[op.Verb]
		}
		if fmt.Fprintf(&b, "\n%s: %s", op.Names[i], effect); k.Token != 0 {
			fmt.Fprintf(&b, ", token %d", k.Token)
		}
		b.WriteString([...]string{"", "; was free", "; key " + tr.name(k.Session), "; other " + tr.name(k.Session)}[k.Holder])
		if k.Remaining != 0 {
			fmt.Fprintf(&b, ", %v left", k.Remaining)
		}
		for _, s := range []struct{ what, text string }{{"value", k.Value}, {"who", k.Metadata}, {"twin", k.Twin}} {
			if s.text != "" {
				fmt.Fprintf(&b, ", %s %q", s.what, s.text)
			}
		}
	}
	return b.String()
}

// checkKeyOp formats what the leader finds out about an op without the log.
func (tr *trace) checkKeyOp(w *parser) string {
	elapsed := w.duration(w.option("after", "0s"))
	op := tr.keyOp(w)
	c := tr.machine.CheckKeyOp(op, elapsed)
	text := "needs the log"
	switch {
	case c.Place != 0:
		text = "refused, has place " + tr.name(c.Place)
	case c.MayQueue:
		text = "refused, may get a place"
	case c.Refused:
		text = "refused"
	}
	return "  " + strings.ReplaceAll(text+tr.keyResultText(op, c.Result), "\n", "\n    ") + "\n"
}

func keyPartyText(p machine.Party) string {
	switch {
	case p.Place:
		return ", place"
	case p.Key && p.TTL == 0:
		return ", key without TTL"
	case p.Key:
		return fmt.Sprintf(", key with TTL %v", time.Duration(p.TTL))
	}
	return ""
}
