package run

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
)

// Without a terminal, coordctl reports a wait once, and a second time when a cluster that did not
// answer says who holds the lock.
func TestProgressNamesHolderOnceKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		if _, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("deploy").LockContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		c := cluster.Dial(client.WithTTL(time.Hour))
		cluster.Pause(c)
		var stderr bytes.Buffer
		r := newTestRunner(Options{}, Claim{})
		r.Stderr = &stderr
		p := r.reportProgress(t.Context(), nil, c)
		time.Sleep(10 * app.QuietPeriod)
		cluster.Resume(c)
		time.Sleep(10 * app.QuietPeriod)
		p.stop()
		lines := strings.Split(stderr.String(), "\n")
		if len(lines) != 3 || lines[0] != "coordctl: waiting for deploy: no response from the cluster" ||
			!strings.HasPrefix(lines[1], "coordctl: waiting for deploy: held ") {
			t.Errorf("stderr is\n%s", &stderr)
		}
	})
}

// If the cluster does not answer, coordctl gives up at most a second after -w, whatever --timeout is.
func TestWaitLimitIsKeptWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 1)
		c := cluster.Dial(client.WithTTL(time.Hour))
		cluster.Pause(c)
		r := newTestRunner(Options{wait: app.QuietPeriod + app.QuietPeriod/2, answerTimeout: time.Hour}, Claim{})
		r.Stderr = &bytes.Buffer{}
		ctx, giveUp := context.WithCancelCause(t.Context())
		start := time.Now()
		p := r.reportProgress(ctx, giveUp, c)
		<-ctx.Done()
		if late := time.Since(start) - r.wait; late != app.StatusTimeout || !errors.Is(context.Cause(ctx), errWaitOver) {
			t.Errorf("late by %v: %v", late, context.Cause(ctx))
		}
		if status := p.stop(); status != "" {
			t.Errorf("status of a cluster that does not answer: %s", status)
		}
		cluster.Resume(c)
	})
}
