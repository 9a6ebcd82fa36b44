package top

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// A place holds an open view and the user's position in it.
type place struct {
	query    query
	data     *snapshot // the latest result; after a search or a page change, it may be for an earlier query
	selected string    // the id of the selected row; if empty, cursor alone determines the selection
	cursor   int       // the index of the selected row among the selectable rows
	scroll   int
}

// A model is the state of the screen. It makes no RPCs and does not read the clock.
type model struct {
	config        Config
	width, height int
	now           time.Time

	places []*place // the stack of open views; the first is a tab, and the last is on the screen

	latest  *snapshot // the result of the last successful read, which the header shows
	readAt  time.Time // when latest arrived
	readErr error     // the error from the last read, or nil
	asked   *query    // the query of the read in progress, or nil
	askedAt time.Time
	lastTry query     // the query of the last read that finished, even if it failed
	nextAt  time.Time // when the next read is due

	paused    bool
	searching bool // typed keys edit the search text
	help      bool
	question  *question
	overlay   int       // the scroll position of the help page or the confirmation prompt
	acting    *question // the confirmed action that is awaiting the cluster's response, or nil
	message   line      // shown in the footer until the next key press
	sticky    bool      // the message stays until Esc, because the user must not miss it
}

// maxPlaces limits the depth of the view stack, and thus how far Esc can go back.
const maxPlaces = 32

func newModel(c Config, first *snapshot, now time.Time) *model {
	c.Interval = cmp.Or(c.Interval, DefaultInterval)
	m := &model{config: c, now: now, places: []*place{{query: first.query}}}
	m.finishRead(first.query, first, nil)
	return m
}

func (m *model) place() *place { return m.places[len(m.places)-1] }

// wanted returns the query for the data that the screen currently needs.
func (m *model) wanted() query {
	if m.question != nil && !m.question.complete() {
		q := m.config.newQuery(viewSession)
		q.session, q.limit = m.question.subject.session, maxObjectsInQuestion
		return q
	}
	return m.place().query
}

// startRead reports whether a read is due. If so, it marks the read as in progress and returns its query.
// While updates are paused, only the first read of a view is due.
func (m *model) startRead() (q query, due bool) {
	q = m.wanted()
	if m.asked != nil || q == m.lastTry && (m.paused || m.now.Before(m.nextAt)) {
		return q, false
	}
	m.asked, m.askedAt = &q, m.now
	return q, true
}

// refresh makes the next read due immediately, even while updates are paused.
func (m *model) refresh() { m.lastTry = query{} }

func (m *model) finishRead(q query, s *snapshot, err error) {
	m.asked, m.lastTry, m.readErr, m.nextAt = nil, q, err, m.now.Add(m.config.Interval)
	if err == nil {
		m.latest, m.readAt = s, m.now
	}
	switch p := m.place(); {
	case q != m.wanted():
	case q != p.query:
		m.completeQuestion(s, err)
	case err == nil:
		p.data = s
		if total := m.viewPage().total; q.offset > 0 && q.offset >= total && s.refusal == nil {
			m.turnTo(lastOffset(total), 0) // the list has become shorter
		}
	}
}

func (m *model) completeQuestion(s *snapshot, err error) {
	switch {
	case err != nil:
		m.question.ends = []string{"Could not load the session's holds and waits."}
	case s.sessions != nil && s.foundSession() == nil:
		m.question = nil
		m.say(stylePlain, "That session has already ended.")
	default:
		m.question.ends = sessionSummary(s)
	}
}

func (m *model) finishAction(o outcome) {
	m.acting = nil
	m.message, m.sticky = line{o.text, styleHeading}, o.err != nil
	if errors.Is(o.err, ErrUnknown) {
		m.message.style = styleWarning
	} else if o.err != nil {
		m.message.style = styleDanger
	}
	m.refresh()
}

func (m *model) say(st style, text string) {
	if !m.sticky {
		m.message = line{text, st}
	}
}

// pageLayout returns the layout for pages, which leaves room for selectionMark.
func (m *model) pageLayout() layout { return layout{m.width - len(selectionMark), m.config.ASCII} }

// viewPage returns the page of the open view.
func (m *model) viewPage() *page {
	if data := m.place().data; data != nil {
		return newPage(data, m.pageLayout())
	}
	p := &page{layout: m.pageLayout()}
	p.print(stylePlain, "Reading...")
	return p
}

