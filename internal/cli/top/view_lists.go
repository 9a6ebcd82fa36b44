package top

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// objects lists the objects of all kinds.
func (p *page) objects(s *snapshot) {
	noun := "object"
	if s.query.kind != coordv1.Kind_KIND_UNSPECIFIED {
		noun = display.Kind(s.query.kind)
	}
	p.objectList(s, noun, []column{
		{title: "KIND", optional: 1},
		{title: "NAME", name: true},
		{title: "WAITING", number: true},
		{title: "LONGEST", number: true},
		{title: "HELD", number: true, optional: 3},
		{title: "HOLDER OR STATE", optional: 2},
	}, func(f *coordv1.FoundObject) []string {
		o := f.GetSummary()
		return []string{
			display.FoundKind(f), quote(o.GetName()), count(o.GetWaiting()), duration(f.GetLongestWait()),
			duration(o.GetHolder().GetFor()), when(s.inCycle(o), "[CYCLE] ") + holderOrState(f),
		}
	})
}

func (p *page) limiters(s *snapshot) {
	p.objectList(s, "limiter", []column{
		{title: "NAME", name: true},
		{title: "RATE", number: true, optional: 1},
		{title: "BURST", number: true, optional: 3},
		{title: "TOKENS", number: true},
		{title: "WAITING", number: true},
		{title: "LONGEST", number: true, optional: 2},
	}, func(f *coordv1.FoundObject) []string {
		o := f.GetSummary()
		rate, burst, tokens := "-", "-", "-"
		if b := o.GetBucket(); b != nil {
			rate = display.Rate(b.GetRate())
			if b.GetRate() < math.MaxFloat64 {
				burst, tokens = display.Count(b.GetBurst()), fmt.Sprintf("%.0f", math.Floor(o.GetTokens()))
			}
		}
		return []string{quote(o.GetName()), rate, burst, tokens, count(o.GetWaiting()), duration(f.GetLongestWait())}
	})
}

func (p *page) queues(s *snapshot) {
	p.objectList(s, "channel", []column{
		{title: "NAME", name: true},
		{title: "ELEMENTS", number: true},
		{title: "RUNNING", number: true, optional: 3},
		{title: "DELAYED", number: true, optional: 5},
		{title: "WAITING", number: true, optional: 4},
		{title: "OLDEST", number: true, optional: 1},
		{title: "DEAD", number: true, optional: 2},
		{title: "DEAD LETTERS IN", name: true, optional: 6},
		{title: "PROBLEMS", roomy: true},
	}, func(f *coordv1.FoundObject) []string {
		o := f.GetSummary()
		elements := display.Count(o.GetHeld()) + "/" + display.Count(o.GetLimit())
		if o.GetState() == coordv1.ObjectState_OBJECT_STATE_CHANNEL_CLOSED {
			elements = "closed, " + elements
		}
		dead := "-"
		if f.GetDeadLetter() != "" {
			dead = quote(f.GetDeadLetter())
		}
		problems := cmp.Or(display.QueueProblems(f.GetQueue()), "-")
		if f.GetQueue() == nil && o.GetLimit() > 0 {
			problems = "unknown" // the node is too old
		}
		return []string{
			quote(o.GetName()), elements, holderCount(o), count(o.GetDelayed()), count(o.GetWaiting()),
			duration(f.GetQueue().GetOldestAge()), count(f.GetDeadLetters()), dead, problems,
		}
	})
}

// objectList adds the result of a search for objects.
func (p *page) objectList(s *snapshot, noun string, columns []column, cells func(*coordv1.FoundObject) []string) {
	found := s.objects.GetObjects()
	p.total = s.objects.GetTotal()
	title := listTitle(s.query, noun, len(found), p.total)
	if n := s.objects.GetContended(); n > 0 {
		title += ", " + display.Count(n) + " with waiters"
	}
	p.print(stylePlain, title)
	if n := s.contention.GetCycles(); n > 0 {
		p.print(styleDanger, fmt.Sprintf("DEADLOCK: %s found; to see which hold to release, press %d (%s)", display.Counted(n, "cycle"), viewWaits, viewWaits))
	}
	var rows []tableRow
	for _, f := range found {
		st := stylePlain
		if f.GetDeadLetters() > 0 && s.query.view == viewQueues || slices.ContainsFunc(display.DiagnoseQueue(f.GetQueue()), needsAttention) {
			st = styleWarning
		}
		if s.inCycle(f.GetSummary()) || f.GetShards().GetUnowned() > 0 {
			st = styleDanger
		}
		rows = append(rows, tableRow{cells(f), st, foundSubject(f)})
	}
	p.addList(columns, rows)
}

