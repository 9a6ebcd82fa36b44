package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
)

// This file connects the tables to the ledger, which tracks each client's usage (rules Q1 to Q4).

// SetQuota replaces the quota of a client, or of quota.Cluster.
type SetQuota struct {
	Client quota.Client
	Quota  quota.Quota
}

func (*SetQuota) command() {}

func (m *Machine) setQuota(c *SetQuota) core.Code {
	if m.version < core.VersionOfQuotas {
		return core.Invalid
	}
	before := m.ledger.Usage(c.Client, quota.ChannelBytes).Limit
	m.ledger.SetQuota(c.Client, c.Quota)
	if m.version >= core.VersionOfBacklogs && m.ledger.Usage(c.Client, quota.ChannelBytes).Limit > before {
		m.channelLimitsRaised()
	}
	return core.Done
}

// SetChannelLimit sets the size that the nodes have room for in one channel (rule E7).
type SetChannelLimit struct{ Size int64 }

func (*SetChannelLimit) command() {}

func (m *Machine) setChannelLimit(c *SetChannelLimit) core.Code {
	if m.version < core.VersionOfBacklogs {
		return core.Invalid
	}
	m.channels.SetClusterLimit(c.Size)
	m.channelLimitsRaised()
	return core.Done
}

// ChannelLimit returns the size from the last SetChannelLimit, or 0.
func (m *Machine) ChannelLimit() int64 { return m.channels.ClusterLimit() }

// channelLimitsRaised retries the senders and dead letters that are waiting for room in any channel.
func (m *Machine) channelLimitsRaised() {
	for on, ok := m.queues.NextObject(core.Object{Kind: core.Channel}); ok && on.Kind == core.Channel; on, ok = m.queues.NextObject(on.Next()) {
		m.markRunnable(on, core.SideSend)
	}
	for _, on := range m.channels.Awaited() {
		m.markChanged(on)
	}
}

// A countedTable is a table whose records are charged to the ledger.
type countedTable interface {
	SetLedger(*quota.Ledger)

	// Charges calls add with each record's charge. The ledger holds the sum of these charges.
	Charges(add func(quota.Charge))
}

func (m *Machine) countedTables() []countedTable {
	return []countedTable{&m.sessions, &m.queues, &m.locks, &m.elections, &m.waitGroups, &m.onces, &m.maps, &m.channels, &m.limiters}
}

// useLedger makes all tables charge their records to l.
func (m *Machine) useLedger(l *quota.Ledger) {
	m.ledger = l
	l.SetSessions(&m.sessions)
	for _, t := range m.countedTables() {
		t.SetLedger(l)
	}
}

// The charges method calls add to report the quota usage of every record.
func (m *Machine) charges(add func(quota.Charge)) {
	for _, t := range m.countedTables() {
		t.Charges(add)
	}
}

// admitSession returns the client to charge for a new session. If that client may not open another
// session, admitSession also returns an encoded quota.Usage that describes the exceeded limit.
func (m *Machine) admitSession(c quota.Client) (_ quota.Client, limit string) {
	if m.version < core.VersionOfQuotas {
		c = quota.Nobody
	}
	if u, exceeds := m.ledger.Exceeds(c, quota.Sessions, 1); exceeds {
		return c, u.Encode()
	}
	return c, ""
}

// answerLimit rejects a call that exceeds a limit. If the limit is a quota, the outcome's data is the
// encoded quota.Usage. Before core.VersionOfQuotas, this data is sent but not stored for retries.
func (m *Machine) answerLimit(id core.ID, limit int64) {
	r := session.StoredResult{Code: core.Limit, Value: limit}
	usage := m.ledger.Refusal()
	if m.version >= core.VersionOfQuotas {
		r.Data = usage
	}
	m.answerResult(id, r)
	m.events[len(m.events)-1].Data = usage
}

// Ledger returns an O(1) copy of all clients' usage and quotas, which another goroutine may read.
func (m *Machine) Ledger() *quota.Ledger {
	l := m.ledger.Copy()
	l.SetSessions(nil)
	return l
}
