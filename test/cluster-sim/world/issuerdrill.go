package world

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"coordd.dev/client"
)

// jwtExpiries is the number of token lifetimes that drillJWTs lasts.
const jwtExpiries = 30

// drillJWTs checks that a lock, its queue, shards and a watch survive token expiries, a key rotation, and a
// restart of every node while the issuer is down.
func (w *world) drillJWTs() {
	const check = "workload identity"
	if !w.plan.jwt || w.hasFailed() {
		return
	}
	w.notef("", "drill: %s", check)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	issuer, pod := w.credentials.issuer, &jwtPod{}
	perform := func(step func(context.Context, *world) error) {
		w.inBackground(func() {
			if err := step(ctx, w); err != nil {
				w.failf(check, "%v", err)
			}
		})
		w.awaitOperator()
	}
	if perform(pod.start); w.hasFailed() {
		return
	}
	defer pod.client.Close()
	for i := 1; i <= jwtExpiries && !w.hasFailed(); i++ {
		switch w.pass(jwtLifetime, 0); i {
		case jwtExpiries / 3:
			w.rotateSigningKey()
		case 2 * jwtExpiries / 3:
			issuer.Down.Store(true)
			w.restartNodes()
		}
		perform(pod.changeMap)
	}
	perform(pod.finish)
	w.deploy("expired", []byte(issuer.Token(jwtSubject, 0, nil)))
	w.insist(check, func(ctx context.Context, _ grpc.ClientConnInterface) error {
		if _, err := w.dialWithToken(ctx, "expired"); !errors.Is(err, client.ErrForbidden) {
			return errors.Join(errors.New("an expired token was not rejected"), err)
		}
		return nil
	})
	w.reach(jwtsOutlived)
}

func (w *world) restartNodes() {
	for _, s := range w.servers {
		w.killNode(s, true, w.choices)
		w.pass(w.allow(jwtLifetime/2), 0)
	}
}

// dialWithToken connects with a lease that outlasts a node restart.
func (w *world) dialWithToken(ctx context.Context, file string) (*client.Client, error) {
	p := &w.operator.process
	return w.dialCluster(ctx, p, w.loggerOf(p), client.WithTTL(w.allow(30*time.Second)),
		client.WithTLSFiles(client.TLSFiles{CA: w.path(caFile)}), client.WithCredentialsFile(w.path(file)))
}

// A jwtPod is the client of drillJWTs.
type jwtPod struct {
	client    *client.Client
	hold      *client.Hold
	results   chan error   // one from each waiter
	shards    atomic.Int32 // acquired so far
	shardLost atomic.Bool
	version   int      // last stored in the map
	watched   chan int // closed if the watch fails
}

const podObject, podWaiters, podShards = servicePrincipal + "/identity", 3, 2

func (p *jwtPod) start(ctx context.Context, w *world) (err error) {
	if p.client, err = w.dialWithToken(ctx, tokenFile); err != nil {
		return err
	}
	if p.hold, err = p.client.Mutex(podObject).LockContext(ctx); err != nil {
		return err
	}
	p.results, p.watched = make(chan error, podWaiters), make(chan int, jwtExpiries)
	w.running.Go(func() {
		_ = p.client.Shards(podObject, podShards).Run(ctx, "", func(ctx context.Context, _ int, _ client.Token) error {
			p.shards.Add(1)
			<-ctx.Done()
			p.shardLost.Store(true)
			return ctx.Err()
		})
	})
	w.running.Go(func() {
		defer close(p.watched)
		for event := range client.NewMap[string, int](p.client, podObject).Watch(ctx, 0) { //nolint:errcheck // the drill notices a missing value
			if event.Value != 0 {
				p.watched <- event.Value
			}
		}
	})
	return p.queue(ctx, w)
}

// queue starts waiters that check their positions. The second one uses a certificate, so it would overtake a
// waiter that had to queue again.
func (p *jwtPod) queue(ctx context.Context, w *world) error {
	admin, err := w.dialCluster(ctx, &w.operator.process, w.loggerOf(&w.operator.process), client.WithTTL(w.allow(30*time.Second)))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = admin.Close() })
	var served atomic.Int32
	for i, c := range [podWaiters]*client.Client{p.client, admin, p.client} {
		w.running.Go(func() {
			hold, err := c.Mutex(podObject).LockContext(ctx)
			if position := int(served.Add(1)); err == nil {
				if err = hold.Unlock(ctx); position != i+1 {
					err = fmt.Errorf("waiter %d was served in position %d", i+1, position)
				}
			}
			p.results <- err
		})
		for d := new(client.Description); d.Waiting <= i; {
			if d, err = admin.Describe(ctx, client.KindLock, podObject); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *jwtPod) changeMap(ctx context.Context, _ *world) error {
	p.version++
	if err := client.NewMap[string, int](p.client, podObject).StoreContext(ctx, "version", p.version); err != nil {
		return err
	}
	for version := range p.watched { // a watch repeats the current entries after a restart has erased its history
		if version == p.version {
			return nil
		}
	}
	return errors.New("the watch has ended")
}

func (p *jwtPod) finish(ctx context.Context, _ *world) error {
	if p.shardLost.Load() || p.shards.Load() != podShards {
		return errors.New("a shard was lost or never acquired")
	}
	err := p.hold.Unlock(ctx)
	for range podWaiters {
		err = errors.Join(err, <-p.results)
	}
	return err
}
