package machine_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/table"
)

// restoreCopy returns a machine that was restored from a snapshot of m.
func restoreCopy(t testing.TB, m *machine.Machine) *machine.Machine {
	t.Helper()
	var b bytes.Buffer
	if _, err := m.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	again, err := machine.Restore(&b)
	if err != nil {
		t.Fatal(err)
	}
	if again.Hash() != m.Hash() {
		t.Fatalf("the restored machine has the hash %#x, the original %#x", again.Hash(), m.Hash())
	}
	if err := again.Check(); err != nil {
		t.Fatalf("restored machine: %v", err)
	}
	return again
}

// If an entry has more answers than manyAnswers, equal ones are counted.
const manyAnswers = 40

// formatAnswers formats the results of the commands, and then the events.
func (tr *trace) formatAnswers(commands []machine.Command, results []any, events []machine.Event) string {
	var out []string
	for i, r := range results {
		switch r := r.(type) {
		case []machine.Renewal:
			for j, a := range r {
				out = append(out, fmt.Sprintf("%s renewal: %s", tr.name(commands[i].(*machine.Renew).Sessions[j]),
					[...]string{"", "renewed", "over", "revoked"}[a]))
			}
		case core.Code:
			out = append(out, fmt.Sprintf("%s: %s", verbOf(commands[i]), codeName(r)))
		case machine.RevokeHoldResult:
			out = append(out, formatRevokedHold(r))
		case channel.JobState:
			out = append(out, "removejob: "+jobStateName(r))
		case machine.SessionList:
			for _, s := range r.Sessions {
				out = append(out, tr.formatSession(s))
			}
		case machine.OpenResult:
			out = append(out, tr.formatOpened(r))
		case machine.CallResult:
			if s := tr.formatCalled(commands[i].(*machine.Call), r); s != "" {
				out = append(out, s)
			}
		case *machine.Description:
			out = append(out, tr.formatDescribed(commands[i].(*machine.Describe), r))
		case machine.RestoreResult:
			if r.Replaced {
				out = append(out, fmt.Sprintf("restored: sessions open in %v", time.Duration(r.OpensIn)))
			}
		case machine.ReadResult:
			out = append(out, readText(r))
		case machine.ObjectList:
			out = append(out, tr.formatListed(r)...)
		}
	}
	for _, e := range events {
		out = append(out, tr.formatEvent(e))
	}
	if len(out) > manyAnswers {
		out = groupLines(out)
	}
	var b strings.Builder
	for _, s := range out {
		fmt.Fprintf(&b, "  %s\n", strings.ReplaceAll(s, "\n", "\n    "))
	}
	return b.String()
}

// groupLines replaces lines that differ only in the session or call by one line with their number,
// the first one and the last one.
func groupLines(lines []string) (out []string) {
	var kinds []string
	of := map[string][]string{}
	for _, l := range lines {
		who, what, _ := strings.Cut(l, " ")
		if _, call, ok := strings.Cut(who, "/"); ok {
			if call[0] > '9' {
				call = strings.TrimRight(call, "0123456789") // a request: its ids count
			}
			what = call + " " + what
		}
		if of[what] == nil {
			kinds = append(kinds, what)
		}
		of[what] = append(of[what], who)
	}
	for _, what := range kinds {
		who := of[what]
		out = append(out, fmt.Sprintf("%d of them, %s to %s: %s", len(who), who[0], who[len(who)-1], what))
	}
	return out
}

func formatRevokedHold(r machine.RevokeHoldResult) string {
	s := "revokehold: " + codeName(r.Code)
	if r.EndsWithin != 0 {
		s += fmt.Sprintf(", ends within %v", time.Duration(r.EndsWithin))
	}
	if r.SessionRevoked {
		s += ", session revoked"
	}
	if r.OtherObjects != 0 {
		s += fmt.Sprintf(", with %d more", r.OtherObjects)
	}
	return s
}

func verbOf(c machine.Command) string {
	switch c.(type) {
	case *machine.Revoke:
		return "revoke"
	case *machine.Bootstrap:
		return "bootstrap"
	case *machine.Upgrade:
		return "upgrade"
	case *machine.WallTime:
		return "walltime"
	case *machine.EndPlaces:
		return "endplaces"
	}
	return fmt.Sprintf("%T", c)
}

