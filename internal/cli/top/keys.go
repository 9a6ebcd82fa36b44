package top

import (
	"math"
	"strings"
	"unicode/utf8"
)

// A key identifies a key press. It is either the typed character or one of the constants below.
type key string

const (
	keyUp        key = "Up"
	keyDown      key = "Down"
	keyLeft      key = "Left"
	keyRight     key = "Right"
	keyPageUp    key = "PgUp"
	keyPageDown  key = "PgDn"
	keyHome      key = "Home"
	keyEnd       key = "End"
	keyEnter     key = "Enter"
	keyEscape    key = "Esc"
	keyTab       key = "Tab"
	keyBacktab   key = "Backtab"
	keyBackspace key = "Backspace"
	keyClear     key = "Ctrl-U"
)

// A request tells the event loop what to do after a key press.
type request int

const (
	requestNothing request = iota + 1
	requestQuit
	requestAction // carry out model.acting
)

// maxSearch is the maximum length of the search text, in bytes. It equals the maximum length of a name.
const maxSearch = 256

// press handles a key.
func (m *model) press(k key) request {
	if !m.sticky {
		m.message = line{}
	}
	switch {
	case m.searching:
		m.pressInSearch(k)
	case m.pressToMove(k):
	case m.question != nil:
		return m.pressInQuestion(k)
	case m.help:
		m.help = false
	case k == "q":
		return requestQuit
	default:
		m.pressInView(k)
	}
	return requestNothing
}

// pressToMove handles k if it is a navigation key, and reports whether it is one.
func (m *model) pressToMove(k key) bool {
	const far = math.MaxInt16
	screenful := max(1, m.height-7)
	by, ok := map[key]int{
		keyUp: -1, "k": -1, keyDown: 1, "j": 1, keyPageUp: -screenful, "b": -screenful, keyPageDown: screenful, " ": screenful,
		keyHome: -far, "g": -far, keyEnd: far, "G": far,
	}[k]
	if !ok {
		return false
	}
	if (by == far || by == -far) && !m.help && m.question == nil {
		m.turn(int64(by))
		pl := m.place()
		pl.cursor, pl.scroll, pl.selected = max(by, 0), max(by, 0), ""
		return true
	}
	m.move(by)
	return true
}

func (m *model) pressInView(k key) {
	const tabs = viewActivity
	tab := m.places[0].query.view
	switch k {
	case "1", "2", "3", "4", "5", "6", "7":
		m.showTab(view(k[0] - '0'))
	case keyTab:
		m.showTab(tab%tabs + 1)
	case keyBacktab:
		m.showTab((tab+tabs-2)%tabs + 1)
	case keyLeft, "[":
		m.turn(-1)
	case keyRight, "]":
		m.turn(1)
	case keyEnter:
		m.open()
	case keyEscape, keyBackspace:
		m.back()
	case "/":
		if m.searching = m.place().query.view.searchable(); !m.searching {
			m.say(styleWarning, "You can search objects, limiters, queues and sessions.")
		}
	case "p":
		if m.paused = !m.paused; !m.paused {
			m.refresh()
		}
	case "?", "h":
		m.help, m.overlay = true, 0
	case "r":
		m.ask(verbRevoke)
	case "x":
		m.ask(verbRelease)
	case "d":
		m.ask(verbRedrive)
	default:
	}
}

// back handles Esc. It dismisses a sticky message if there is one. Otherwise it clears the search or, if
// there is no search, returns to the previous view.
func (m *model) back() {
	switch {
	case m.sticky:
		m.message, m.sticky = line{}, false
	case m.place().query.search != "":
		m.search("")
	case len(m.places) > 1:
		m.places = m.places[:len(m.places)-1]
	}
}

// pressInQuestion handles a key while a confirmation prompt is open. Only y confirms, so that the user cannot
// confirm by accidentally repeating Enter or the key that opened the prompt.
func (m *model) pressInQuestion(k key) request {
	switch q := m.question; {
	case k == "y" && q.complete():
		m.acting, m.question = q, nil
		return requestAction
	case k == "!" && q.verb != verbRedrive:
		q.now = !q.now
	case k == "n", k == "q", k == keyEscape:
		m.question = nil
		m.say(stylePlain, "Nothing was changed.")
	}
	return requestNothing
}

func (m *model) pressInSearch(k key) {
	text := m.place().query.search
	switch {
	case k == keyEnter, k == keyDown, k == keyUp:
		m.searching = false
	case k == keyEscape:
		m.searching = false
		m.search("")
	case k == keyClear:
		m.search("")
	case k == keyBackspace:
		_, size := utf8.DecodeLastRuneInString(text)
		m.search(text[:len(text)-size])
	case utf8.RuneCountInString(string(k)) == 1 && len(text)+len(k) <= maxSearch:
		m.search(text + strings.ToValidUTF8(string(k), ""))
	}
}

func (m *model) search(text string) {
	m.place().query.search = text
	m.turnTo(0, 0)
}

// helpPage returns the page that lists the key bindings.
func helpPage(l layout) *page {
	p := &page{layout: l}
	for _, text := range []string{
		"1 to 7, Tab     choose a view",
		"Up Down, k j    select a row",
		"PgUp PgDn       scroll one screen; also b and Space",
		"Home End, g G   go to the first or last row",
		"Left Right      page through a long list or queue; also [ and ]",
		"Enter           open the selected object or session",
		"Esc             go back, or clear the search",
		"/               search by name",
		"p               pause or resume updates",
		"r               revoke the selected session and all its holds",
		"x               release the selected hold",
		"d               send back the selected channel's dead letters",
		"Ctrl-L          redraw the screen",
		"Ctrl-Z          suspend",
		"q, Ctrl-C       quit",
		"",
		"r, x and d describe their effect and ask for confirmation.",
	} {
		p.print(stylePlain, text)
	}
	return p
}
