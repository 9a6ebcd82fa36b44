package console

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
	"coordd.dev/internal/frontend/console/figure"
	"coordd.dev/internal/frontend/console/signin"
	"coordd.dev/internal/server/rights"
)

// pageSize is the number of rows on one page of a list.
const pageSize = 50

// noMenuItem is the value of view.menu for a page that highlights no menu item.
const noMenuItem = "-"

// A view holds the parameters of one request, and the data that the page's template renders.
type view struct {
	NodeName string
	User     *signin.User
	SignedIn bool
	Title    string
	Live     bool
	Cluster  *clusterSummary // nil if the cluster's status was not loaded
	Content  any             // its type depends on the page; not shown if there is a Problem
	Problem  *problem

	FormID    uint64 // identifies the page's confirmation form; see formLog
	Submitted string // for the result of a form, the time at which it was first submitted

	rights *rights.Rights // nil allows everything
	path   string
	input  url.Values // the URL's query parameters, which identify what the page is about
	form   url.Values // the POST body; separate from input, so that a crafted link cannot set form fields
	from   string     // address of the browser
	menu   string
	idle   time.Duration // time spent waiting for other nodes, which does not count as the cost of an update
	scope  *scope        // the scope of a list page; nil until it is known
}

// A link is a hyperlink to another page. If URL is empty, it is rendered as plain text.
type link struct{ Text, URL string }

// A menuItem is a link in the header.
type menuItem struct {
	link
	Current bool
}

// Menu returns the links to the main pages. Links to object lists keep the prefix that the user has selected.
func (v *view) Menu() []menuItem {
	var items []menuItem
	add := func(text, page string, query ...string) {
		items = append(items, menuItem{link{text, pageURL(page, query...)}, page == v.menu})
	}
	prefix := v.input.Get("prefix")
	add("Objects", "", "prefix", prefix)
	add("Waits", "graph", "prefix", prefix)
	add("Limiters", "limiters", "prefix", prefix)
	add("Queues", "queues", "prefix", prefix)
	if v.may(rights.Read, rights.All(rights.Session)) || v.rights.MayListOwnSessions(v.User.Principal) {
		add("Sessions", "sessions")
	}
	add("Usage", "usage", "prefix", prefix)
	add("Members", "members")
	add("Activity", "activity")
	return items
}

// Input returns the value of a query parameter, to prefill a form field.
func (v *view) Input(key string) string { return v.input.Get(key) }

// URL returns the address of the page itself.
func (v *view) URL() string { return (&url.URL{Path: v.path, RawQuery: v.input.Encode()}).String() }

// Now returns the time at which the page is made.
func (*view) Now() string { return clockTime(time.Now()) }

func clockTime(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }

// may reports whether the user has a permission. The server checks it again for each call.
func (v *view) may(verb rights.Verb, on rights.Resource) bool {
	if v.rights == nil {
		return true
	}
	allowed, _ := v.rights.Authorize(v.User.Principal, verb, on)
	return allowed
}

func objectResource(kind coordv1.Kind, name string) rights.Resource {
	return rights.Resource{Kind: rights.Kind(kind), Name: name}
}

func sessionResource(id uint64) rights.Resource {
	return rights.Resource{Kind: rights.Session, Name: display.SessionID(id)}
}

// pageURL returns the URL of a page. query consists of alternating keys and values. Empty values are omitted.
func pageURL(page string, query ...string) string {
	values := url.Values{}
	for i := 0; i < len(query); i += 2 {
		if query[i+1] != "" {
			values.Set(query[i], query[i+1])
		}
	}
	return (&url.URL{Path: Path + page, RawQuery: values.Encode()}).String()
}

// objectURL returns the address of an object's page, or "" if the user may not read the object.
func (v *view) objectURL(kind coordv1.Kind, name string) string {
	if name == "" || !v.may(rights.Read, objectResource(kind, name)) {
		return ""
	}
	return pageURL("object", "kind", display.Kind(kind), "name", name)
}

// sessionURL returns the address of a session's page, or "" if the user may not read the session.
func (v *view) sessionURL(id uint64) string {
	if !v.may(rights.Read, sessionResource(id)) {
		return ""
	}
	return pageURL("session", "id", display.SessionID(id))
}

func (v *view) objectLink(kind coordv1.Kind, name string) link {
	return link{display.Sanitize(name), v.objectURL(kind, name)}
}

// clientLink returns a link that shows a client's name and points to its session's page.
func (v *view) clientLink(session uint64, who *coordv1.Who) link {
	return link{shorten(display.Client(session, who, "")), v.clientURL(session, who)}
}