func codeName(c core.Code) string {
	names := [...]string{
		"none", "granted", "done", "busy", "over", "invalid", "mismatch", "limit", "full",
		"not found", "timed out", "recalled", "revoked", "ended", "closed", "cut short", "deadlock",
	}
	return names[c]
}

func refusalName(r machine.Refusal) string {
	names := [...]string{
		"none", "over", "not yours", "old epoch", "gap", "invalid", "limit", "revoked", "unready", "restored", "reused id",
		"forgotten id", "too many ids",
	}
	return names[r]
}

func (tr *trace) name(id core.SessionID) string {
	if p := tr.byID[id]; p != nil {
		return p.name
	}
	return id.String()
}

func (tr *trace) formatEvent(e machine.Event) string {
	switch e.Type {
	case machine.EventAttached:
		return tr.formatAttached(e)
	case machine.EventRefused:
		if e.Session != 0 {
			return fmt.Sprintf("%s attach refused: %s", tr.name(e.Session), refusalName(e.Refusal))
		}
		p := tr.openingSessions[0]
		tr.openingSessions = tr.openingSessions[1:]
		return fmt.Sprintf("%s open refused: %s", p.name, refusalName(e.Refusal))
	case machine.EventCut:
		return fmt.Sprintf("%s cut, epoch %d: %s", tr.name(e.Session), e.Epoch, refusalName(e.Refusal))
	case machine.EventEnded:
		return fmt.Sprintf("%s ended: %s", tr.name(e.Session), refusalName(e.Refusal))
	}
	var b strings.Builder
	call := fmt.Sprint(e.Seq)
	if e.Request != "" {
		call = e.Request
	}
	fmt.Fprintf(&b, "%s/%s %s", tr.name(e.Session), call, codeName(e.Code))
	if e.Delegated {
		b.WriteString(", delegated")
	}
	if e.Token != 0 {
		fmt.Fprintf(&b, ", token %d", e.Token)
	}
	if e.Arm != 0 {
		fmt.Fprintf(&b, ", arm %d", e.Arm)
	}
	b.WriteString(tr.outcomeText(traceCall{e.Session, e.Seq, e.Request}, e.Value, e.Data) + formatEntries(e.Entries))
	b.WriteString(slotsText(e.Slots) + deadLetterText(e.DeadLetter) + expiryText(e.ExpiresIn))
	if e.WaitedFor != "" {
		fmt.Fprintf(&b, ", waited for %q", e.WaitedFor)
	}
	if e.Description != nil {
		b.WriteString(tr.formatDescription(e.Description))
	}
	for _, c := range e.Cycle {
		b.WriteString("\n" + tr.formatCycleWait(c))
	}
	return b.String()
}

func (tr *trace) formatCycleWait(c machine.CycleWait) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s/%d (%s)", tr.name(c.ID.Session), c.ID.Seq, c.Metadata)
	if c.Note != "" {
		fmt.Fprintf(&b, " %q", c.Note)
	}
	ref := func(what string, r machine.ObjectRef) {
		fmt.Fprintf(&b, "%s %s %s", what, kindName(r.On.Kind), r.On.Name)
		if r.Site != "" {
			fmt.Fprintf(&b, " at %s", r.Site)
		}
	}
	for i, r := range c.Holds {
		ref([...]string{" holds", ","}[min(i, 1)], r)
	}
	ref(" wants", c.Wants)
	if c.Skipped > 0 {
		fmt.Fprintf(&b, ", and %d more", c.Skipped)
	}
	return b.String()
}

func (tr *trace) formatAttached(e machine.Event) string {
	if p := tr.byID[e.Session]; p != nil {
		p.epoch = e.Epoch
		return fmt.Sprintf("%s attached, epoch %d: last %d", p.name, e.Epoch, e.Last)
	}
	p := tr.openingSessions[0]
	tr.openingSessions = tr.openingSessions[1:]
	p.id = e.Session
	tr.sessions[p.name], tr.byID[p.id] = p, p
	var b strings.Builder
	fmt.Fprintf(&b, "%s opened", p.name)
	switch {
	case e.ReplacedGone:
		b.WriteString(": the replaced one is gone")
	case e.ReplacedLast != 0:
		fmt.Fprintf(&b, ": the replaced one's last %d", e.ReplacedLast)
	}
	for _, o := range e.Replaced {
		fmt.Fprintf(&b, ", %d %s", o.Seq, codeName(o.Code))
		b.WriteString(tr.outcomeText(traceCall{session: p.replaces, seq: o.Seq}, o.Value, o.Data))
	}
	return b.String()
}

