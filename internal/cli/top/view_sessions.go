package top

import (
	"fmt"
	"maps"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

func (p *page) sessions(s *snapshot) {
	p.total = s.sessions.GetTotal()
	p.print(stylePlain, listTitle(s.query, "session", len(s.sessions.GetSessions()), p.total)+when(s.own, " of your principal"))
	var rows []tableRow
	for _, x := range s.sessions.GetSessions() {
		id, st := display.SessionID(x.GetSessionId()), stylePlain
		if x.GetRevoked() {
			st = styleWarning
		}
		rows = append(rows, tableRow{
			[]string{id, when(x.GetRevoked(), "[revoked] ") + sessionClient(x), count(x.GetHolds()), count(x.GetWaits()), duration(x.GetRemaining()), duration(x.GetTtl())},
			st, &subject{id: id, opens: viewSession, session: x.GetSessionId(), client: sessionClient(x)},
		})
	}
	p.addList([]column{
		{title: "SESSION", number: true, optional: 1},
		{title: "CLIENT"},
		{title: "HOLDS", number: true},
		{title: "WAITS", number: true},
		{title: "LEASE", number: true, optional: 2},
		{title: "TTL", number: true, optional: 3},
	}, rows)
}

func sessionClient(s *coordv1.Session) string {
	return display.Client(s.GetSessionId(), s.GetWho(), "")
}

// foundSession returns the session that a viewSession query found. It returns nil if the session has ended or
// the user may not read it.
func (s *snapshot) foundSession() *coordv1.Session {
	if all := s.sessions.GetSessions(); len(all) > 0 {
		return all[0]
	}
	return nil
}

// session shows one session with the objects that it holds and waits for.
func (p *page) session(s *snapshot) {
	id, x := s.query.session, s.foundSession()
	title := "Session " + display.SessionID(id)
	if x == nil && s.sessions != nil {
		p.print(styleHeading, title+" has ended.")
		return
	}
	p.about = &subject{session: id}
	if x == nil {
		p.print(styleHeading, title)
	} else {
		p.about.client = sessionClient(x)
		p.print(styleHeading, title+": "+p.about.client)
		p.sessionDetails(x)
	}
	if s.refusal != nil {
		p.refusal(s)
	}
	if s.objects != nil {
		p.sessionObjects(s)
	}
}

func (p *page) sessionDetails(x *coordv1.Session) {
	lease := "no TTL"
	if x.GetTtl().AsDuration() > 0 {
		lease = duration(x.GetRemaining()) + " left on a lease of " + duration(x.GetTtl())
	}
	p.print(stylePlain, capitalize(joinWords(display.Counted(x.GetHolds(), "hold"), display.Counted(x.GetWaits(), "waiting call"), lease)))
	if x.GetRevoked() {
		p.print(styleWarning, "The session is revoked and lasts only until its lease expires.")
	}
	metadata := x.GetWho().GetMetadata()
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		pairs = append(pairs, quote(key)+"="+quote(metadata[key]))
	}
	if len(pairs) > 0 {
		p.print(stylePlain, "Metadata: "+joinWords(pairs...))
	}
}

func (p *page) sessionObjects(s *snapshot) {
	id, found := s.query.session, s.objects.GetObjects()
	p.total = s.objects.GetTotal()
	p.heading(listTitle(s.query, "object", len(found), p.total))
	var rows []tableRow
	for _, f := range found {
		o, about := f.GetSummary(), foundSubject(f)
		if about.session != id {
			about.session, about.client, about.hold = id, p.about.client, nil
		}
		rows = append(rows, tableRow{[]string{display.Role(f), display.FoundKind(f), quote(o.GetName()), count(o.GetWaiting()), holderOrState(f)}, stylePlain, about})
	}
	p.addTable([]column{
		{title: "ROLE"},
		{title: "KIND", optional: 1},
		{title: "NAME", name: true},
		{title: "WAITING", number: true, optional: 3},
		{title: "HOLDER OR STATE", optional: 2},
	}, rows)
}

// maxObjectsInQuestion is the maximum number of objects listed in the prompt that confirms a revocation.
const maxObjectsInQuestion = 5

// sessionSummary describes the holds and waits that would end if the snapshot's session were revoked.
func sessionSummary(s *snapshot) []string {
	var lines []string
	if x := s.foundSession(); x != nil {
		lines = append(lines, fmt.Sprintf("It currently has %s and %s.", display.Counted(x.GetHolds(), "hold"), display.Counted(x.GetWaits(), "waiting call")))
	} else {
		lines = append(lines, "It may have holds and waiting calls that you cannot see.")
	}
	for _, f := range s.objects.GetObjects() {
		o := f.GetSummary()
		lines = append(lines, "  "+display.Role(f)+" "+display.FoundKind(f)+" "+quote(o.GetName()))
	}
	if more := s.objects.GetTotal() - int64(len(s.objects.GetObjects())); more > 0 {
		lines = append(lines, "  and "+display.Counted(more, "more object"))
	}
	return lines
}
