package run

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// A command succeeds, but the cluster does not respond when coordctl records that.
func TestUnconfirmedSuccessIsUnknown(t *testing.T) {
	const name = "task"
	for kind, acquire := range map[client.Kind]AcquireFunc{
		client.KindWaitGroup: JoinGroup(name),
		client.KindOnce:      (&onceJob{name: name}).claim(false).Acquire,
		client.KindChan: func(ctx context.Context, c *client.Client) (Hold, error) {
			queue := client.NewChan[[]byte](c, name, 1)
			queue.Send([]byte("element"))
			d, err := queue.RecvAck(ctx)
			return elementHold{Delivery: d}, err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := coordtest.New(t)
			c := cluster.Dial(client.WithTTL(time.Hour))
			hold, err := acquire(t.Context(), c)
			testenv.Must(t, err)
			cluster.Pause(c)
			defer cluster.Resume(c)
			r := newTestRunner(Options{argv: []string{"job"}}, Claim{Kind: kind, Name: name})
			if err := r.complete(t.Context(), hold.(taskHold)); err == nil || app.AsFailure(err).Code != app.ExitUnknown {
				t.Errorf("%v: %v, want exit code %d", kind, err, app.ExitUnknown)
			}
		})
	}
}

func TestCronReportsTicksMissedBehindARun(t *testing.T) {
	for runTime, want := range map[time.Duration]int{59 * time.Minute: 0, 150 * time.Minute: 2} {
		synctest.Test(t, func(t *testing.T) {
			var stderr strings.Builder
			r := &cronReplica{runner: newTestRunner(Options{argv: []string{"job"}}, Claim{}), rules: hourlyRules()}
			r.Stderr = &stderr
			stop := r.reportOverrun(t.Context())
			time.Sleep(runTime)
			stop()
			time.Sleep(time.Hour)
			if got := strings.Count(stderr.String(), "is missed"); got != want {
				t.Errorf("a run of %v caused %d reports, want %d: %s", runTime, got, want, &stderr)
			}
		})
	}
}
