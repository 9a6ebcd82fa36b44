package session

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// This file charges sessions to their clients' quotas (rule Q1).

// SetLedger sets the ledger that tracks and enforces quotas for sessions. A copy made by Copy shares
// the ledger until SetLedger is called on the copy.
func (t *Table) SetLedger(l *quota.Ledger) { t.ledger = l }

// charge updates quota usage when a session opens (n is 1) or ends (n is -1).
func (t *Table) charge(l *Lease, n int64) {
	c := l.charge()
	t.ledger.Add(c.Client, c.Resource, n)
}

// Charges calls add to report the quota usage of each live session, request ID and stored value.
func (t *Table) Charges(add func(quota.Charge)) {
	for _, st := range t.Sessions() {
		if !st.Ended {
			add(st.lease.charge())
		}
	}
	for id := range t.requests.ids.All() {
		add(quota.Charge{Client: t.Client(id.Session), Resource: quota.RequestIDs, N: 1})
	}
	t.dataCharges(add)
}

// Client returns the client that a session is charged to, even if the session has ended.
func (t *Table) Client(s core.SessionID) quota.Client {
	if c := t.slot(s); c.session == s && s != 0 {
		return c.state.lease.charge().Client
	}
	l, _ := t.Lease(s)
	return l.charge().Client
}

// Clients yields each session and its client, starting at the given session ID. Sessions that have
// ended are included. It is safe to modify the table during iteration.
func (t *Table) Clients(from core.SessionID) iter.Seq2[core.SessionID, quota.Client] {
	return func(yield func(core.SessionID, quota.Client) bool) {
		for s, l := range t.leases.From(sessionKey(from)) {
			if !yield(core.SessionID(s), l.charge().Client) {
				return
			}
		}
	}
}
