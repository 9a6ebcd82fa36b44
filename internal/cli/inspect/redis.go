package inspect

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// This file formats Redis clients. A Redis client's session represents one key, or one place in a queue.
// Such a session is never renewed, and its client is not notified if it is revoked.

// leaseCell formats d, the TTL or remaining time of p's lease, for a table cell. If p has no lease, the
// cell says why.
func leaseCell(p *coordv1.Party, d time.Duration) string {
	switch {
	case display.HasLease(p):
		return display.Duration(d)
	case p.GetPolling():
		return "polling"
	}
	return "no TTL"
}

// renewedCell formats the time since the last lease renewal for a table cell.
func renewedCell(p *coordv1.Party) string {
	if p.GetRedis() {
		return "-"
	}
	return display.Duration(p.GetRenewed().AsDuration()) + " ago"
}

// addKeyAdvice says what the user can do about a Redis client that holds a lock.
func (e *explainer) addKeyAdvice(x *explanation, p *coordv1.Party) {
	switch {
	case p.GetPolling():
		x.addf("Wait: the lock will be acquired or passed to the next waiter within a second.")
	case !display.HasLease(p):
		x.Command = withNow(e.revokeCommand(p.GetSessionId()))
		x.addf("Wait for the client to release the key, or delete it immediately, even if the holder is still writing: %s", x.Command)
	default:
		x.Command = e.revokeCommand(p.GetSessionId())
		x.addf("Wait, or revoke the key: %s", x.Command)
		x.addf("A revoked key cannot be extended, so the lock is released when the key expires. Add --now to release the lock immediately, even if the holder is still writing.")
	}
}

// isUnlisted reports whether a session is missing from the session list, as the sessions of Redis clients
// are. It returns false if the cluster does not respond within half of --timeout.
func isUnlisted(ctx context.Context, a *app.App, action string, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(a.Timeout)/2)
	defer cancel()
	list, own, err := fetchSessions(ctx, a, action, "")
	return err == nil && !own && !slices.ContainsFunc(list.GetSessions(), func(s *coordv1.Session) bool { return s.GetSessionId() == id })
}
