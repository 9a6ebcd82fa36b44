package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// Attributes of the metric coord.redis.command.duration.
const (
	keyCommand = attribute.Key("coord.command")
	keyResult  = attribute.Key("coord.result")
)

// A RedisCommand is a command of the Redis port.
type RedisCommand uint8

// redisCommands is one greater than the last RedisCommand.
const redisCommands RedisCommand = 39

func (c RedisCommand) String() string {
	return nameOf(uint8(c), "set", "setnx", "get", "mget", "exists", "ttl", "pttl", "expire", "pexpire", "expireat", "pexpireat",
		"persist", "del", "unlink", "delex", "delifeq", "coord.token", "eval", "evalsha", "script", "hello", "auth", "quit", "ping",
		"echo", "select", "client", "info", "command", "wait", "cluster", "subscribe", "multi", "exec", "discard", "watch", "unwatch", "other")
}

// RedisCommandNamed returns the command with the given lowercase name, or the "other" command if there is none.
func RedisCommandNamed(name string) RedisCommand {
	c := RedisCommand(1)
	for c < redisCommands-1 && c.String() != name {
		c++
	}
	return c
}

// A RedisResult classifies the outcome of a Redis command.
type RedisResult uint8

// Results.
const (
	RedisOK          RedisResult = iota + 1
	RedisRefused                 // the command tried to acquire, extend or release keys, but changed none
	RedisDenied                  // NOAUTH, WRONGPASS or NOPERM
	RedisUnavailable             // LOADING
	RedisError                   // any other error reply
	RedisUnanswered              // the connection was closed without a reply
	redisResults                 // one above the last result
)

func (r RedisResult) String() string {
	return nameOf(uint8(r), "ok", "refused", "denied", "unavailable", "error", "unanswered")
}

// A Redis records the Redis port's metrics. It is safe for concurrent use.
type Redis struct {
	connections metric.Int64UpDownCounter
	duration    metric.Float64Histogram
	attributes  [redisCommands][redisResults][]metric.RecordOption

	Refusals *Refusals
}

// NewRedis returns a Redis. If mp is nil, it uses OpenTelemetry's global provider.
func NewRedis(mp metric.MeterProvider) *Redis {
	m := meter(mp)
	r := &Redis{
		connections: instrument(m.Int64UpDownCounter("coord.redis.connections",
			metric.WithUnit("{connection}"),
			metric.WithDescription("Number of open connections to this node's Redis port."))),
		duration: instrument(m.Float64Histogram("coord.redis.command.duration",
			metric.WithUnit("s"),
			metric.WithDescription("Time from reading a Redis command until its reply is ready."),
			metric.WithExplicitBucketBoundaries(commitSeconds()...))),
		Refusals: NewRefusals(mp),
	}
	for c := range redisCommands {
		for result := range redisResults {
			r.attributes[c][result] = []metric.RecordOption{metric.WithAttributeSet(attribute.NewSet(
				keyCommand.String(c.String()), keyResult.String(result.String()),
			))}
		}
	}
	r.AddConnections(0) // so that the metric exists before the first client
	return r
}

// AddConnections records that n connections were opened, or closed if n is negative.
func (r *Redis) AddConnections(n int64) { r.connections.Add(context.Background(), n) }

// RecordCommand records a command's result and duration.
func (r *Redis) RecordCommand(c RedisCommand, result RedisResult, d time.Duration) {
	r.duration.Record(context.Background(), d.Seconds(), r.attributes[index(c, redisCommands)][index(result, redisResults)]...)
}
