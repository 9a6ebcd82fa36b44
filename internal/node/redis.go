package node

import (
	"context"
	"sync"
	"time"

	"coordd.dev/internal/frontend/redis"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/capacity"
)

// redisStopTimeout is how much of drainTimeout is spent waiting for Redis commands to finish.
const redisStopTimeout = 2 * time.Second

// A redisPort serves Redis clients. Without --listen-redis its methods do nothing.
type redisPort struct {
	port    *redis.Port
	serving sync.WaitGroup
}

// openRedis starts serving the Redis port, with the same certificates and limits as the client port.
func (n *Node) openRedis(srv *server.Server, telemetry *exporter) *redisPort {
	r := new(redisPort)
	if n.ports.Redis == nil {
		return r
	}
	r.port = redis.New(redis.Config{
		Keys: srv.Keys(), Credentials: n.cfg.CredentialsFile != "", TLS: n.tls.redis, Handshaker: n.tls.handshaker, Version: n.cfg.Version,
		Logger: n.logger, MeterProvider: telemetry.meters,
	})
	limits := n.connectionLimits(capacity.ConnectionCost, telemetry.refusals)
	limits.Logger = n.logger.With("port", "redis")
	r.serving.Go(func() { r.port.Serve(certs.CloseOnExpiry(admission.LimitConnections(n.ports.Redis, limits))) })
	return r
}

// stop closes the port and its connections. Call it before the server stops.
func (r *redisPort) stop(ctx context.Context) error {
	if r.port == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, redisStopTimeout)
	defer cancel()
	return r.port.Stop(ctx)
}

// wait blocks until all Redis commands have finished. Commands that are still running after redisPort.stop returns
// finish when the server stops.
func (r *redisPort) wait() { r.serving.Wait() }
