package client_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// The tests of the error policy that need access control are in internal/server/longrunning_test.go.

func TestMaxWorkerBackoff(t *testing.T) {
	for _, limit := range []time.Duration{0, 20 * time.Millisecond, time.Second, 12 * time.Second} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			var log logBook
			jobs := queueOf(t, cluster.Dial(log.option()), 9, 1, client.WithMaxWorkerBackoff(limit))
			jobs.Close()
			last, longest := time.Now(), time.Duration(0)
			testenv.Must(t, jobs.Work(t.Context(), 1, func(context.Context, job) error {
				last, longest = time.Now(), max(longest, time.Since(last))
				return errors.New("bad job")
			}))
			wantEqual(t, "longest delay", longest.Round(10*time.Millisecond), limit)
			wantEqual(t, "mentions of the option", len(log.find("WithMaxWorkerBackoff")), min(int(limit.Milliseconds()), 1))
			wantErr(t, queueOf(t, cluster.Dial(), 0, 0, client.WithMaxWorkerBackoff(-1)).Work(t.Context(), 1, nil), client.ErrInvalid)
		})
	}
}

func TestDeliveriesReleasesARevokedElement(t *testing.T) {
	withAndWithoutNow(t, func(t *testing.T, a, b *client.Client, now bool) {
		jobs := queueOf(t, a, 1, 0)
		jobs.Close()
		for d, err := range jobs.Deliveries(t.Context()) {
			testenv.Must(t, err)
			if d.Attempt == 1 {
				revokeHold(t, b, coordv1.Kind_KIND_CHAN, "jobs", now)
				<-d.Lost()
				continue
			}
			testenv.Must(t, d.Ack(t.Context()))
		}
	})
}

func TestIteratorAdoptsTheCapacityOfARecreatedChannel(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for v, err := range queueOf(t, c, 1, 0).All(t.Context()) {
			testenv.Must(t, err)
			if v == 2 {
				break
			}
			testenv.Must(t, client.NewChan[int](c, "jobs", 7).SendContext(t.Context(), 2))
		}
	})
}

func TestAllReportsAnUnknownOutcomeAndContinues(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ch := cluster.Dial(), client.NewChan[int](cluster.Dial(), "jobs", 1)
		time.AfterFunc(time.Second, func() { cluster.Pause(c) })
		time.AfterFunc(3*time.Minute, func() { // after the cluster has discarded the session's results
			ch.Send(7)
			ch.Close()
			cluster.Resume(c)
		})
		var values []int
		var errs []error
		for v, err := range client.NewChan[int](c, "jobs", 1).All(t.Context()) {
			values, errs = append(values, v), append(errs, err)
		}
		if !slices.Equal(values, []int{0, 7}) || !errors.Is(errs[0], client.ErrUnknown) || errs[1] != nil {
			t.Errorf("All yielded %v with the errors %v, want ErrUnknown and then 7", values, errs)
		}
	})
}
