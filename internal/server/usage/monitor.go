package usage

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/replica"
	"coordd.dev/internal/server/rights"
	"coordd.dev/raftstore"
)

const (
	// Interval is how often the leader checks its credentials file and the current usage.
	Interval = time.Second

	// warnInterval is the time between two warnings about the same limit.
	warnInterval = 10 * time.Minute

	// minResultLimit is the lower bound for the cluster's limit on stored results. The data budget is a fraction of
	// that limit, and must be large enough for all the data that one session may keep (rule B10).
	minResultLimit = session.DataBudgetDivisor * session.MaxDataBytes
)

// A Monitor does the periodic work of a leader.
type Monitor struct {
	Log      *raftstore.Log
	Replica  *replica.Replica
	Capacity *capacity.Guard
	Rights   *rights.Rights // or nil
	Logger   *slog.Logger
}

type limit struct {
	client   quota.Client
	resource string
}

// Run proposes quotas and warns about high usage until ctx is cancelled. Call it when this node becomes
// the leader.
func (m Monitor) Run(ctx context.Context) {
	select {
	case <-m.Replica.Servable():
	case <-ctx.Done():
	}
	warned := map[limit]time.Time{}
	for ctx.Err() == nil {
		l := m.Replica.Ledger()
		m.warn(l, warned)
		m.proposeQuotas(ctx, l)
		m.proposeChannelLimit(ctx)
		sleep.For(ctx, Interval)
	}
}

// proposeQuotas proposes each quota that differs between the cluster and the credentials file (rule Q3),
// as well as the limit on stored results. If a proposal fails, the difference remains, so the next call
// retries it.
func (m Monitor) proposeQuotas(ctx context.Context, l *quota.Ledger) {
	changes := map[quota.Client]quota.Quota{}
	if m.Rights != nil {
		maps.Insert(changes, m.Rights.Quotas())
	}
	if limit := resultLimit(m.Capacity.Usages(), l.Usage(quota.Cluster, quota.ResultBytes).Limit); limit < quota.ResultBytes.Max() {
		cluster := changes[quota.Cluster]
		cluster.Limits[quota.ResultBytes] = limit
		changes[quota.Cluster] = cluster
	}
	for c, stored := range l.Quotas() {
		if wanted := changes[c]; wanted == stored {
			delete(changes, c)
		} else {
			changes[c] = wanted // resets the quota to the default if the file has none
		}
	}
	var proposals sync.WaitGroup
	for _, c := range slices.Sorted(maps.Keys(changes)) {
		proposals.Go(func() {
			command := &machine.SetQuota{Client: c, Quota: changes[c]}
			_, _, _ = m.Log.ProposeWeighted(ctx, machine.AppendCommand(nil, command), machine.Weight(command))
		})
	}
	proposals.Wait()
}

// proposeChannelLimit proposes the size limit of channels if the nodes' capacity has changed (rule E7). It ignores
// small changes, because free disk space changes constantly.
func (m Monitor) proposeChannelLimit(ctx context.Context) {
	limit, current := channelLimit(m.Capacity.Usages()), m.Replica.ChannelLimit()
	if max(limit-current, current-limit) > current/20 && m.Replica.State().Version >= core.LatestVersion {
		command := &machine.SetChannelLimit{Size: limit}
		_, _, _ = m.Log.ProposeWeighted(ctx, machine.AppendCommand(nil, command), machine.Weight(command))
	}
}

// channelLimit returns the size that the nodes have room for in one channel.
func channelLimit(usages []capacity.Usage) int64 {
	limit := channel.Share(quota.ChannelBytes.Max())
	for _, u := range usages {
		switch u.Resource {
		case capacity.Memory:
			limit = min(limit, channel.MemoryShare(u.Bytes))
		case capacity.Disk, capacity.Etcd:
			limit = min(limit, channel.Share(u.Bytes))
		default: // the other resources do not limit the state
		}
	}
	return max(limit, channel.MinSizeLimit)
}

// resultLimit returns the cluster's limit on quota.ResultBytes, which is derived from the nodes' capacity (rule Q6).
// It ignores small differences from the current limit, because free disk space changes constantly.
func resultLimit(usages []capacity.Usage, current int64) int64 {
	limit := quota.ResultBytes.Max()
	for _, u := range usages {
		if !u.Assumed && u.Resource != capacity.EtcdDatabase {
			limit = min(limit, max(u.Bytes, minResultLimit))
		}
	}
	if max(limit-current, current-limit) < current/4 {
		return current
	}
	return limit
}

func (m Monitor) warn(l *quota.Ledger, warned map[limit]time.Time) {
	maps.DeleteFunc(warned, func(_ limit, at time.Time) bool { return time.Since(at) >= warnInterval })
	warnOnce := func(key limit, explain func() *rpcerror.Error) {
		if warned[key].IsZero() {
			warned[key] = time.Now()
			m.Logger.Warn("usage has reached 80% of a limit", "client", Name(key.client), "resource", key.resource, "detail", explain().Error())
		}
	}
	for _, u := range High(l, l.Clients()) {
		warnOnce(limit{u.Client, u.Resource.String()}, func() *rpcerror.Error { return Explain(u, l) })
	}
	for _, u := range m.Capacity.Usages() {
		if u.IsHigh() {
			warnOnce(limit{quota.Cluster, u.Resource.QuotaName()}, func() *rpcerror.Error { return ExplainCapacity(m.Capacity, u, quota.Cluster) })
		}
	}
}
