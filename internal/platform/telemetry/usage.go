package telemetry

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// The values of keyClient and keyChannel are user-chosen names, so they are redacted in debug output and hidden from
// scrapers without permission. Packages internal/server/redact and internal/node do that, and hard-code these two keys.
const (
	keyClient   = attribute.Key("client")
	keyResource = attribute.Key("resource")
	keyChannel  = attribute.Key("channel")
)

// A Quota holds the usage and limit of a resource, for one client or for the whole cluster.
type Quota struct {
	Client, Resource string
	Used, Limit      int64
}

// Queues holds the totals for all channels, and details for a limited number of individual channels.
type Queues struct {
	Depth, DeadLetters int64
	Worst              []Queue
}

// A Queue describes a channel's backlog.
type Queue struct {
	Channel     string
	Depth       int64   // includes dead letters, because they also take up space
	Utilization float64 // the fraction of its element limit or byte limit in use, whichever is larger
	DeadLetters int64
	Running     int64
	OldestAge   time.Duration
	Stalled     time.Duration // how long jobs have been ready without any being finished
}

// usageGauges returns the gauges of quotas and queues, and the function that sets them.
func usageGauges(m metric.Meter) (all []metric.Observable, observe func(metric.Observer, Gauges)) {
	gauge := func(name, unit, description string) metric.Int64ObservableGauge {
		g := instrument(m.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description)))
		all = append(all, g)
		return g
	}
	used := gauge("coord.quota.used", "{unit}", "Resource usage, reported for the whole cluster and for the clients closest to their quotas.")
	limit := gauge("coord.quota.limit", "{unit}", "Resource limit for the cluster or client.")
	depth := gauge("coord.queue.depth", "{element}", "Number of elements in a channel, including delayed elements, unacknowledged elements and dead letters. Reported by the leader for the most backlogged channels.")
	age := gauge("coord.queue.oldest.age", "s", "Time that a channel's oldest element has been waiting for a receiver.")
	stalled := gauge("coord.queue.stalled", "s", "Time for which a channel has had jobs ready without any being finished.")
	running := gauge("coord.queue.running", "{element}", "Number of a channel's jobs that have been received but not yet acknowledged.")
	dead := gauge("coord.queue.dead_letters", "{element}", "Number of dead letters queued or set aside in a channel.")
	allDepth := gauge("coord.elements", "{element}", "Total number of elements in all channels. Reported only by the leader.")
	allDead := gauge("coord.dead_letters", "{element}", "Total number of dead letters in all channels. Reported only by the leader.")
	utilization := instrument(m.Float64ObservableGauge("coord.queue.utilization", metric.WithUnit("1"),
		metric.WithDescription("How full a channel is, as a fraction of its limit. Usage is measured in both elements and bytes, and the higher fraction is reported.")))
	return append(all, utilization), func(o metric.Observer, g Gauges) {
		for _, q := range g.Quotas {
			of := metric.WithAttributes(keyClient.String(q.Client), keyResource.String(q.Resource))
			o.ObserveInt64(used, q.Used, of)
			o.ObserveInt64(limit, q.Limit, of)
		}
		if g.Queues == nil {
			return
		}
		o.ObserveInt64(allDepth, g.Queues.Depth)
		o.ObserveInt64(allDead, g.Queues.DeadLetters)
		for _, q := range g.Queues.Worst {
			of := metric.WithAttributes(keyChannel.String(q.Channel))
			o.ObserveInt64(depth, q.Depth, of)
			o.ObserveFloat64(utilization, q.Utilization, of)
			o.ObserveInt64(age, int64(q.OldestAge/time.Second), of)
			o.ObserveInt64(stalled, int64(q.Stalled/time.Second), of)
			o.ObserveInt64(running, q.Running, of)
			o.ObserveInt64(dead, q.DeadLetters, of)
		}
	}
}
