package client_test

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

type workFunc = func(context.Context) error

// A runner is a call that runs a user's function under a hold of the named object.
type runner struct {
	kind   coordv1.Kind
	object string
	run    func(ctx context.Context, c *client.Client, grace client.HandleOption, f workFunc) error
}

func runners() map[string]runner {
	type option = client.HandleOption
	const lock, election = coordv1.Kind_KIND_LOCK, coordv1.Kind_KIND_ELECTION
	fenced := func(f workFunc) func(context.Context, client.Token) error {
		return func(ctx context.Context, _ client.Token) error { return f(ctx) }
	}
	return map[string]runner{
		"Mutex.Do": {lock, "m", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return c.Mutex("m", o).Do(ctx, fenced(f))
		}},
		"RWMutex.Do": {lock, "m", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return c.RWMutex("m", o).Do(ctx, fenced(f))
		}},
		"RWMutex.RDo": {lock, "m", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return c.RWMutex("m", o).RDo(ctx, f)
		}},
		"Hold.Do": {lock, "m", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			h, err := c.Mutex("m", o).LockContext(ctx)
			if err != nil {
				return err
			}
			return h.Do(ctx, fenced(f))
		}},
		"Semaphore.Do": {coordv1.Kind_KIND_SEMAPHORE, "m", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return c.Semaphore("m", 1, o).Do(ctx, 1, f)
		}},
		"Election.Run": {election, "m", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return c.Election("m", o).Run(ctx, "", fenced(f))
		}},
		"Shards.Run": {election, "m/0", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return c.Shards("m", 1, o).Run(ctx, "", func(ctx context.Context, _ int, _ client.Token) error { return f(ctx) })
		}},
		"Chan.Work": {coordv1.Kind_KIND_CHAN, "jobs", func(ctx context.Context, c *client.Client, o option, f workFunc) error {
			return client.NewChan[int](c, "jobs", 100, o).Work(ctx, 1, func(ctx context.Context, _ job) error { return f(ctx) })
		}},
	}
}

// A workEnding is a way in which ten seconds of work can end.
type workEnding struct {
	end       func() error        // runs after the work; nil for success
	interrupt func(*outcomeScene) // runs during the work, or is nil
	grace     time.Duration

	finishes  bool
	cancelled bool   // the caller has cancelled its context
	left      string // the job of Chan.Work and its next attempt, as drain reports them
}

type outcomeScene struct {
	*testing.T
	runner
	cluster     *coordtest.Cluster
	c, operator *client.Client
	cancel      context.CancelFunc
}

func workEndings() map[string]workEnding {
	const requeued, failed = "1/1", "1/2"
	cancel := func(x *outcomeScene) { x.cancel() }
	return map[string]workEnding{
		"return":                  {finishes: true},
		"error":                   {end: func() error { return errStopped }, left: failed},
		"panic":                   {end: func() error { panic(errStopped) }, left: failed},
		"Goexit":                  {end: func() error { runtime.Goexit(); return nil }, left: failed},
		"cancellation":            {interrupt: cancel, cancelled: true, left: requeued},
		"within the grace period": {interrupt: cancel, cancelled: true, grace: 15 * time.Second, finishes: true},
		"end of the grace period": {interrupt: cancel, cancelled: true, grace: time.Second, left: requeued},
		"Close":                   {interrupt: func(x *outcomeScene) { testenv.Must(x.T, x.c.Close()) }, left: requeued},
		"revocation":              {interrupt: func(x *outcomeScene) { revokeHold(x.T, x.operator, x.kind, x.object, false) }, left: failed},
		"expiry":                  {interrupt: func(x *outcomeScene) { x.cluster.Expire(x.c); x.cluster.Resume(x.c) }, left: failed},
	}
}

// Every call that runs a function reports success only if the function has finished, and releases its hold.
func TestSuccessMeansFinished(t *testing.T) {
	for call, r := range runners() {
		for name, o := range workEndings() {
			if call == "Shards.Run" && name == "panic" {
				continue // it crashes the program
			}
			t.Run(call+"/"+name, func(t *testing.T) {
				inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
					x := &outcomeScene{T: t, runner: r, cluster: cluster, c: cluster.Dial(client.WithTTL(3 * time.Second)), operator: cluster.Dial()}
					x.play(call, o)
				})
			})
		}
	}
}

