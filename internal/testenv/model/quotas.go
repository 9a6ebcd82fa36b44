package model

import (
	"cmp"
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of quotas (rules Q1 to Q7). It has no counters: every check recounts all usage.
// Tests are too small to reach a default limit, so the model knows only configured ones.

type quotaState struct {
	quotas  map[quota.Client]quota.Quota
	caller  quota.Client // of the current op
	refusal string       // the encoded limit that the current op last exceeded
}

// A Usage contains the usage of each client and of quota.Cluster.
type Usage map[quota.Client]quota.Amounts

func (u Usage) add(c quota.Client, r quota.Resource, n int) {
	for _, c := range []quota.Client{c, quota.Cluster} {
		amounts := u[c]
		amounts[r] += int64(n)
		u[c] = amounts
	}
}

func elementSize(value string) int { return len(value) + 128 }

func entrySize(key, value string) int { return len(key) + len(value) + 256 }

// Usage counts what each client uses.
func (m *Model) Usage() Usage {
	u := Usage{}
	for _, s := range m.Sessions {
		switch {
		case s.HasEnded:
		case s.Key != nil:
			u.add(s.client, quota.RedisKeys, 1)
		default:
			u.add(s.client, quota.Sessions, 1)
		}
	}
	for _, c := range m.Calls {
		u.addCall(c)
	}
	u.addLatches(&m.latches)
	u.addObjects(m)
	u.addResults(m)
	return u
}

func (u Usage) addCall(c *Call) {
	client := c.Session.client
	if c.State == Parked {
		u.add(client, quota.Waits, len(c.Arms))
		u.add(client, quota.WaitingBytes, valueSize(c.Arms)+len(c.signal))
		u.add(client, quota.NamedHolds, len(c.namedHolds))
	}
	for _, a := range c.Arms {
		switch {
		case c.State != Held:
		case a.On.Kind == core.Lock, isSemaphore(a):
			u.add(client, quota.Holds, 1)
			u.add(client, quota.SlotRanges, len(c.SlotRanges(a)))
		case isElection(a):
			u.add(client, quota.Leaderships, 1)
		case a.On.Kind == core.Once:
			u.add(client, quota.Onces, 1)
		}
	}
}

func valueSize(arms []core.Arm) (n int) {
	for _, a := range arms {
		n += len(a.Value)
	}
	return n
}

func (u Usage) addLatches(l *latches) {
	for i, a := range l.added {
		if slices.Index(l.added, a) == i {
			u.add(a.s.client, quota.WaitGroups, 1)
		}
	}
	for _, owner := range l.cutGroups {
		u.add(owner, quota.WaitGroups, 1)
	}
	for _, d := range l.doneOnces {
		u.add(d.owner, quota.Onces, 1)
		u.add(d.owner, quota.OnceBytes, len(d.data))
	}
}

func (u Usage) addObjects(m *Model) {
	for _, l := range m.Semaphores {
		u.add(l.owner, quota.Semaphores, 1)
	}
	for _, l := range m.Limiters {
		u.add(l.owner, quota.Limiters, 1)
		for _, r := range l.Reservations {
			u.add(r.owner, quota.Reservations, 1)
		}
	}
	for _, h := range m.maps {
		u.add(h.owner, quota.Maps, 1)
		for _, p := range h.pairs {
			u.add(p.owner, quota.MapBytes, entrySize(p.key, p.value))
		}
	}
	for _, ch := range m.Channels {
		u.add(ch.owner, quota.Channels, 1)
		for _, e := range ch.Elements {
			dead := cmp.Or(e.Dead, &core.DeadLetter{})
			u.add(e.owner, quota.ChannelBytes, elementSize(e.Value+dead.Channel+dead.Reason))
		}
	}
}

// exceeded returns the limit that keeps a client's usage from growing by own and the cluster's by
// total, or the zero Usage.
func (m *Model) exceeded(c quota.Client, r quota.Resource, own, total int) quota.Usage {
	return m.exceededBeyond(0, c, r, own, total)
}

// exceededBeyond is like exceeded for a call that has an overdraft.
func (m *Model) exceededBeyond(overdraft int64, c quota.Client, r quota.Resource, own, total int) quota.Usage {
	cluster := cmp.Or(m.quotas[quota.Cluster].Limits[r], never)
	limit := cmp.Or(m.quotas[c].Limits[r], cluster-cluster/2)
	if limit == never/2 {
		return quota.Usage{}
	}
	u := m.Usage()
	ownAfter, free := u[c][r]+int64(own), cluster+overdraft-u[quota.Cluster][r]-int64(total)
	switch {
	case own > 0 && ownAfter > limit+overdraft:
		m.reached[fmt.Sprint("over the quota for ", r)]++
		return quota.Usage{Client: c, Resource: r, Used: u[c][r], Limit: limit}
	case free >= cluster/10, own <= 0:
	case total <= 0:
		m.reached["replaced a record in a full cluster"]++
	case r == quota.Sessions && m.quotas[c].Admin:
		m.reached["an administrator's session in a full cluster"]++
	case free >= 0 && 100*ownAfter <= cluster:
		m.reached["a small client used the reserve"]++
	default:
		m.reached[fmt.Sprintf("over the cluster limit, reserve left %v", free >= 0)]++
		return quota.Usage{Client: quota.Cluster, Resource: r, Used: u[quota.Cluster][r], Limit: cluster}
	}
	return quota.Usage{}
}

// lacks returns the limit that keeps the caller from using n more of a resource, or 0.
func (m *Model) lacks(r quota.Resource, n int) int64 { return m.lacksToReplace(r, n, m.caller, 0) }

// lacksToReplace is like lacks for a call that also removes a record of the given owner and size.
func (m *Model) lacksToReplace(r quota.Resource, n int, owner quota.Client, size int) int64 {
	own := n
	if owner == m.caller {
		own -= size
	}
	u := m.exceeded(m.caller, r, own, n-size)
	if u.Limit != 0 {
		m.refusal = u.Encode()
	}
	return u.Limit
}

// lacksOne returns the first limit that keeps the caller from using one more of each resource, or 0.
func (m *Model) lacksOne(resources ...quota.Resource) int64 {
	for _, r := range resources {
		if limit := m.lacks(r, 1); limit != 0 {
			return limit
		}
	}
	return 0
}

// limited converts a result of lacks to a code and its value.
func limited(limit int64) (core.Code, int64) {
	if limit == 0 {
		return 0, 0
	}
	return core.Limit, limit
}

func overLimit(limit int64) result { return result{code: core.Limit, value: limit} }

// rejectedBy rejects an op unless limit is 0, and reports whether it did.
func (m *Model) rejectedBy(s *Session, op *machine.Op, limit int64) bool {
	if limit != 0 {
		m.answer(s, op.Seq, core.Limit, limit)
	}
	return limit != 0
}

// lacksForWaiter checks one more waiting call, and applies the overdraft for jobs (rule Q7).
func (m *Model) lacksForWaiter(arms []core.Arm, namesHolds bool) int64 {
	jobs := m.jobsOfCaller()
	if m.Version < 12 || slices.ContainsFunc(arms, func(a core.Arm) bool { return a.Ack }) {
		jobs = 0
	}
	if u := m.exceededBeyond(jobs, m.caller, quota.Waits, 1, 1); u.Limit != 0 {
		m.reachedIf(jobs > 0, "over the overdraft of waits")
		m.refusal = u.Encode()
		return u.Limit
	}
	m.reachedIf(jobs > 0 && m.exceeded(m.caller, quota.Waits, 1, 1).Limit != 0, "within the overdraft of waits")
	if namesHolds {
		return m.lacksOne(quota.NamedHolds)
	}
	return 0
}

func (m *Model) jobsOfCaller() (n int64) {
	for _, ch := range m.Channels {
		n += int64(len(ch.where(func(e *Element) bool { return e.holder != nil && e.holder.Session.client == m.caller })))
	}
	return n
}

// lacksToPark checks a call that has to wait, and would keep the given holds.
func (m *Model) lacksToPark(arms []core.Arm, holds []core.ID) int64 {
	if limit := m.lacksForWaiter(arms, len(holds) > 0); limit != 0 {
		return limit
	}
	return m.lacks(quota.WaitingBytes, valueSize(arms))
}

func (m *Model) lacksToRun(once core.Object) int64 {
	if m.resultOf(once) != nil || m.holderOf(once) != nil {
		return 0
	}
	if limit := m.lacksOne(quota.Onces); limit != 0 {
		return limit
	}
	return m.lacks(quota.OnceBytes, 65536)
}

func (m *Model) lacksToAdd(s *Session, on core.Object) int64 {
	if slices.ContainsFunc(m.added, func(a task) bool { return a.on == on && a.s == s }) {
		return 0
	}
	return m.lacksToReplace(quota.WaitGroups, 1, m.cutGroups[on], int(boolValue(m.Version < 12 && m.isCut(on) && m.Count(on) == 0)))
}

func (m *Model) lacksToStore(on core.Object, key, value string) int64 {
	h := m.FindMap(on)
	if h == nil {
		if limit := m.lacksOne(quota.Maps); limit != 0 {
			return limit
		}
	}
	if i := h.find(key); i >= 0 {
		return m.lacksToReplace(quota.MapBytes, entrySize(key, value), h.pairs[i].owner, entrySize(key, h.pairs[i].value))
	}
	return m.lacks(quota.MapBytes, entrySize(key, value))
}

// lacksForChannel checks an arm that might store an element or create its channel.
func (m *Model) lacksForChannel(a core.Arm) int64 {
	ch := m.FindChannel(a.On)
	if to := cmp.Or(ch, &Channel{Capacity: a.Limit}); a.Side == core.SideSend && to.Capacity != 0 && !to.Closed {
		if limit := m.lacksToSend(to, elementSize(a.Value)); limit != 0 {
			return limit
		}
	}
	if ch == nil && a.Limit >= 0 {
		return m.lacksOne(quota.Channels)
	}
	return 0
}

// lacksToSend checks an element of the given size, and applies the overdraft for jobs (rule Q7).
func (m *Model) lacksToSend(to *Channel, size int) int64 {
	if m.jobsOfCaller() == 0 {
		return m.lacks(quota.ChannelBytes, size)
	}
	const r = quota.ChannelBytes
	cluster := cmp.Or(m.quotas[quota.Cluster].Limits[r], never)
	limit := cmp.Or(m.quotas[m.caller].Limits[r], cluster-cluster/2)
	u := m.Usage()
	fits := func(used, limit, overdraft int64) bool {
		if len(to.Elements) == 0 {
			return used <= limit+overdraft
		}
		return used+int64(size) <= limit || used+int64(size)+to.bytes()+128*int64(len(to.Elements)) <= limit+overdraft
	}
	available := cluster
	if u[m.caller][r]+int64(size) > cluster/100 {
		available -= cluster / 10
	}
	over := quota.Usage{Client: m.caller, Resource: r, Used: u[m.caller][r], Limit: limit}
	if fits(over.Used, limit, limit/10) {
		over = quota.Usage{Client: quota.Cluster, Resource: r, Used: u[quota.Cluster][r], Limit: cluster}
		if fits(over.Used, available, cluster/20) {
			return 0
		}
	}
	m.refusal = over.Encode()
	return over.Limit
}

// checkKeyQuotas checks whether a Redis client may have n more keys or places.
func (m *Model) checkKeyQuotas(op *keyop.Op, n int) keyop.Result {
	if u := m.exceeded(quota.Client(op.Client), quota.RedisKeys, n, n); u.Limit != 0 {
		return keyop.Result{Status: keyop.OverQuota, Limit: u.Encode()}
	}
	if u := m.exceeded(quota.Client(op.Client), quota.Holds, min(n, 1), min(n, 1)); u.Limit != 0 {
		return keyop.Result{Status: keyop.ClusterIsFull, Limit: u.Encode()}
	}
	return keyop.Result{Status: keyop.OK}
}

// countImmediate records whether a call that did not have to wait was close to being rejected.
func (m *Model) countImmediate(c *Call) {
	if len(c.overQuota) > 0 {
		m.reached["a select skipped an arm over its quota"]++
	}
	if limit := m.quotas[m.caller].Limits[quota.Waits]; limit != 0 && m.Usage()[m.caller][quota.Waits] >= limit {
		m.reached["proceeded at the quota for waits"]++
	}
}
