package client_test

import (
	"context"
	"maps"
	"path"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// wantKeptUntilStop checks that b gets the object only when the work stops, several TTLs from now.
func wantKeptUntilStop(t *testing.T, form holdForm, b *client.Client, stop func()) {
	t.Helper()
	granted := start(func() { form.awaitGrant(t, b) })
	time.Sleep(time.Minute)
	mustBlock(t, granted, "the next holder")
	stopped := time.Now()
	stop()
	<-granted
	wantAfter(t, stopped, 0)
}

func wantSessions(t *testing.T, c *client.Client, n int) {
	t.Helper()
	synctest.Wait()
	list := must(coordv1.NewSessionServiceClient(c.Link()).ListSessions(t.Context(), &coordv1.ListSessionsRequest{}))(t)
	wantEqual(t, "sessions", len(list.GetSessions()), n)
}

func TestShutdownKeepsHoldsUnderRunningWork(t *testing.T) {
	forms := toldForms(context.Background())
	maps.Copy(forms, syncForms())
	eachForm(t, forms, func(t *testing.T, form holdForm, cluster *coordtest.Cluster, _ <-chan exit) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		stop := form.begin(a)
		defer stop()
		began := time.Now()
		wantErr(t, a.Shutdown(within(t, 5*time.Second)), context.DeadlineExceeded)
		wantAfter(t, began, 6*time.Second)
		wantKeptUntilStop(t, form, b, stop)
		wantSessions(t, b, 1)
	})
}

// Close is the program's release of a plain hold, but a callback releases its hold by returning.
func TestCloseKeepsHoldsUnderRunningCallbacks(t *testing.T) {
	forms := toldForms(context.Background())
	maps.Copy(forms, syncForms())
	callback := regexp.MustCompile(`Do|Run|Once`)
	eachForm(t, forms, func(t *testing.T, form holdForm, cluster *coordtest.Cluster, _ <-chan exit) {
		a, b := cluster.Dial(), cluster.Dial()
		stop := form.begin(a)
		defer stop()
		testenv.Must(t, a.Close())
		if callback.MatchString(path.Base(t.Name())) {
			wantKeptUntilStop(t, form, b, stop)
		}
		wantSessions(t, b, 1)
	})
}

// A program may exit as soon as Do returns, so the release must have been sent by then.
func TestCallbackThatClosesItsClientReleasesBeforeDoReturns(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		err := a.Mutex("m").Do(t.Context(), func(context.Context, client.Token) error { return a.Close() })
		cluster.Pause(a) // the process exits
		wantErr(t, err, client.ErrLost)
		wantEqual(t, "TryLock", b.Mutex("m").TryLock(), true)
	})
}

func TestGracePeriodKeepsHoldsUnderRunningWork(t *testing.T) {
	for name := range toldForms(t.Context()) {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				form := toldForms(within(t, time.Second), client.WithGrace(time.Second))[name]
				stop := form.begin(cluster.Dial())
				defer stop()
				wantKeptUntilStop(t, form, cluster.Dial(), stop)
			})
		})
	}
}

// The timeout cancels the work and requeues the job. Only Close releases the lock.
func TestShutdownRequeuesJobsBesideAKeptLock(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		job := must(queueOf(t, a, 1, 9).RecvAck(t.Context()))(t)
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		a.Mutex("plain").Lock()
		wantErr(t, a.Shutdown(within(t, time.Second)), context.DeadlineExceeded)
		cluster.Pause(a) // the process exits
		wantErr(t, context.Cause(h.Context()), client.ErrLost)
		wantErr(t, context.Cause(job.Context()), client.ErrLost)
		wantEqual(t, "the next attempt", must(queueOf(t, b, 0, 0).RecvAck(within(t, time.Second)))(t).Attempt, 1)
		wantHeld(t, b, client.KindLock, "m", 1, 0)
		cluster.Resume(a)
		testenv.Must(t, a.Close())
		wantSessions(t, b, 1)
	})
}

func TestShutdownStoresTheResultOfALateOnce(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		stop := syncForms()["Once.Do"].begin(a)
		wantErr(t, a.Shutdown(within(t, time.Second)), context.DeadlineExceeded)
		stop()
		cluster.Dial().Once("m").Do(func() { t.Error("the function ran twice") })
	})
}

// Unlike Close, Shutdown does not release a lock, so its loss still has to stop the work.
func TestLossAroundShutdown(t *testing.T) {
	for _, after := range []time.Duration{0, 9500 * time.Millisecond} {
		withExits(t, func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit) {
			a := cluster.Dial()
			a.Mutex("m").Lock()
			renewed := disconnect(cluster, a)
			time.Sleep(after)
			wantErr(t, a.Shutdown(within(t, 0)), context.DeadlineExceeded)
			time.Sleep(time.Minute)
			wantExit(t, exits, renewed, 9800*time.Millisecond)
		})
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		losses := make(chan *client.LostError, 1)
		a := cluster.Dial(client.WithOnLost(func(e *client.LostError) { losses <- e }))
		a.Mutex("m").Lock()
		wantErr(t, a.Shutdown(within(t, 0)), context.DeadlineExceeded)
		cluster.Pause(a)
		time.Sleep(time.Minute)
		wantEqual(t, "calls of the WithOnLost function", len(losses), 1)
	})
}

// The cluster keeps a revoked lock until its work has stopped, and so does Shutdown.
func TestShutdownWaitsForARevokedHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		stop := toldForms(t.Context())["LockContext"].begin(a)
		revokeHold(t, a, coordv1.Kind_KIND_LOCK, "m", false)
		shut := beginShutdown(t, a)
		time.Sleep(5 * time.Second)
		wantHeld(t, cluster.Dial(), client.KindLock, "m", 1, 0)
		stop()
		testenv.Must(t, <-shut)
	})
}
