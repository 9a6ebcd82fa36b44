package telemetry

import (
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// The values of keyClient and keyChannel are names that users chose. Package internal/server/redact knows these keys.
const (
	keyClient   = attribute.Key("client")
	keyResource = attribute.Key("resource")
	keyChannel  = attribute.Key("channel")
)

// A Quota says how much of a resource a client, or the cluster, uses and may use.
type Quota struct {
	Client, Resource string
	Used, Limit      int64
}

// Queues has the sums over all channels, and a bounded number of single ones.
type Queues struct {
	Depth, DeadLetters int64
	Worst              []Queue
}

// A Queue says how far the receivers of a channel are behind.
type Queue struct {
	Channel     string
	Depth       int64   // includes the dead letters, because they take room too
	Utilization float64 // the used fraction of its capacity or of its bytes, whichever is larger
	DeadLetters int64
	OldestAge   time.Duration
}

// usageGauges returns the gauges of quotas and queues, and the function that sets them.
func usageGauges(m metric.Meter) (all []metric.Observable, observe func(metric.Observer, Gauges)) {
	gauge := func(name, unit, description string) metric.Int64ObservableGauge {
		g := instrument(m.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description)))
		all = append(all, g)
		return g
	}
	used := gauge("coord.quota.used", "{unit}", "How much of a resource the cluster uses, or one of the clients that are nearest to their quotas.")
	limit := gauge("coord.quota.limit", "{unit}", "How much of a resource the cluster or the client may use.")
	depth := gauge("coord.queue.depth", "{element}", "Elements in a channel, with delayed, unacknowledged and dead ones. The leader reports the worst channels.")
	age := gauge("coord.queue.oldest.age", "s", "How long the oldest element of a channel has waited for a receiver.")
	dead := gauge("coord.queue.dead_letters", "{element}", "Dead letters that are in a channel or set aside in it.")
	allDepth := gauge("coord.elements", "{element}", "Elements in all channels. Only the leader reports them.")
	allDead := gauge("coord.dead_letters", "{element}", "Dead letters in all channels. Only the leader reports them.")
	utilization := instrument(m.Float64ObservableGauge("coord.queue.utilization", metric.WithUnit("1"),
		metric.WithDescription("How full a channel is, by its elements or by its bytes, whichever is more.")))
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
			o.ObserveInt64(dead, q.DeadLetters, of)
		}
	}
}
