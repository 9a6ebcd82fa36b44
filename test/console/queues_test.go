//go:build chromium

package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"coordd.dev/client"
	"coordd.dev/internal/display"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// This file tests that an operator can diagnose and repair a queue with nothing but the console.

// A jobQueue is a channel that records which of its jobs have succeeded.
type jobQueue struct {
	*cluster
	name  string
	valid []string

	mu   sync.Mutex
	done map[string]bool
}

// newQueue creates a channel with the given jobs, followed by three valid ones.
func (c *cluster) newQueue(name string, policy client.RetryPolicy, jobs ...string) *jobQueue {
	c.t.Helper()
	q := &jobQueue{cluster: c, name: name, valid: []string{"order 1", "order 2", "order 3"}, done: map[string]bool{}}
	ch := client.NewChan[string](c.dial("shop", "web-1"), name, 100, client.WithCodec(client.Raw()))
	testenv.Must(c.t, ch.SetRetryPolicy(c.ctx, policy))
	for _, job := range append(jobs, q.valid...) {
		testenv.Must(c.t, ch.SendContext(c.ctx, job))
	}
	return q
}

// work starts a worker on a host, which runs one job at a time until the test ends.
func (q *jobQueue) work(host string, run func(context.Context, *client.Delivery[string]) error) {
	ch := client.NewChan[string](q.dial(q.name, host), q.name, 100, client.WithCodec(client.Raw()), client.WithMaxWorkerBackoff(200*time.Millisecond))
	q.calls.Go(func() {
		_ = ch.Work(q.ctx, 1, func(ctx context.Context, job *client.Delivery[string]) error { // it fails if the client is closed first
			err := run(ctx, job)
			q.mu.Lock()
			defer q.mu.Unlock()
			if err == nil {
				q.done[job.Value] = true
			}
			return err
		})
	})
}

func succeed(context.Context, *client.Delivery[string]) error { return nil }

// diagnose finds the queue on the landing page, opens its page, and checks that it shows one problem.
func (q *jobQueue) diagnose(b *tab, problem display.QueueProblem) {
	b.t.Helper()
	b.visit("/console/")
	b.await("#objects tbody tr", q.name+" channel", string(problem))
	b.inspect("landing")
	b.follow("#objects a", q.name)
	b.await("#findings .notice", "Next step:")
	eventually(b.t, func() error {
		if got := eval[[]string](b, `() => [...document.querySelectorAll(".problem")].map(e => e.textContent)`); !slices.Equal(got, []string{string(problem)}) {
			return fmt.Errorf("the problems of %s are %q, want %s", q.name, got, problem)
		}
		return nil
	})
	b.inspect(q.name)
}

// wantRepaired waits until the queue is empty and has no problem, and checks which jobs have succeeded.
func (q *jobQueue) wantRepaired(b *tab, others ...string) {
	b.t.Helper()
	b.visit(objectPath("channel", q.name))
	b.await("#content:not(:has(.problem)) #facts", "open, 0 of 100")
	q.mu.Lock()
	defer q.mu.Unlock()
	if got, want := slices.Sorted(maps.Keys(q.done)), append(others, q.valid...); !slices.Equal(got, want) {
		b.t.Errorf("the jobs %q of %s have succeeded, want %q", got, q.name, want)
	}
}

// inspect checks the current page at the width of a phone. With -every-page, it also takes screenshots.
func (b *tab) inspect(name string) {
	b.t.Helper()
	for _, s := range []screen{narrow, wide} {
		b.emulate(s, light)
		b.wantNoSidewaysScrolling(name)
		if *everyPageDir != "" {
			writeImage(b.t, *everyPageDir, "stuck-"+name+"-"+s.name, run(b, chromedp.FullScreenshot(100)))
		}
	}
	b.wantNoPlantedElement()
}

func TestRepairStuckQueues(t *testing.T) {
	t.Parallel()
	c, b := signedInTab(t)
	crowd := c.dial("tenants", "web-9")
	var locked sync.WaitGroup
	holds := make([]*client.Hold, 2000)
	defer runtime.KeepAlive(holds)
	for i := range holds {
		locked.Go(func() { holds[i], _ = crowd.Mutex(fmt.Sprint("accounts/", i)).LockContext(c.ctx) }) // the page has their number
	}
	locked.Wait()
	b.visit("/console/")
	b.await("#objects caption", "2,000 objects")

	repairWithoutWorkers(c, b)
	repairBusyWorkers(c, b)
	repairFailingJob(c, b)
	repairDeadLetters(c, b)
}

func repairWithoutWorkers(c *cluster, b *tab) {
	q := c.newQueue("invoices", client.RetryPolicy{Backoff: time.Millisecond})
	q.diagnose(b, display.NoWorkers)
	b.want("#facts", "Ready jobs 3", "Oldest job")
	b.follow("#findings a", "ready jobs")
	b.want("#jobs", q.valid...)
	q.work("worker-1", succeed)
	q.wantRepaired(b)
}

