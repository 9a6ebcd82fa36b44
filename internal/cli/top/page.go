package top

import (
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/rpcerror"
)

// A subject identifies the object, session or hold that a row represents. The action keys apply to the
// subject of the selected row.
type subject struct {
	id    string // identifies the row from one read to the next
	opens view   // the view that Enter opens; zero if there is none

	kind coordv1.Kind
	name string

	session uint64 // the session that the r key revokes; zero if there is none
	client  string // describes the session's client

	hold *coordv1.Party // the hold that the x key releases, or nil

	deadLetter  string // the channel with the object's dead letters
	deadLetters int64
}

// A row is a line of a page. It can be selected if it has a subject.
type row struct {
	line
	subject *subject
}

// A page is a view, laid out for one width.
type page struct {
	layout
	rows  []row
	fixed int      // the number of rows at the top that do not scroll
	total int64    // the length of the whole list, of which the page may show only a part
	about *subject // the subject of the page as a whole, or nil
}

// newPage renders a snapshot as a page.
func newPage(s *snapshot, l layout) *page {
	p := &page{layout: l}
	if s.refusal != nil && s.query.view != viewSession {
		p.refusal(s)
		return p
	}
	switch s.query.view {
	case viewObjects:
		p.objects(s)
	case viewWaits:
		p.waits(s)
	case viewLimiters:
		p.limiters(s)
	case viewQueues:
		p.queues(s)
	case viewSessions:
		p.sessions(s)
	case viewMembers:
		p.members(s)
	case viewActivity:
		p.activity(s)
	case viewObject:
		p.object(s)
	case viewSession:
		p.session(s)
	}
	return p
}

// print appends text to the page, wrapping it into as many rows as necessary.
func (p *page) print(st style, text string) { p.item(st, nil, text) }

// item is like [page.print], but makes the first row selectable and attaches the given subject to it.
func (p *page) item(st style, about *subject, text string) {
	for _, s := range p.wrap(text) {
		p.rows = append(p.rows, row{line{s, st}, about})
		about = nil
	}
}

// heading begins a section.
func (p *page) heading(text string) {
	if len(p.rows) > 0 {
		p.print(stylePlain, "")
	}
	p.print(styleHeading, text)
}

// A tableRow holds the cells of a row that has not been laid out yet.
type tableRow struct {
	cells   []string
	style   style
	subject *subject
}

// addTable adds a table, unless it is empty.
func (p *page) addTable(columns []column, rows []tableRow) {
	if len(rows) == 0 {
		return
	}
	cells := make([][]string, len(rows))
	for i, r := range rows {
		cells[i] = r.cells
	}
	lines := p.table(columns, cells)
	p.rows = append(p.rows, row{line: line{lines[0], styleHeading}})
	for i, r := range rows {
		p.rows = append(p.rows, row{line{lines[i+1], r.style}, r.subject})
	}
}

// addList adds a page's only table. The column titles and all rows above them do not scroll.
func (p *page) addList(columns []column, rows []tableRow) {
	p.addTable(columns, rows)
	p.fixed = len(p.rows) - len(rows)
}

// listTitle returns the title of a list, which shows its length, its filters and the range of rows on this page.
func listTitle(q query, noun string, shown int, total int64) string {
	s := display.Counted(total, noun)
	if q.prefix != "" && q.view != viewSessions {
		s += " in " + quote(q.prefix+"*")
	}
	if q.search != "" {
		s += fmt.Sprintf(" with %q", q.search)
	}
	return capitalize(s) + rangeText(q, shown, total)
}

// rangeText describes the range of rows on this page. It returns "" if the page shows the whole list.
func rangeText(q query, shown int, total int64) string {
	if shown == 0 || int64(shown) == total {
		return ""
	}
	return fmt.Sprintf(" (%s to %s shown)", display.Count(q.offset+1), display.Count(q.offset+int64(shown)))
}

func capitalize(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// refusal adds text that explains why the node rejected the view's query, and what the user can do.
func (p *page) refusal(s *snapshot) {
	reason := rpcerror.Strip(rpcerror.FromStatus(s.refusal)).Error()
	if status.Code(s.refusal) != codes.PermissionDenied {
		p.print(styleWarning, "The node rejected the request: "+reason)
		return
	}
	p.print(styleWarning, "Forbidden: "+reason)
	if v := s.query.view; v == viewObjects || v == viewWaits {
		p.print(stylePlain, "If you can read only some objects, specify them: coordctl top --kind lock 'deploy/*'")
	}
}