// stops returns the indexes of the rows that can be selected.
func (p *page) stops() (stops []int) {
	for i, r := range p.rows {
		if r.subject != nil {
			stops = append(stops, i)
		}
	}
	return stops
}

// selectedRow returns the index of the selected row, or -1. The selection follows its subject when the
// rows move.
func (pl *place) selectedRow(p *page) int {
	stops := p.stops()
	if len(stops) == 0 {
		return -1
	}
	at := min(pl.cursor, len(stops)-1)
	if p.rows[stops[at]].subject.id != pl.selected {
		if i := slices.IndexFunc(stops, func(i int) bool { return p.rows[i].subject.id == pl.selected }); i >= 0 {
			at = i
		}
	}
	if pl.data.query == pl.query {
		pl.cursor = at
	}
	return stops[at]
}

// subject returns the target of the action keys: the selected row's subject, or else the page's. It never returns nil.
func (m *model) subject(p *page) *subject {
	if i := m.place().selectedRow(p); i >= 0 {
		return p.rows[i].subject
	}
	return cmp.Or(p.about, &subject{})
}

// move moves the selection by the given number of rows, or scrolls if nothing is selectable. Moving past the
// first or last row of a list switches to the previous or next page.
func (m *model) move(by int) {
	if m.help || m.question != nil {
		m.overlay += by
		return
	}
	pl, p := m.place(), m.viewPage()
	stops := p.stops()
	if pl.selectedRow(p) < 0 {
		pl.scroll += by
		return
	}
	switch q := pl.query; {
	case pl.data.query != q: // the requested page has not arrived yet
	case q.view != viewObject && by > 0 && pl.cursor == len(stops)-1 && q.offset+pageSize < p.total:
		m.turnTo(q.offset+pageSize, 0)
	case q.view != viewObject && by < 0 && pl.cursor == 0 && q.offset > 0:
		m.turnTo(q.offset-pageSize, pageSize-1)
	default:
		pl.cursor = min(max(pl.cursor+by, 0), len(stops)-1)
		pl.selected = p.rows[stops[pl.cursor]].subject.id
	}
}

// turn moves forwards or backwards by the given number of pages, stopping at the first or last page.
func (m *model) turn(pages int64) {
	q := m.place().query
	if offset := min(max(q.offset+pages*pageSize, 0), lastOffset(m.viewPage().total)); offset != q.offset {
		m.turnTo(offset, 0)
	}
}

func (m *model) turnTo(offset int64, cursor int) {
	pl := m.place()
	pl.query.offset, pl.cursor, pl.selected, pl.scroll = offset, cursor, "", 0
}

func lastOffset(total int64) int64 { return max(total-1, 0) / pageSize * pageSize }

func (m *model) showTab(v view) {
	m.places = []*place{{query: m.config.newQuery(v)}}
	m.refresh()
}

// open shows the object or the session of the selected row.
func (m *model) open() {
	s := m.subject(m.viewPage())
	q := m.config.newQuery(s.opens)
	switch s.opens {
	case viewObject:
		q.kind, q.name = s.kind, s.name
	case viewSession:
		q.session = s.session
	default:
		return
	}
	m.place().selected = s.id
	if len(m.places) == maxPlaces {
		m.places = slices.Delete(m.places, 1, 2)
	}
	m.places = append(m.places, &place{query: q})
	m.refresh()
}

// ask opens the confirmation prompt for an action on the selected row.
func (m *model) ask(v verb) {
	s := m.subject(m.viewPage())
	switch {
	case m.acting != nil:
		m.say(styleWarning, "Wait for the previous action to finish.")
	case v == verbRevoke && s.session == 0:
		m.say(styleWarning, "Select a session, a holder or a waiter first. Press Enter on an object to list them.")
	case v == verbRelease && s.hold == nil:
		m.say(styleWarning, "Select a holder first. Press Enter on an object to list them.")
	case v == verbRedrive && s.deadLetters == 0:
		m.say(styleWarning, "Select a channel that has dead letters first.")
	default:
		m.question, m.overlay = &question{verb: v, subject: *s}, 0
		m.message, m.sticky = line{}, false
	}
}
