package usage

import (
	"iter"
	"slices"
	"sync"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
)

const (
	// maxRanked is the number of clients that the metrics report per resource, and the number of channels
	// that they report per statistic.
	maxRanked = 5

	// The minimum interval between two scans of the queues is minQueuePause, or queuePauseFactor times the
	// duration of the last scan if that is longer.
	minQueuePause    = 15 * time.Second
	queuePauseFactor = 100
)

// A ranking holds the maxRanked items with the highest positive scores, in descending order. Ties go to
// the item that was added first, so that an unchanged state yields the same time series.
type ranking[T any] []scored[T]

type scored[T any] struct {
	item  T
	score float64
}

func (r ranking[T]) with(item T, score float64) ranking[T] {
	at := len(r)
	for at > 0 && r[at-1].score < score {
		at--
	}
	if score <= 0 || at == maxRanked {
		return r
	}
	return slices.Insert(r[:min(len(r), maxRanked-1)], at, scored[T]{item, score})
}

// QuotaMetrics returns, for each resource, the usage of the cluster and of the clients that are closest to
// their quotas.
func QuotaMetrics(l *quota.Ledger) (all []telemetry.Quota) {
	var nearest [len(quota.Amounts{})]ranking[quota.Usage]
	for _, c := range l.Clients() {
		for r := range quota.Resources() {
			u := l.Usage(c, r)
			nearest[r] = nearest[r].with(u, u.Fraction())
		}
	}
	add := func(u quota.Usage) {
		all = append(all, telemetry.Quota{Client: Name(u.Client), Resource: u.Resource.String(), Used: u.Used, Limit: u.Limit})
	}
	for r := range quota.Resources() {
		add(l.Usage(quota.Cluster, r))
		for _, s := range nearest[r] {
			add(s.item)
		}
	}
	return all
}

// A QueueCache caches the queue metrics, so that frequent scrapes do not make a node scan all elements
// more often. The zero value is ready to use. It is safe for concurrent use.
type QueueCache struct {
	mu      sync.Mutex
	metrics *telemetry.Queues
	expires time.Time
}

// Metrics returns the cached metrics, first calling read to refresh them if they have expired. The caller
// must not modify the result.
func (c *QueueCache) Metrics(read func() iter.Seq[channel.Queue]) *telemetry.Queues {
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); !start.Before(c.expires) {
		c.metrics = queueMetrics(read(), start)
		c.expires = start.Add(max(minQueuePause, queuePauseFactor*time.Since(start)))
	}
	return c.metrics
}

func queueMetrics(queues iter.Seq[channel.Queue], now time.Time) *telemetry.Queues {
	since := func(unixMilli int64) time.Duration {
		if unixMilli == 0 {
			return 0
		}
		return max(0, now.Sub(time.UnixMilli(unixMilli))) // the clock of an earlier leader may have been ahead
	}
	out := &telemetry.Queues{}
	var byDepth, byShare, byAge, byStall, byDeadLetters ranking[telemetry.Queue]
	for c := range queues {
		q := telemetry.Queue{Channel: c.Name, Depth: c.Len(), Running: c.Running, DeadLetters: c.DeadLetters + c.SetAside}
		q.Utilization = max(float64(q.Depth)/float64(max(c.Capacity, 1)), float64(c.Size)/float64(max(c.SizeLimit, 1)))
		q.OldestAge, q.Stalled = since(c.OldestReady), since(c.Stalled)
		out.Depth += q.Depth
		out.DeadLetters += q.DeadLetters
		byDepth = byDepth.with(q, float64(q.Depth))
		byShare = byShare.with(q, q.Utilization)
		byAge = byAge.with(q, q.OldestAge.Seconds())
		byStall = byStall.with(q, q.Stalled.Seconds())
		byDeadLetters = byDeadLetters.with(q, float64(q.DeadLetters))
	}
	for _, s := range slices.Concat(byDepth, byShare, byAge, byStall, byDeadLetters) {
		if !slices.Contains(out.Worst, s.item) {
			out.Worst = append(out.Worst, s.item)
		}
	}
	return out
}
