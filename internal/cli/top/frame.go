package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/clipperhouse/displaywidth"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

const (
	selectionMark = "> "
	// slowRead is how long a read may take before the header marks the data as stale.
	slowRead = 2 * time.Second
)

// frame returns one line for each row of the screen, sanitized and truncated to its width.
func (m *model) frame() []line {
	l := layout{m.width, m.config.ASCII}
	p := m.viewPage()
	header, footer := m.header(l), m.footer(l, p)
	footer = footer[max(0, len(footer)-m.height):]
	header = header[:max(0, min(len(header), m.height-len(footer)-3))] // leave three lines for the page
	room := m.height - len(header) - len(footer)

	var body []line
	switch pl := m.place(); {
	case m.question != nil:
		body = window(m.question.page(m.pageLayout()), -1, &m.overlay, room)
	case m.help:
		body = window(helpPage(m.pageLayout()), -1, &m.overlay, room)
	default:
		body = window(p, pl.selectedRow(p), &pl.scroll, room)
	}
	lines := slices.Concat(header, body, footer)
	for i := range lines {
		lines[i].text = l.cut(l.clean(lines[i].text), m.width)
	}
	return lines
}

// window returns the part of a page that is visible in an area of the given height. It adjusts scroll so that the
// selected row is visible.
func window(p *page, selected int, scroll *int, height int) []line {
	fixed := p.fixed
	if fixed >= height {
		fixed = 0
	}
	if stops := p.stops(); selected >= 0 {
		// If the first or last selectable row is selected, scroll all the way, to reveal the rows beyond it.
		switch selected {
		case stops[0]:
			*scroll = 0
		case stops[len(stops)-1]:
			*scroll = len(p.rows)
		}
		*scroll = max(min(*scroll, selected-fixed), selected-height+1)
	}
	*scroll = max(0, min(*scroll, len(p.rows)-height))
	lines := make([]line, height)
	for y := range lines {
		i := y
		if y >= fixed {
			i += *scroll
		}
		switch {
		case i == selected:
			lines[y] = line{selectionMark + p.rows[i].text, styleSelected}
		case i >= len(p.rows):
		case y == height-1 && i < len(p.rows)-1 && selected < 0 && y > 0:
			lines[y] = line{"  (press Down for more)", styleHeading}
		default:
			lines[y] = line{strings.Repeat(" ", len(selectionMark)) + p.rows[i].text, p.rows[i].style}
		}
	}
	return lines
}

func (m *model) header(l layout) []line {
	s := m.latest.status
	clock := m.readAt.Format(time.TimeOnly)
	if m.paused {
		clock = "PAUSED at " + clock
	}
	second := countsText(s)
	if gap := m.width - len(second) - len(clock); gap >= columnGap {
		second += strings.Repeat(" ", gap) + clock
	} else if m.paused {
		second = "PAUSED. " + second
	}
	lines := []line{{clusterText(s), styleHeading}, {second, stylePlain}}
	if notice := m.notice(); notice != "" {
		wrapped := wrapLines(l, line{notice, styleDanger})
		lines = append(wrapped[:min(len(wrapped), 3)], lines...)
	}
	return append(lines, line{m.tabs(), styleHeading}, line{})
}

// clusterText returns the header line that shows the node, the leader and the cluster ID.
func clusterText(s *coordv1.StatusResponse) string {
	leader := "no leader"
	if id := s.GetLeaderId(); id != "" {
		leader = "leader " + quote(id)
		for _, member := range s.GetMembers() {
			if member.GetId() == id {
				leader = "leader " + memberName(member)
			}
		}
	}
	return fmt.Sprintf("Node %s, %s, cluster %s", quote(cmp.Or(s.GetNodeName(), s.GetNodeId())), leader, quote(s.GetClusterId()))
}

func countsText(s *coordv1.StatusResponse) string {
	c := s.GetCounts()
	return capitalize(joinWords(display.Counted(c.GetSessions(), "session"), display.Counted(c.GetHolds(), "hold"), display.Count(c.GetWaiters())+" waiting"))
}