// clientURL is like sessionURL, but also returns the URL if the session belongs to the user's principal and the user
// may list their own sessions.
func (v *view) clientURL(id uint64, who *coordv1.Who) string {
	if v.rights != nil && who.GetPrincipal() == v.User.Principal && v.rights.MayListOwnSessions(v.User.Principal) {
		return pageURL("session", "id", display.SessionID(id))
	}
	return v.sessionURL(id)
}

func (v *view) figureLinks() figure.Links {
	return figure.Links{Object: v.objectURL, Session: v.sessionURL}
}

// shorten truncates client-supplied text for a row of a list.
func shorten(text string) string {
	const most = 160
	if runes := []rune(text); len(runes) > most {
		text = string(runes[:most]) + "…"
	}
	return display.Sanitize(text)
}

// multiline is like display.Sanitize, but keeps line breaks and indentation. Show the result with the template "reason".
func multiline(text string) string {
	lines := strings.Split(strings.TrimSpace(strings.NewReplacer("\r\n", "\n", "\r", "\n", "\t", "    ").Replace(text)), "\n")
	for i, line := range lines {
		lines[i] = display.Sanitize(line)
	}
	return strings.Join(lines, "\n")
}

// excerpt is like multiline, but for a row of a list. It keeps the first two lines and the last, because a stack trace
// has its message at one end or the other.
func excerpt(text string) string {
	lines := strings.Split(multiline(text), "\n")
	if len(lines) > 4 {
		lines = []string{lines[0], lines[1], "…", lines[len(lines)-1]}
	}
	for i, line := range lines {
		lines[i] = shorten(line)
	}
	return strings.Join(lines, "\n")
}

// rowID returns a stable HTML id for a table row. console.js matches rows by id when it updates the page, so that the
// focus stays on the same object when the order changes.
func rowID(parts ...string) string {
	h := fnv.New64a()
	for _, p := range parts {
		h.Write([]byte(p + "\x00"))
	}
	return "r" + strconv.FormatUint(h.Sum64(), 36)
}

// kind returns the kind in the query, or KIND_UNSPECIFIED if there is none.
func (v *view) kind() (coordv1.Kind, error) {
	name := v.input.Get("kind")
	for k := range core.Kinds() {
		if k.String() == name {
			return coordv1.Kind(k), nil
		}
	}
	if name != "" {
		return 0, badInput("There is no kind %q. Choose one from the filter in the object list.", shorten(name))
	}
	return coordv1.Kind_KIND_UNSPECIFIED, nil
}

// sessionID parses the query parameter with the given key as a session id.
func (v *view) sessionID(key string) (uint64, error) {
	id, err := display.ParseSessionID(v.input.Get(key))
	if err != nil {
		return 0, badInput("%q is %v.", shorten(v.input.Get(key)), err)
	}
	return id, nil
}

// offset returns the number of rows that precede the page selected by the "page" query parameter.
func (v *view) offset() (int32, error) { return v.offsetOf("page") }

// offsetOf is like offset, but reads the page number from the query parameter with the given key.
func (v *view) offsetOf(key string) (int32, error) {
	n, err := strconv.ParseInt(cmp.Or(v.input.Get(key), "1"), 10, 32)
	if err != nil || n < 1 || n > math.MaxInt32/pageSize {
		return 0, badInput("There is no page %q. Page numbers start at 1.", shorten(v.input.Get(key)))
	}
	return int32(n-1) * pageSize, nil
}

// A pager holds the range of rows on the current page of a list, and the URLs of the other pages.
type pager struct {
	From, To, Total             int64 // From is greater than To if the page is past the end of the list
	First, Previous, Next, Last string
	IDPrefix                    string // keeps the HTML ids unique if a page has a second pager
}

// newPager returns the pager for a list with the given total number of rows, or nil if all rows are on this page.
func (v *view) newPager(offset int32, rows int, total int64) *pager {
	return v.newPagerOf("page", offset, rows, total)
}

// newPagerOf is like newPager, but uses the query parameter with the given key for the page number.
func (v *view) newPagerOf(key string, offset int32, rows int, total int64) *pager {
	if offset == 0 && int64(rows) >= total {
		return nil
	}
	at, last := int64(offset/pageSize)+1, max(1, (total+pageSize-1)/pageSize)
	to := func(page int64) string {
		query := maps.Clone(v.input)
		query.Set(key, strconv.FormatInt(page, 10))
		return (&url.URL{Path: v.path, RawQuery: query.Encode()}).String()
	}
	p := &pager{From: int64(offset) + 1, To: int64(offset) + int64(rows), Total: total}
	if key != "page" {
		p.IDPrefix = key + "-"
	}
	if at > 1 {
		p.First, p.Previous = to(1), to(min(at-1, last))
	}
	if at < last {
		p.Next, p.Last = to(at+1), to(last)
	}
	return p
}
