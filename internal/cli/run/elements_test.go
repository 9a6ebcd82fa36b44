package run

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/testenv"
)

func newTestWorker() *elementWorker {
	w := &elementWorker{source: ElementSource{Codec: client.Raw()}, capacity: Capacity{Given: 10}, backoff: retry.WorkerBackoff{Max: time.Minute}}
	w.runner = newTestRunner(Options{quiet: true}, Claim{Kind: client.KindChan, Name: "jobs", Acquire: w.receive, words: channelWording("jobs")})
	w.Stderr, w.signals = new(strings.Builder), make(chan os.Signal, 1)
	return w
}

// All elements fail. The backoff is longer than -w, which must not end the worker.
func TestFailingWorkerDelaysOnlyRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, w, began := coordtest.New(t).Dial(), newTestWorker(), time.Now()
		w.wait = 50 * time.Millisecond
		for _, v := range []string{"a", "b", "c"} {
			testenv.Must(t, w.channel(c).SendContext(t.Context(), []byte(v)))
		}
		var got []string
		for range 6 {
			_, hold, err := w.next(t.Context(), c)
			testenv.Must(t, err)
			element := hold.(elementHold)
			got = append(got, string(element.Value)+"@"+time.Since(began).Round(10*time.Millisecond).String())
			w.backoff.Failed(element.Attempt)
			testenv.Must(t, element.Nack(t.Context()))
		}
		if want := "a@0s b@0s c@0s a@100ms b@300ms c@700ms"; strings.Join(got, " ") != want {
			t.Errorf("the worker received %v, want %s", got, want)
		}
	})
}

// A printedLog passes the client's records to app.PrintClientRetry, as the logger of App.Dial does.
type printedLog struct {
	slog.Handler
	text *strings.Builder
}

func (printedLog) Enabled(context.Context, slog.Level) bool { return true }

func (l printedLog) Handle(_ context.Context, r slog.Record) error {
	app.PrintClientRetry(l.text, r)
	return nil
}

func TestStoppedWorkerWithdrawsOrSaysSo(t *testing.T) {
	for outage, withdrawn := range map[time.Duration]bool{8 * time.Second: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			cluster, w, log := coordtest.New(t), newTestWorker(), printedLog{slog.DiscardHandler, new(strings.Builder)}
			c := cluster.Dial(client.WithTTL(time.Hour), client.WithLogger(slog.New(log)))
			time.AfterFunc(time.Second, func() {
				cluster.Pause(c)
				w.signals <- syscall.SIGTERM
			})
			defer time.AfterFunc(outage, cluster.Heal).Stop()
			_, hold, err := w.next(t.Context(), c)
			if !errors.Is(err, app.ExitCode(app.ExitSignal+int(syscall.SIGTERM))) {
				t.Fatal(err)
			}
			w.leave(t.Context(), c, hold)
			cluster.Pause(c)
			_, err = cluster.Dial().Describe(t.Context(), client.KindChan, "jobs")
			if errors.Is(err, client.ErrNotFound) != withdrawn || strings.Contains(log.text.String(), "has not confirmed") == withdrawn {
				t.Errorf("after an outage of %v, Describe returns %v, and the worker has printed %q", outage, err, log.text)
			}
		})
	}
}

// Only then can a nested command report it to its worker.
func TestRefusalKeepsALimit(t *testing.T) {
	if f := newTestRunner(Options{}, Claim{}).refusal(client.ErrLimit, ""); !errors.Is(f.Err, client.ErrLimit) {
		t.Errorf("the cause is %v", f.Err)
	}
}
