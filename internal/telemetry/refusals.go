package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// A Limit is a group of limits because of which a node refuses something.
type Limit uint8

// Limits.
const (
	LimitConnections Limit = iota + 1 // connections of one host, or of all
	LimitStreams                      // session streams and watches
	LimitCalls                        // calls under way of a client, a connection or a session
	LimitSessions                     // sessions in the cluster, or that a client opens in a second
	LimitObjects                      // objects, what they store, and the calls that wait for them
	LimitSize                         // size of a message
	LimitLoad                         // bytes that wait to be committed
	limits                            // one above the last limit
)

func (l Limit) String() string {
	return nameOf(uint8(l), "connections", "streams", "calls", "sessions", "objects", "size", "load")
}

const keyLimit = attribute.Key("coord.limit")

// Refusals counts what a node refuses because of a limit. All Refusals with the same provider add to
// the same counter. A nil *Refusals counts nothing.
type Refusals struct {
	counter    metric.Int64Counter
	attributes [limits]metric.MeasurementOption
}

// NewRefusals returns a Refusals. A provider that is nil stands for OpenTelemetry's global one.
func NewRefusals(mp metric.MeterProvider) *Refusals {
	r := &Refusals{counter: instrument(meter(mp).Int64Counter("coord.refusals",
		metric.WithUnit("{refusal}"),
		metric.WithDescription("Number of connections, streams and calls that this node rejected because a limit was reached.")))}
	for l := Limit(1); l < limits; l++ {
		r.attributes[l] = metric.WithAttributeSet(attribute.NewSet(keyLimit.String(l.String())))
		r.counter.Add(context.Background(), 0, r.attributes[l]) // so that the first refusal is an increase
	}
	return r
}

// Add counts n refusals.
func (r *Refusals) Add(l Limit, n int) {
	if r != nil && n > 0 {
		r.counter.Add(context.Background(), int64(n), r.attributes[l])
	}
}