func (tr *trace) formatDescription(d *machine.Description) string {
	var b strings.Builder
	switch {
	case d.On.Kind == core.Channel && d.Stored:
		b.WriteString("\n" + chanText(d.Properties))
	case d.On.Kind == core.Limiter:
		b.WriteString("\n" + limiterText(d.Properties))
	case d.Limit != 0:
		fmt.Fprintf(&b, "\n%d of %d permits held", d.Held, d.Limit)
	}
	if (d.On.Kind == core.WaitGroup || d.On.Kind == core.Once) && d.Stored {
		b.WriteString("\n" + latchText(d.On, d.Properties))
	}
	if d.Stored && d.On.Kind == core.Map {
		b.WriteString("\n" + mapTraits(d.Properties))
	}
	if d.DueIn != 0 {
		fmt.Fprintf(&b, "\ndue in %v", time.Duration(d.DueIn))
	}
	for _, letter := range d.DeadLetters {
		b.WriteString("\ndead letter" + deadLetterText(&letter))
	}
	for _, p := range d.Holders {
		fmt.Fprintf(&b, "\nheld by %s", tr.formatParty(p))
	}
	for _, p := range d.Waiters {
		fmt.Fprintf(&b, "\nwaiting: %s", tr.formatParty(p))
	}
	fmt.Fprintf(&b, "\n%d waiting", d.Waiting)
	return b.String()
}

func (tr *trace) formatParty(p machine.Party) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s (%s)%s", tr.name(p.Session), p.Metadata, keyPartyText(p))
	if p.Note != "" {
		fmt.Fprintf(&b, " %q", p.Note)
	}
	if p.Value != "" {
		fmt.Fprintf(&b, ", value %q", p.Value)
	}
	if p.Trace != "" {
		fmt.Fprintf(&b, ", trace %q", p.Trace)
	}
	if p.Shared {
		b.WriteString(", shared")
	}
	if p.Delegated {
		b.WriteString(", delegated")
	}
	if p.Revoked {
		b.WriteString(", revoked")
	}
	if p.N != 1 {
		fmt.Fprintf(&b, ", %d permits", p.N)
	}
	b.WriteString(slotsText(p.Slots))
	if p.Group != "" {
		b.WriteString(", group " + p.Group)
	}
	if p.Token != 0 {
		fmt.Fprintf(&b, ", token %d", p.Token)
	}
	if p.Priority != 0 {
		fmt.Fprintf(&b, ", prio %d", p.Priority)
	}
	fmt.Fprintf(&b, ", for %v", time.Duration(p.Age))
	if p.LockDelayLeft != 0 {
		fmt.Fprintf(&b, ", lock-delay %v", time.Duration(p.LockDelayLeft))
	}
	return b.String()
}

func (tr *trace) formatSession(s machine.SessionInfo) string {
	revoked := ""
	if s.Revoked {
		revoked = ", revoked"
	}
	return fmt.Sprintf("%s session (%s): ttl %v, %v left, %d holds, %d waits%s", tr.name(s.ID), s.Metadata,
		time.Duration(s.TTL), time.Duration(s.Remaining), s.Holds, s.Waits, revoked)
}

// formatEntries formats the entries that a Load or a Range returned.
func formatEntries(e *machine.Entries) string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf(" at %d:%s", e.Revision, formatPairs(e.Pairs))
}

func formatPairs(pairs []table.Pair) string {
	var b strings.Builder
	for _, p := range pairs {
		fmt.Fprintf(&b, " %q=%q@%d", p.Key, p.Value, p.Revision)
	}
	return b.String()
}

func dataText(data string) string {
	if data == "" {
		return ""
	}
	return fmt.Sprintf(", data %q", data)
}
