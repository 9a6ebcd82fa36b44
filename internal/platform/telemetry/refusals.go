package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// A Limit is a category of limits that can cause a node to reject a request.
type Limit uint8

// Limits.
const (
	LimitConnections Limit = iota + 1 // connections, per host or in total
	LimitStreams                      // session streams and watches
	LimitCalls                        // concurrent calls per client, connection or session
	LimitSessions                     // sessions in the cluster, or new sessions per client per second
	LimitObjects                      // objects, their contents, and their waiters
	LimitSize                         // size of a message
	LimitLoad                         // bytes waiting to be committed
	limits                            // one above the last limit
)

func (l Limit) String() string {
	return nameOf(uint8(l), "connections", "streams", "calls", "sessions", "objects", "size", "load")
}

const keyLimit = attribute.Key("coord.limit")

// Refusals counts the requests that a node rejects because of a limit. All Refusals with the same provider
// share one counter. A nil *Refusals counts nothing.
type Refusals struct {
	counter    metric.Int64Counter
	attributes [limits]metric.MeasurementOption
}

// NewRefusals returns a Refusals. If mp is nil, it uses OpenTelemetry's global provider.
func NewRefusals(mp metric.MeterProvider) *Refusals {
	r := &Refusals{counter: instrument(meter(mp).Int64Counter("coord.refusals",
		metric.WithUnit("{refusal}"),
		metric.WithDescription("Number of connections, streams and calls that this node rejected because a limit was reached.")))}
	for l := Limit(1); l < limits; l++ {
		r.attributes[l] = metric.WithAttributeSet(attribute.NewSet(keyLimit.String(l.String())))
		r.counter.Add(context.Background(), 0, r.attributes[l]) // export a zero, so that the first rejection shows as an increase
	}
	return r
}

// Add counts n rejections.
func (r *Refusals) Add(l Limit, n int) {
	if r != nil && n > 0 {
		r.counter.Add(context.Background(), int64(n), r.attributes[l])
	}
}
