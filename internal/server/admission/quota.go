package admission

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/apierror"
)

// A Quota limits how much of a node one client may use. A client is a principal if access control is enabled, and
// otherwise a host. Programs on the node's own host are not counted.
//
// The limits do not depend on free capacity, so a client is always rejected at the same point, and never loses
// anything when other clients arrive. Package capacity limits all clients together.
//
// Each node counts only the clients that are connected to it. The leader does not count forwarded calls again, so a
// client that connects to n nodes can use n times its quota on the leader. The state machine enforces the
// cluster-wide quotas.
type Quota struct {
	Streams int // session streams, and separately AwaitLeader calls; default 8,192
	Calls   int // unary calls, including those that wait; default 4,096
	Watches int // watches and other streams; default 1,024

	// Opens is the number of sessions that a client may open per second, and Burst is the size of that token bucket. The
	// defaults are 500 and 2,000.
	Opens, Burst int

	// Room is how many streams fit in the node's memory. It raises the defaults of Streams, Calls, Watches
	// and Burst, because a whole fleet usually shares one principal.
	Room int
}

// MaxOpen returns the highest of the limits on open streams and calls.
func (q Quota) MaxOpen() int {
	q = q.withDefaults()
	return max(q.Streams, q.Calls, q.Watches)
}

func (q Quota) withDefaults() Quota {
	const (
		defaultStreams = 8_192
		defaultCalls   = 4_096
		defaultWatches = 1_024
		defaultBurst   = 2_000
		defaultOpens   = 500
	)
	room := min(q.Room, quota.SessionShare)
	q.Streams = cmp.Or(q.Streams, max(defaultStreams, room))
	q.Calls = cmp.Or(q.Calls, max(defaultCalls, room))
	q.Watches = cmp.Or(q.Watches, max(defaultWatches, room))
	q.Burst = cmp.Or(q.Burst, max(defaultBurst, room))
	q.Opens = cmp.Or(q.Opens, defaultOpens) // limits CPU time, so it does not scale with memory
	return q
}

// A usageKind is a resource with a per-client quota.
type usageKind uint8

const (
	usageStreams usageKind = iota
	usageCalls
	usageWatches
	usageAwaitLeader
	usagePending // bytes waiting to be committed
	numUsageKinds
)

// A nodeUsage tracks one client's usage of this node's quotas.
type nodeUsage struct {
	open  [numUsageKinds]int
	opens float64 // token bucket: the number of sessions that the client may open, as of asOf
	asOf  time.Time
	quota *Quota

	refusals    int // rejections in the current interval; see RefusalDelay
	intervalEnd time.Time
}

// refill adds the tokens for opening sessions that have accrued since asOf.
func (u *nodeUsage) refill(now time.Time) {
	u.opens = min(float64(u.quota.Burst), u.opens+now.Sub(u.asOf).Seconds()*float64(u.quota.Opens))
	u.asOf = now
}

// idle reports whether the usage equals that of a new client. An idle entry can be removed from the table.
func (u *nodeUsage) idle(now time.Time) bool {
	if u.open != [numUsageKinds]int{} {
		return false
	}
	u.refill(now)
	return u.opens == float64(u.quota.Burst)
}

// A quotaTable tracks the usage of all of a node's clients.
type quotaTable struct {
	quota    Quota
	logger   *slog.Logger
	refusals *telemetry.Refusals

	mu        sync.Mutex
	usages    map[quota.Client]*nodeUsage
	sweepSize int       // the table size at which idle usages are removed
	warned    time.Time // when a warning about rejections was last logged
	refused   int       // calls rejected since that warning
}

func newQuotaTable(limits Quota, logger *slog.Logger, refusals *telemetry.Refusals) *quotaTable {
	return &quotaTable{
		quota: limits.withDefaults(), logger: logger, refusals: refusals,
		usages: make(map[quota.Client]*nodeUsage), sweepSize: minSweepSize,
	}
}

// minSweepSize is the minimum size that a quotaTable must reach before its idle entries are removed.
const minSweepSize = 1_024

// of returns a client's usage, creating an entry if necessary. The caller must hold mu.
func (q *quotaTable) of(client quota.Client) *nodeUsage {
	if found, ok := q.usages[client]; ok {
		return found
	}
	now := time.Now()
	if len(q.usages) >= q.sweepSize {
		for key, old := range q.usages { // order-free: each is checked by itself
			if old.idle(now) {
				delete(q.usages, key)
			}
		}
		q.sweepSize = max(minSweepSize, 2*len(q.usages))
	}
	made := &nodeUsage{opens: float64(q.quota.Burst), asOf: now, quota: &q.quota}
	q.usages[client] = made
	return made
}

