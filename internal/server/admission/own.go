package admission

import (
	"context"

	coordv1 "coordd.dev/api/coord/v1"
)

// A SessionsRequest asks for all sessions, or for those of one principal.
type SessionsRequest interface {
	GetPrincipal() string
	GetOwn() bool
}

// PrincipalFilter returns the principal whose sessions a request asks for. ok is false if it asks for all.
func PrincipalFilter(ctx context.Context, req SessionsRequest) (principal string, ok bool) {
	if req.GetOwn() {
		return PrincipalOf(ctx), true
	}
	return req.GetPrincipal(), req.GetPrincipal() != ""
}

// isAboutCaller reports whether a request only reads the caller's own rights, usage or sessions. Such a request does
// not need an allow rule in the credentials file.
func (c *Controller) isAboutCaller(ctx context.Context, req any) bool {
	ownSessions := func(r SessionsRequest) bool {
		principal, ok := PrincipalFilter(ctx, r)
		return ok && principal == PrincipalOf(ctx) && c.cfg.Rights != nil && c.cfg.Rights.MayListOwnSessions(principal)
	}
	switch r := req.(type) {
	case *coordv1.CheckRightRequest:
		return r.GetPrincipal() == "" || r.GetPrincipal() == PrincipalOf(ctx)
	case *coordv1.GetUsageRequest: // the response includes other clients only if SeesAllClients is true
		return r.GetHost() == "" && (r.GetPrincipal() == "" || r.GetPrincipal() == PrincipalOf(ctx))
	case *coordv1.ListSessionsRequest:
		return ownSessions(r)
	case *coordv1.SearchSessionsRequest:
		return ownSessions(r)
	}
	return false
}
