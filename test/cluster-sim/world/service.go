package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/cluster-sim/shop"
)

// replicaCount is the number of replicas that the service manager keeps running.
const replicaCount = 3

// A service is a deployment of package shop. Only the driver changes it.
type service struct {
	*shop.Shop
	replicas []*replicaProcess // the current ones
	all      []*replicaProcess
}

type replicaProcess struct {
	process
	*shop.Replica
	established atomic.Bool // all of its loops are known to have worked
	exited      atomic.Bool
}

func (w *world) startService() {
	w.service.Shop = &shop.Shop{Pace: time.Second + 2*w.plan.pace, Watches: 1 + int(w.plan.maxStreams), Failf: w.failf, Notef: w.notef}
	for range replicaCount {
		w.service.replicas = append(w.service.replicas, w.startReplica(false))
	}
}

func (w *world) startReplica(takesUploads bool) *replicaProcess {
	host := fmt.Sprint("s", len(w.service.all)+1)
	p := &replicaProcess{process: process{host: host}, Replica: w.service.NewReplica(host)}
	w.service.all = append(w.service.all, p)
	opts := []client.Option{client.WithTTL(w.plan.serviceTTL)}
	if w.plan.secure {
		opts = append(opts, client.WithTLSFiles(client.TLSFiles{CA: w.path(caFile)}), client.WithCredentialsFile(w.path(tokenFile)))
	}
	if w.choices.IntN(2) == 0 {
		opts = append(opts, client.WithLazyConnect())
	}
	started := time.Now()
	w.spawn(&p.process, func(ctx context.Context, logger *slog.Logger) {
		defer p.exited.Store(true)
		c, err := w.dialCluster(ctx, &p.process, logger, opts...)
		if err == nil {
			p.Run(ctx, c, takesUploads, func(loop string, err error) {
				if p.established.Load() || !errors.Is(err, client.ErrForbidden) || !w.deniedSince(started) {
					w.failf("loops keep running", "%s has returned in %s: %v", loop, host, err)
				}
				w.reach(failedFast)
				p.terminate()
			})
		}
		w.notef(host, "exits: %v", err)
		time.Sleep(time.Second) // the service manager's restart delay
	})
	return p
}

// superviseReplicas restarts the replicas that have failed at startup.
func (w *world) superviseReplicas() {
	for i, p := range w.service.replicas {
		if p.exited.Load() {
			w.replaceReplica(i, false)
		}
	}
}

// replaceReplica shuts down a replica gracefully, unless it was killed, and starts another.
func (w *world) replaceReplica(i int, takesUploads bool) string {
	old := w.service.replicas[i]
	old.Remove()
	old.terminate()
	w.service.replicas[i] = w.startReplica(takesUploads)
	return fmt.Sprintf("%s replaces %s", w.service.replicas[i].host, old.host)
}

func (w *world) crashReplica(i int) string {
	synctest.Wait()
	w.killProcess(&w.service.replicas[i].process)
	return w.replaceReplica(i, false) + ", which has crashed"
}

// stoppingReplica returns a replica that was told to shut down and has not exited, or nil.
func (w *world) stoppingReplica() *replicaProcess {
	for _, p := range w.service.all {
		if p.alive() && !p.exited.Load() && !slices.Contains(w.service.replicas, p) {
			return p
		}
	}
	return nil
}

func (w *world) deployReplica(s *step, _ *server) effect {
	if w.stoppingReplica() != nil {
		return effect{}
	}
	return effect{text: w.replaceReplica(s.rand.IntN(replicaCount), false)}
}

func (w *world) killReplica(s *step, _ *server) effect {
	return effect{text: w.crashReplica(s.rand.IntN(replicaCount))}
}

func (w *world) disconnectReplica(s *step, _ *server) effect {
	p := oneOf(s.rand, w.service.replicas...)
	if s.rand.IntN(2) == 0 {
		return w.pause(&p.process)
	}
	return effect{p.host + " is partitioned", w.cut(between(p.host, w.hosts))}
}

func (w *world) hangReplica(s *step, _ *server) effect {
	p, f := oneOf(s.rand, w.service.replicas...), oneOf(s.rand, shop.JobFunction, shop.FlightFunction, shop.ShardFunction, shop.LeaderFunction)
	s.lasts *= 4
	return effect{fmt.Sprintf("a %s function of %s hangs", f, p.host), p.Hang(f)}
}
