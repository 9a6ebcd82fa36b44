package top

import (
	"cmp"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// object shows one object with its holders, its queue, its dead letters and its history.
func (p *page) object(s *snapshot) {
	q, x := s.query, s.object.GetExplanation()
	d := x.GetDescription()
	p.about = &subject{kind: q.kind, name: q.name, deadLetter: d.GetRetryPolicy().GetDeadLetter(), deadLetters: s.object.GetDeadLetters()}
	if set := display.ShardSetIn(s.object); set != nil {
		p.shards(set)
		return
	}
	p.total = d.GetWaiting()
	state := "no holders or waiters"
	if display.Exists(d) {
		state = display.State(d)
	}
	p.print(styleHeading, capitalize(objectName(q.kind, q.name))+": "+state)
	hold, holders, waiters := "hold", "Holders", "Queue"
	if q.kind == coordv1.Kind_KIND_CHAN {
		hold, holders, waiters = "attempt", "Running jobs", "Waiting clients"
		p.queueStatus(q.name, x.GetQueue())
	}
	if t := x.GetHoldTimes(); t != nil {
		p.print(stylePlain, fmt.Sprintf("%s times: median %s, 90%% within %s, longest %s (%s)",
			capitalize(hold), duration(t.GetMedian()), duration(t.GetP90()), duration(t.GetLongest()), display.Counted(t.GetCount(), hold)))
	}
	if next := x.GetExpectedWaitOfNext(); next != nil {
		p.print(stylePlain, "A new call would wait "+display.Approximately(next.AsDuration())+".")
	}
	p.holders(holders, d.GetHolders())
	p.queue(waiters, q, x)
	p.deadLetters(s.object)
	p.history(s.object)
}

// queueStatus shows the problems of a channel's queue, and its activity. q may be nil.
func (p *page) queueStatus(name string, q *coordv1.QueueStatus) {
	findings := display.DiagnoseQueue(q)
	for _, f := range findings {
		st := stylePlain
		if needsAttention(f) {
			st = styleWarning
		}
		p.print(st, f.Text+" "+f.Advice)
	}
	for _, line := range display.QueueActivity(q) {
		p.print(stylePlain, line)
	}
	if findings != nil {
		p.print(stylePlain, "For the commands, run: coordctl explain channel "+shell.Operand(name))
	}
}

// partSubject returns the subject for a row on an object's page. Pass a zero session ID if the row refers to no
// session.
func (p *page) partSubject(id string, session uint64, client string) *subject {
	about := *p.about
	about.id, about.session, about.client = id, session, client
	if session != 0 {
		about.opens = viewSession
	}
	return &about
}

func (p *page) partySubject(party *coordv1.Party) *subject {
	return p.partSubject(fmt.Sprint("call ", party.GetSessionId(), party.GetSeq(), party.GetSide()), party.GetSessionId(), display.Party(party))
}

func (p *page) holders(title string, holders []*coordv1.Party) {
	if len(holders) == 0 {
		return
	}
	p.heading(title + when(len(holders) >= display.MaxHolders, fmt.Sprintf(" (the first %d)", len(holders))))
	var rows []tableRow
	for _, h := range holders {
		about, st := p.partySubject(h), stylePlain
		about.hold = h
		if h.GetRevoked() {
			st = styleWarning
		}
		lease, token := "-", "-"
		if display.HasLease(h) && h.GetDelayed() == nil {
			lease = display.Duration(display.LeaseLeft(h))
		}
		if h.GetToken() != 0 {
			token = fmt.Sprint(h.GetToken())
		}
		rows = append(rows, tableRow{[]string{partyText(h), duration(h.GetFor()), lease, token, display.SessionID(h.GetSessionId())}, st, about})
	}
	p.addTable([]column{
		{title: "CLIENT", roomy: true},
		{title: "HELD", number: true},
		{title: "LEASE", number: true, optional: 1},
		{title: "TOKEN", number: true, optional: 2},
		{title: "SESSION", number: true, optional: 3},
	}, rows)
}

// partyText describes a holder or waiter. It begins with the call's special attributes, if any, such as [shared].
func partyText(party *coordv1.Party) string {
	details := joinWords(
		when(party.GetRevoked(), "revoked"),
		when(party.GetDelayed() != nil, "gone, free in "+duration(party.GetDelayed())),
		when(party.GetShared(), "shared"),
		when(party.GetPolling(), "polls"),
		when(party.GetCount() > 1, "count "+count(party.GetCount())),
		when(party.GetSide() == coordv1.Side_SIDE_SEND, "sends"),
		when(party.GetSide() == coordv1.Side_SIDE_RECEIVE, "receives"),
		when(display.IsBackingOff(party), "backing off"),
		when(party.GetPriority() != 0 && !display.IsBackingOff(party), fmt.Sprint("priority ", party.GetPriority())),
		when(party.GetGroup() != "", "group "+quote(party.GetGroup())),
	)
	return when(details != "", "["+details+"] ") + display.Party(party) + when(party.GetValue() != "", ", value "+quote(party.GetValue()))
}

func (p *page) queue(title string, q query, x *coordv1.ExplainObjectResponse) {
	waiters := x.GetDescription().GetWaiters()
	if len(waiters) == 0 {
		return
	}
	p.heading(title + rangeText(q, len(waiters), p.total))
	var rows []tableRow
	for i, w := range waiters {
		expected := "-"
		if i < len(x.GetExpectedWaits()) {
			expected = duration(x.GetExpectedWaits()[i])
		}
		cells := []string{count(q.offset + int64(i) + 1), partyText(w), duration(w.GetFor()), expected, display.SessionID(w.GetSessionId())}
		rows = append(rows, tableRow{cells, stylePlain, p.partySubject(w)})
	}
	p.addTable([]column{
		{title: "#", number: true},
		{title: "CLIENT", roomy: true},
		{title: "WAITED", number: true},
		{title: "EXPECTED", number: true},
		{title: "SESSION", number: true, optional: 2},
	}, rows)
}

func (p *page) deadLetters(o *coordv1.GetObjectResponse) {
	if o.GetDeadLetters() == 0 {
		return
	}
	first := o.GetFirstDeadLetters()
	p.heading(display.Counted(o.GetDeadLetters(), "dead letter") + " in " + quote(p.about.deadLetter) + rangeText(query{}, len(first), o.GetDeadLetters()))
	var rows []tableRow
	for i, l := range first {
		rows = append(rows, tableRow{[]string{count(l.GetAttempts()), cmp.Or(display.OneLine(l.GetReason()), "-")}, stylePlain, p.partSubject(fmt.Sprint("dead ", i), 0, "")})
	}
	p.addTable([]column{{title: "ATTEMPTS", number: true}, {title: "REASON"}}, rows)
}

func (p *page) history(o *coordv1.GetObjectResponse) {
	if len(o.GetHistory()) == 0 {
		return
	}
	p.heading("History")
	var rows []tableRow
	for _, h := range o.GetHistory() {
		verb, reason := display.Ending(p.about.kind, h.GetEndReason())
		client := display.Client(h.GetSessionId(), h.GetWho(), h.GetNote())
		ago := display.Duration(o.GetNow().AsTime().Sub(h.GetEnded().AsTime())) + " ago"
		about := p.partSubject(fmt.Sprint("past ", h.GetRevision()), h.GetSessionId(), client)
		rows = append(rows, tableRow{[]string{ago, client, duration(h.GetHeld()), verb + when(reason != "", ": "+reason)}, stylePlain, about})
	}
	p.addTable([]column{{title: "ENDED", number: true}, {title: "CLIENT"}, {title: "HELD", number: true}, {title: "HOW", optional: 1}}, rows)
}
