package session

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// This file counts sessions to their clients (rule Q1).

// SetLedger replaces the ledger that counts the sessions. A copy shares it until it gets its own.
func (t *Table) SetLedger(l *quota.Ledger) { t.ledger = l }

// charge counts a session that opens (n is 1) or ends (n is -1).
func (t *Table) charge(l *Lease, n int64) {
	c := l.charge()
	t.ledger.Add(c.Client, c.Resource, n)
}

// Charges passes to add what each live session counts to its client.
func (t *Table) Charges(add func(quota.Charge)) {
	for _, st := range t.Sessions() {
		if !st.Ended {
			add(st.lease.charge())
		}
	}
}

// Client returns the client to which a session counts. The session may have ended.
func (t *Table) Client(s core.SessionID) quota.Client {
	if c := t.slot(s); c.session == s && s != 0 {
		return c.state.lease.charge().Client
	}
	l, _ := t.Lease(s)
	return l.charge().Client
}

// Clients yields the sessions from the given one on, including those that have ended, with their clients.
// The table may change meanwhile.
func (t *Table) Clients(from core.SessionID) iter.Seq2[core.SessionID, quota.Client] {
	return func(yield func(core.SessionID, quota.Client) bool) {
		for s, l := range t.leases.From(sessionKey(from)) {
			if !yield(core.SessionID(s), l.charge().Client) {
				return
			}
		}
	}
}
