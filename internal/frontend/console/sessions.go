package console

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/server/rights"
)

// A sessionList is one page of a list of sessions.
type sessionList struct {
	Rows  []sessionRow
	Total int64
	Pager *pager
	Own   bool // the user may list only the sessions of its principal
}

// A sessionRow is a session in a list.
type sessionRow struct {
	ID           link
	Client       string
	Holds, Waits int64
	Remaining    string // time left on the lease; empty for a Redis key without a TTL
	TTL          string
	Late         bool // the lease renewal is overdue
	Revoked      bool
	RevokeURL    string
}

// A sessionPage shows one session.
type sessionPage struct {
	sessionRow
	Metadata []fact
	Objects  *objectList // the objects that it holds or waits for; nil if the user may not list them
	Partial  bool        // the user may list only some objects
}

func (c *Console) loadSessions(ctx context.Context, v *view) error {
	offset, err := v.offset()
	if err != nil {
		return err
	}
	req := &coordv1.SearchSessionsRequest{
		Contains: strings.TrimSpace(v.input.Get("q")), Principal: strings.TrimSpace(v.input.Get("principal")), Offset: offset, Limit: pageSize,
	}
	req.Own = req.GetPrincipal() == "" && !v.may(rights.Read, rights.All(rights.Session))
	r, err := c.overview.SearchSessions(ctx, req)
	if err != nil {
		return err
	}
	list := &sessionList{Own: req.GetOwn(), Total: r.GetTotal(), Pager: v.newPager(offset, len(r.GetSessions()), r.GetTotal())}
	for _, s := range r.GetSessions() {
		list.Rows = append(list.Rows, v.newSessionRow(s))
	}
	v.Content = list
	return nil
}

func (v *view) newSessionRow(s *coordv1.Session) sessionRow {
	id, ttl, remaining := s.GetSessionId(), s.GetTtl().AsDuration(), s.GetRemaining().AsDuration()
	row := sessionRow{
		ID: link{display.SessionID(id), v.clientURL(id, s.GetWho())}, Client: shorten(display.Client(id, s.GetWho(), "")),
		Holds: s.GetHolds(), Waits: s.GetWaits(), Revoked: s.GetRevoked(),
	}
	if ttl > 0 {
		row.Remaining, row.TTL = display.Duration(remaining), display.Duration(ttl)
		row.Late = display.SessionMayBeDead(s) && !display.LooksLikeRedis(s.GetWho())
	}
	if v.may(rights.Admin, sessionResource(id)) {
		row.RevokeURL = pageURL("revoke", "id", row.ID.Text)
	}
	return row
}

func (c *Console) loadSession(ctx context.Context, v *view) error {
	id, err := v.sessionID("id")
	if err != nil {
		return err
	}
	v.Title = "Session " + display.SessionID(id)
	v.Content, err = c.describeSession(ctx, v, id)
	return err
}

// describeSession returns the page for a session, including the objects that the session holds or waits for.
func (c *Console) describeSession(ctx context.Context, v *view, id uint64) (*sessionPage, error) {
	own := !v.may(rights.Read, sessionResource(id))
	r, err := c.overview.SearchSessions(ctx, &coordv1.SearchSessionsRequest{SessionId: id, Own: own})
	// The session may belong to another principal. Search again without Own, so that the server's error names the
	// missing permission.
	if err == nil && own && r.GetTotal() == 0 {
		r, err = c.overview.SearchSessions(ctx, &coordv1.SearchSessionsRequest{SessionId: id})
	}
	if err != nil {
		return nil, err
	}
	if len(r.GetSessions()) == 0 {
		return nil, &problem{http.StatusNotFound, "The session has ended", "Session " + display.SessionID(id) + " was not found in the cluster."}
	}
	s := r.GetSessions()[0]
	page := &sessionPage{sessionRow: v.newSessionRow(s)}
	metadata := s.GetWho().GetMetadata()
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		page.Metadata = append(page.Metadata, fact{display.Sanitize(key), link{Text: display.Sanitize(metadata[key])}})
	}
	if parts := v.readableParts(scope{}); len(parts) > 0 {
		page.Partial = parts[0] != scope{}
		page.Objects, err = c.listObjects(ctx, v, &coordv1.SearchObjectsRequest{Kind: parts[0].kind, Prefix: parts[0].prefix, SessionId: id})
	}
	return page, err
}