func (x *outcomeScene) play(call string, o workEnding) {
	jobs, isJob := queueOf(x.T, x.operator, 1, 0), call == "Chan.Work"
	testenv.Must(x.T, jobs.SetRetryPolicy(x.Context(), client.RetryPolicy{Backoff: 30 * time.Second}))
	var ctx context.Context
	ctx, x.cancel = context.WithCancel(x.Context())
	var started, finished, succeeded atomic.Bool
	work := func(ctx context.Context) error {
		if started.Swap(true) {
			return errStopped // a leader or worker starts again after a loss
		}
		switch err := sleep(ctx, 10*time.Second); {
		case err != nil && o.cancelled && !isJob:
			return err // these calls record nothing, and pass the function's result to the caller that cancelled it
		case err != nil:
			return nil //nolint:nilerr // the interruption must not count as success even so
		case o.end != nil:
			return o.end()
		}
		finished.Store(true)
		return nil
	}
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		panicOf(func() { succeeded.Store(x.run(ctx, x.c, client.WithGrace(o.grace), work) == nil) })
	}()
	time.Sleep(2 * time.Second)
	wantEqual(x.T, "the work has started", started.Load(), true)
	if o.interrupt != nil {
		o.interrupt(x)
	}
	time.Sleep(15 * time.Second)
	x.cancel()
	<-returned

	wantEqual(x.T, "the work has finished", finished.Load(), o.finishes)
	wantHeld(x.T, x.operator, client.Kind(x.kind), x.object, 0, 0)
	if isJob {
		time.Sleep(30 * time.Second)
		wantEqual(x.T, "job and its next attempt", drain(x.T, x.operator, "jobs"), o.left)
	} else { // Shards.Run returns the context's error whenever it is cancelled
		wantEqual(x.T, "success", succeeded.Load(), o.finishes && (call != "Shards.Run" || !o.cancelled))
	}
}

func TestInterruptedJobCanAcknowledgeItself(t *testing.T) {
	for _, how := range []string{"cancel", "Close"} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			var log logBook
			c := cluster.Dial(log.option())
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			jobs := queueOf(t, c, 2, 1)
			result := begin(func() error {
				return jobs.Work(ctx, 2, func(ctx context.Context, j job) error {
					if <-ctx.Done(); j.Value == 1 {
						testenv.Must(t, j.Ack(ctx))
					}
					return nil
				})
			})
			if time.Sleep(time.Second); how == "Close" {
				testenv.Must(t, c.Close())
			}
			stop()
			if err := <-result; !errors.Is(err, client.ErrClientClosed) {
				testenv.Must(t, err)
			}
			wantEqual(t, "jobs and their next attempts after "+how, drain(t, cluster.Dial(), "jobs"), "2/1")
			wantEqual(t, "warnings after "+how, log.String(), "")
		})
	}
}

func TestPanicAfterAckIsLogged(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		jobs := queueOf(t, cluster.Dial(log.option()), 1, 0)
		jobs.Close()
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
			testenv.Must(t, j.Ack(ctx))
			panic("nil map")
		}))
		synctest.Wait()
		wantEqual(t, "records of the panic", log.Count("panic: nil map"), 1)
	})
}

// A worker can be started under a lock, with a context that is detached from it.
func TestDetachedWorkerOutlivesAHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs, hold := queueOf(t, c, 3, 1), must(c.Mutex("m").LockContext(t.Context()))(t)
		jobs.Close()
		result := begin(func() error {
			return jobs.Work(context.WithoutCancel(hold.Context()), 1, func(ctx context.Context, _ job) error { return sleep(ctx, time.Second) })
		})
		testenv.Must(t, hold.Unlock(t.Context()))
		testenv.Must(t, <-result)
		wantEqual(t, "dead letters", drain(t, c, "dead"), "")
	})
}

func TestDoRefusesAReleasedHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		hold, runs := must(cluster.Dial().Mutex("m").LockContext(t.Context()))(t), 0
		count := func(context.Context, client.Token) error { runs++; return nil }
		testenv.Must(t, hold.Do(t.Context(), count))
		wantErr(t, hold.Do(t.Context(), count), client.ErrReleased)
		wantEqual(t, "runs", runs, 1)
	})
}