func repairBusyWorkers(c *cluster, b *tab) {
	q := c.newQueue("reports", client.RetryPolicy{Backoff: time.Millisecond}, "hangs once")
	q.work("worker-2", func(ctx context.Context, job *client.Delivery[string]) error {
		if job.Value == "hangs once" && job.Attempt == 1 {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	q.diagnose(b, display.WorkersBusy)
	b.follow("#findings a", "running jobs")
	b.want("#jobs tbody tr", "hangs once", "running for", "worker-2")
	b.follow("#jobs a", "hangs once")
	b.inspect("running-job")
	b.follow("#hung a", "Release")
	b.follow("#confirm button", "Release")
	q.wantRepaired(b, "hangs once")
}

func repairFailingJob(c *cluster, b *tab) {
	const poison, reason = `<b id="planted">`, "Traceback (most recent call last):\n  File \"hook.py\", line 7, in <module>\n\nValueError: <img src=x>"
	q := c.newQueue("webhooks", client.RetryPolicy{Backoff: time.Second, MaxBackoff: time.Second}, poison)
	q.work("worker-3", func(_ context.Context, job *client.Delivery[string]) error {
		if job.Value == poison {
			return errors.New(reason)
		}
		return nil
	})
	q.diagnose(b, display.Failing)
	b.await("#history", "failed")
	b.want("#failure", "ago", "worker-3")
	if got := eval[string](b, `() => document.querySelector("#failure .reason").innerText`); got != reason {
		b.t.Errorf("the reason reads %q, want %q", got, reason)
	}
	b.follow("#findings a", "remove jobs")
	b.inspect("jobs")
	b.follow("#jobs a", poison)
	b.want("#element", poison)
	b.inspect("job")
	b.follow("#confirm button", "Remove the job")
	b.want("#result", q.name)
	b.inspect("result")
	c.awaitAudit("RemoveJob", q.name)
	q.wantRepaired(b)
}

func repairDeadLetters(c *cluster, b *tab) {
	q := c.newQueue("payments", client.RetryPolicy{MaxAttempts: 5, DeadLetter: "rejected"})
	var fixed atomic.Bool
	q.work("worker-4", func(ctx context.Context, job *client.Delivery[string]) error {
		if fixed.Load() {
			return nil
		}
		err := errors.New("charge card:\nthe API key has expired")
		return errors.Join(err, job.Reject(ctx, err))
	})
	b.visit("/console/queues")
	b.await("#queues tr", q.name, "3 in rejected")
	b.inspect("queues")
	q.diagnose(b, display.DeadLetters)
	b.want("#dead-letters tr", "order 3", "the API key has expired")
	fixed.Store(true)
	b.follow("#findings a", "Send them back")
	b.follow("#confirm button", "Send them back")
	b.want("#result", "3 of 3")
	q.wantRepaired(b)
}

// loseFirstResponse returns a proxy for a node's console that passes the first POST on, but never responds to it. The
// channel receives a value whenever the console has handled a POST.
func loseFirstResponse(t *testing.T, node *daemons.Node) (*daemons.Node, <-chan struct{}) {
	proxy, posts := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.Admin}), make(chan struct{}, 10)
	var lost atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method != http.MethodPost:
			proxy.ServeHTTP(w, r)
		case lost.Swap(true):
			posts <- struct{}{}
			proxy.ServeHTTP(w, r)
		default:
			proxy.ServeHTTP(httptest.NewRecorder(), r)
			posts <- struct{}{}
			<-r.Context().Done()
		}
	}))
	t.Cleanup(server.Close)
	return &daemons.Node{Admin: server.Listener.Addr().String()}, posts
}

func TestDoubleClickAndReload(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	emails := c.deadLetters("a", "b", "c", "d", "e")
	c.awaitReplication()
	proxy, posts := loseFirstResponse(t, c.follower())
	b := openTab(t, proxy)
	b.disableJavaScript()
	b.visit("/console/redrive?name=" + emailQueue)
	b.fill("input[name=count]", "2")
	at := eval[[]float64](b, `() => { const r = document.querySelector("#confirm button").getBoundingClientRect(); return [r.x + 5, r.y + 5]; }`)

	for clicks := range int64(2) {
		for _, event := range []input.DispatchMouseEventType{input.DispatchMouseEventTypeMousePressed, input.DispatchMouseEventTypeMouseReleased} {
			call(b, input.DispatchMouseEvent, input.DispatchMouseEventParams{Type: event, X: at[0], Y: at[1], Button: input.MouseButtonLeft, ClickCount: 1 + clicks})
		}
		receive(t, posts, "the request of a click")
	}
	b.await("#result", "2 of 2")
	result := b.text("main")
	run(b, chromedp.Reload())
	if got := b.text("main"); got != result || len(posts) != 0 {
		t.Errorf("a reload has sent %d forms, and shows %q, want %q", len(posts), got, result)
	}
	if n, err := emails.LenContext(c.ctx); n != 2 || err != nil {
		t.Errorf("%d dead letters were sent back, %v; want 2", n, err)
	}
}
