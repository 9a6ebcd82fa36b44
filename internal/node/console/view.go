package console

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math"
	"net/url"
	"strconv"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/humanize"
	"coordd.dev/internal/node/console/figure"
	"coordd.dev/internal/node/console/signin"
	"coordd.dev/internal/server/rights"
)

// pageSize is the number of rows on one page of a list.
const pageSize = 50

// noMenuItem is the menu item of pages that belong to none.
const noMenuItem = "-"

// A view is a request together with what its template shows.
type view struct {
	NodeName string
	User     *signin.User
	SignedIn bool
	Title    string
	Live     bool
	Cluster  *clusterSummary // nil if the node cannot tell
	Content  any             // of the page's own type; not shown if there is a Problem
	Problem  *problem

	rights *rights.Rights // nil allows everything
	path   string
	input  url.Values // the query, which names what the page is about
	form   url.Values // of a POST; it has the choices of the user, which a link must not be able to make
	from   string     // address of the browser
	menu   string
	idle   time.Duration // for which the page waited for other nodes
	scope  *scope        // of a list, once it is known
}

// A link is an element of a page that leads to another one. Without a URL it is only text.
type link struct{ Text, URL string }

// A menuItem is a link in the header.
type menuItem struct {
	link
	Current bool
}

// Menu returns the links to the main pages. Those to lists of objects keep the prefix that the user chose.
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

// Input returns a value of the query, for the fields of forms.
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
	return rights.Resource{Kind: rights.Session, Name: humanize.SessionID(id)}
}

// pageURL returns the address of a page. query has keys and values in turn; empty values are left out.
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
	return pageURL("object", "kind", humanize.Kind(kind), "name", name)
}

// sessionURL returns the address of a session's page, or "" if the user may not read the session.
func (v *view) sessionURL(id uint64) string {
	if !v.may(rights.Read, sessionResource(id)) {
		return ""
	}
	return pageURL("session", "id", humanize.SessionID(id))
}

func (v *view) objectLink(kind coordv1.Kind, name string) link {
	return link{humanize.Sanitize(name), v.objectURL(kind, name)}
}

// clientLink names a client, and leads to its session.
func (v *view) clientLink(session uint64, who *coordv1.Who) link {
	return link{shorten(humanize.Client(session, who, "")), v.clientURL(session, who)}
}

// clientURL is sessionURL for a session that may be one of the user's own.
func (v *view) clientURL(id uint64, who *coordv1.Who) string {
	if v.rights != nil && who.GetPrincipal() == v.User.Principal && v.rights.MayListOwnSessions(v.User.Principal) {
		return pageURL("session", "id", humanize.SessionID(id))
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
	return humanize.Sanitize(text)
}

// rowID returns the id of a row's element. The script moves a row with its id, so that the focus stays on
// the same object when the order changes.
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

// sessionID returns the id of a session in the query.
func (v *view) sessionID(key string) (uint64, error) {
	id, err := humanize.ParseSessionID(v.input.Get(key))
	if err != nil {
		return 0, badInput("%q is %v.", shorten(v.input.Get(key)), err)
	}
	return id, nil
}

// offset returns the number of rows before the page that the query names.
func (v *view) offset() (int32, error) { return v.offsetOf("page") }

// offsetOf is offset for the list whose page has this key in the query.
func (v *view) offsetOf(key string) (int32, error) {
	n, err := strconv.ParseInt(cmp.Or(v.input.Get(key), "1"), 10, 32)
	if err != nil || n < 1 || n > math.MaxInt32/pageSize {
		return 0, badInput("There is no page %q. Page numbers start at 1.", shorten(v.input.Get(key)))
	}
	return int32(n-1) * pageSize, nil
}

// A pager says which rows of a list a page has, and leads to the other pages.
type pager struct {
	From, To, Total             int64 // From is above To if the page is beyond the end
	First, Previous, Next, Last string
	IDPrefix                    string // for the elements of a second pager
}

// newPager returns the pager for a list of total rows, or nil if they all are on this page.
func (v *view) newPager(offset int32, rows int, total int64) *pager {
	return v.newPagerOf("page", offset, rows, total)
}

// newPagerOf is newPager for the list whose page has this key in the query.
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