// notice returns a warning that explains why the data may be stale, or "" if the data is current.
func (m *model) notice() string {
	old := "STALE DATA, read " + display.Duration(m.now.Sub(m.readAt).Truncate(time.Second)) + " ago: "
	switch {
	case m.readErr != nil:
		return old + m.readErr.Error()
	case m.asked != nil && m.now.Sub(m.askedAt) >= slowRead:
		return old + "waiting for a node to respond"
	}
	return nodeNotice(m.latest)
}

// nodeNotice returns a warning if the node's state may lag behind the cluster's, and "" otherwise.
func nodeNotice(s *snapshot) string {
	switch {
	case s.current():
		return ""
	case s.status.GetLeaderId() == "":
		return "NO LEADER: showing the node's last known state, which may be stale"
	}
	return "STALE DATA: the node is not ready: " + s.status.GetNotReadyReason()
}

// tabs returns the tab bar. If the names do not all fit, each inactive tab shows only its number.
func (m *model) tabs() string {
	var long, short []string
	for v := viewObjects; v <= viewActivity; v++ {
		name, number := fmt.Sprintf("%d %s", int(v), v), fmt.Sprint(int(v))
		if v == m.places[0].query.view {
			name = "[" + name + "]"
			number = name
		}
		long, short = append(long, name), append(short, number)
	}
	if s := strings.Join(long, "  "); len(s) <= m.width {
		return s
	}
	return strings.Join(short, " ")
}

// footer returns the bottom lines of the screen: the latest message, the search field and the key hints.
func (m *model) footer(l layout, p *page) []line {
	var lines []line
	if m.acting != nil {
		lines = wrapLines(l, line{"Waiting for the cluster to " + m.acting.name() + "...", styleWarning})
	} else if m.message.text != "" {
		lines = wrapLines(l, m.message)
	}
	lines = lines[:min(len(lines), max(1, m.height/3))]
	if m.searching {
		text := l.clean(m.place().query.search)
		lines = append(lines, line{"/" + l.cutMiddle(text, max(m.width-2, 2)) + "_", styleHeading})
	}
	return append(lines, line{fitKeys(m.keys(p), m.width), styleSelected})
}

// keys returns hints for the keys that currently have an effect, the most important first.
func (m *model) keys(p *page) []string {
	switch q := m.question; {
	case m.searching:
		return []string{"Enter done", "Esc cancel", "Ctrl-U clear"}
	case q != nil:
		return []string{when(q.complete(), "y yes"), "n no", when(q.verb != verbRedrive && !q.now, "! force"), when(q.now, "! don't force")}
	case m.help:
		return []string{"Esc back"}
	}
	s, q := m.subject(p), m.place().query
	pause := "p pause"
	if m.paused {
		pause = "p resume"
	}
	return []string{
		"q quit", "? help",
		when(m.sticky, "Esc dismiss"),
		when(!m.sticky && (len(m.places) > 1 || q.search != ""), "Esc back"),
		when(s.opens != 0, "Enter open"),
		when(q.view.searchable(), "/ search"),
		when(s.deadLetters > 0, "d send back"),
		when(s.hold != nil, "x release"),
		when(s.session != 0, "r revoke"),
		when(p.total > pageSize, "[ ] page"),
		pause, "Tab view",
	}
}

// fitKeys joins as many key hints as fit in width.
func fitKeys(keys []string, width int) string {
	s := ""
	for _, k := range keys {
		if k == "" {
			continue
		}
		if s != "" && displaywidth.String(s+"  "+k) > width {
			break
		}
		s += when(s != "", "  ") + k
	}
	return s
}

func wrapLines(l layout, text line) (lines []line) {
	for _, s := range l.wrap(strings.TrimSpace(text.text)) {
		lines = append(lines, line{s, text.style})
	}
	return lines
}