// acquire increments the client's usage, or returns false if it has reached the limit.
func (q *quotaTable) acquire(client quota.Client, r usageKind, limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.of(client).open[r] >= limit {
		if r == usageCalls {
			q.refuse(client, telemetry.LimitCalls)
		} else {
			q.refuse(client, telemetry.LimitStreams)
		}
		return false
	}
	q.usages[client].open[r]++
	return true
}

func (q *quotaTable) release(client quota.Client, r usageKind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.usages[client].open[r]--
}

// openSession counts a new session, or returns false if the client is opening sessions too quickly.
func (q *quotaTable) openSession(client quota.Client) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	of := q.of(client)
	of.refill(time.Now())
	if of.opens < 1 {
		q.refuse(client, telemetry.LimitSessions)
		return false
	}
	of.opens--
	return true
}

// refuse counts a rejection, and logs a warning at most once per warnInterval. The caller must hold mu.
func (q *quotaTable) refuse(client quota.Client, limit telemetry.Limit) {
	q.refusals.Add(limit, 1)
	q.refused++
	if now := time.Now(); now.Sub(q.warned) >= warnInterval {
		has := q.usages[client]
		q.logger.Warn("rejected a client that exceeded its quota", "client", string(client),
			"streams", has.open[usageStreams], "calls", has.open[usageCalls], "watches", has.open[usageWatches], "refused", q.refused)
		q.warned, q.refused = now, 0
	}
}

// NodeWarnings returns a warning for each of this node's quotas that a client has used to 80%. It checks only the
// given client, or all clients for quota.Nobody.
func (c *Controller) NodeWarnings(only quota.Client) (warnings []string) {
	q := c.quotas
	q.mu.Lock()
	defer q.mu.Unlock()
	limits := [...]int{usageStreams: q.quota.Streams, usageCalls: q.quota.Calls, usageWatches: q.quota.Watches}
	units := [...]string{usageStreams: "streams", usageCalls: "calls in progress", usageWatches: "watches"}
	for client, has := range q.usages {
		for kind, limit := range limits {
			u := quota.Usage{Used: int64(has.open[kind]), Limit: int64(limit)}
			if u.IsHigh() && (only == quota.Nobody || only == client) {
				warnings = append(warnings, fmt.Sprintf("%s has %d of %d %s on one node; to find its processes, run `coordctl session ls`", client, u.Used, limit, units[kind]))
			}
		}
	}
	slices.Sort(warnings)
	return warnings
}

// LimitCall counts a unary call until leave is called, or rejects it. Renewals and releases are not counted, because
// load must never prevent them (rule H1).
func (c *Controller) LimitCall(ctx context.Context, method string, rule MethodRule, req any) (leave func(), err error) {
	client := c.countedClient(ctx)
	if client == quota.Nobody || isExempt(rule, req) {
		return func() {}, nil
	}
	if rule.awaitsLeader {
		if !c.quotas.acquire(client, usageAwaitLeader, c.quotas.quota.Streams) {
			return nil, errQuota(method, client, c.quotas.quota.Streams, "calls waiting for the next leader")
		}
		return func() { c.quotas.release(client, usageAwaitLeader) }, nil
	}
	if rule.opensSession && !c.quotas.openSession(client) {
		return nil, c.errOpensTooFast(method, client)
	}
	return c.countCall(method, client)
}

// countCall counts a call against the client's quota until leave is called. It returns an error if the quota is
// exhausted.
func (c *Controller) countCall(method string, client quota.Client) (leave func(), err error) {
	if !c.quotas.acquire(client, usageCalls, c.quotas.quota.Calls) {
		return nil, errQuota(method, client, c.quotas.quota.Calls, "calls in progress")
	}
	return func() { c.quotas.release(client, usageCalls) }, nil
}

// errQuota is the error for a client that has reached a limit.
func errQuota(method string, client quota.Client, limit int, unit string) error {
	return apierror.Limit(path.Base(method), apierror.LimitClient,
		fmt.Sprintf("%s has %d %s at this node, which is the per-client limit", client, limit, unit), "cancel some of them, or retry later")
}

// errOpensTooFast is the error for a client that is opening sessions too quickly.
func (c *Controller) errOpensTooFast(method string, client quota.Client) error {
	return apierror.Overloaded(path.Base(method),
		fmt.Sprintf("%s is opening more than %d sessions per second at this node", client, c.quotas.quota.Opens))
}