func needsAttention(f display.QueueFinding) bool { return f.Severity >= display.Warning }

func (s *snapshot) inCycle(o *coordv1.ObjectSummary) bool {
	i := slices.IndexFunc(s.contention.GetObjects(), func(c *coordv1.ContendedObject) bool { return c.GetKind() == o.GetKind() && c.GetName() == o.GetName() })
	return slices.ContainsFunc(s.contention.GetEdges(), func(e *coordv1.ContentionEdge) bool { return int(e.GetObject()) == i && e.GetCycle() != 0 })
}

// foundSubject returns the subject of an object's row. If the object has only one holder, the row
// represents that holder too.
func foundSubject(f *coordv1.FoundObject) *subject {
	o := f.GetSummary()
	about := &subject{
		id: objectName(o.GetKind(), o.GetName()), opens: viewObject, kind: o.GetKind(), name: o.GetName(),
		deadLetter: f.GetDeadLetter(), deadLetters: f.GetDeadLetters(),
	}
	if h := o.GetHolder(); o.GetHolders() == 1 && h != nil && f.GetShards() == nil {
		about.session, about.client, about.hold = h.GetSessionId(), display.Party(h), h
	}
	return about
}

func holderCount(o *coordv1.ObjectSummary) string {
	if o.GetHolders() >= display.MaxHolders {
		return count(o.GetHolders()) + "+"
	}
	return count(o.GetHolders())
}

// holderOrState returns the HOLDER OR STATE cell: a queue's problems, the object's state, and its holder or the
// number of holders.
func holderOrState(f *coordv1.FoundObject) string {
	if f.GetShards() != nil {
		return display.FoundShards(f)
	}
	o := f.GetSummary()
	state, holder := display.Summary(o), ""
	switch h := o.GetHolder(); {
	case o.GetHolders() > 1:
		holder = display.Holders(o.GetHolders())
	case h.GetDelayed() != nil:
		holder = "free in " + duration(h.GetDelayed())
	case h.GetRevoked():
		holder = "revoked: " + display.Party(h)
	case h != nil:
		holder = display.Party(h)
	}
	return cmp.Or(joinWords(display.QueueProblems(f.GetQueue()), state, holder), "-")
}

// joinWords joins the parts that are not empty with commas.
func joinWords(parts ...string) (s string) {
	for _, part := range parts {
		if s != "" && part != "" {
			s += ", "
		}
		s += part
	}
	return s
}

// when returns text if the condition holds.
func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

func (p *page) members(s *snapshot) {
	var rows []tableRow
	var problems []string
	for _, h := range s.members.GetMembers() {
		m := h.GetMember()
		role, health, lag, applied, st := display.MemberRole(m), "healthy", "-", "-", stylePlain
		if h.GetAnswers() {
			lag, applied = fmt.Sprint(h.GetLag()), fmt.Sprint(h.GetAppliedIndex())
		}
		switch {
		case !h.GetAnswers():
			health, st = "NO ANSWER", styleDanger
		case h.GetProblem() != "":
			health, st = "NOT READY", styleWarning
		}
		if h.GetProblem() != "" {
			problems = append(problems, memberName(m)+": "+h.GetProblem())
		}
		problems = append(problems, display.NodeWarnings(memberName(m), h.GetDetails())...)
		rows = append(rows, tableRow{cells: []string{memberName(m), role, health, lag, applied, cmp.Or(m.GetClientAddress(), "-"), m.GetPeerAddress()}, style: st})
	}
	p.print(stylePlain, capitalize(display.Counted(int64(len(rows)), "member"))+"; lag is measured in log entries")
	p.addTable([]column{
		{title: "NAME", name: true},
		{title: "ROLE"},
		{title: "HEALTH"},
		{title: "LAG", number: true},
		{title: "APPLIED", number: true, optional: 2},
		{title: "CLIENTS", optional: 1},
		{title: "PEERS", optional: 3},
	}, rows)
	if problems = append(problems, s.usage.GetWarnings()...); len(problems) > 0 {
		p.heading("Problems")
	}
	for _, problem := range problems {
		p.print(stylePlain, problem)
	}
}

func memberName(m *coordv1.Member) string { return quote(cmp.Or(m.GetName(), m.GetId())) }
