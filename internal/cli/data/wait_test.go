package data

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/run"
)

// -w reports a timeout only if the cluster is available.
func TestOutageIsNotATimeout(t *testing.T) {
	const wait = 10 * time.Second
	flags := waitFlags{wait: app.Duration(wait)}
	for name, command := range map[string]func(*testing.T, *app.App, *client.Client) error{
		"waitgroup": func(t *testing.T, a *app.App, c *client.Client) error {
			return (&groupRun{App: a, name: "x"}).wait(t.Context(), c, &flags)
		},
		"recv": func(t *testing.T, a *app.App, c *client.Client) error {
			f := &recvFlags{Flags: new(run.Flags), capacity: 1, codec: "raw", count: 1}
			return (&receiver{App: a, recvFlags: f, waitFlags: flags, name: "x"}).run(t.Context(), c)
		},
		"send": func(t *testing.T, a *app.App, c *client.Client) error {
			return (&sender{App: a, sendFlags: &sendFlags{waitFlags: flags, codec: "raw"}, name: "x"}).run(t.Context(), c, []string{"v"})
		},
	} {
		for _, outage := range []time.Duration{0, wait + 2*time.Second, 5 * wait} {
			t.Run(name+"/"+outage.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster := coordtest.NewCluster(t, 1)
					cluster.Dial().WaitGroup("x").Add(1)
					c := cluster.Dial(client.WithTTL(time.Hour))
					cluster.Pause(c)
					defer cluster.Heal()
					defer time.AfterFunc(outage, cluster.Heal).Stop()
					err := command(t, &app.App{Stderr: new(strings.Builder)}, c)
					timedOut := app.AsFailure(err).Code == app.ExitTimeout
					if timedOut != (outage < 2*wait) || !strings.Contains(err.Error(), "gave up after 10s: ") {
						t.Errorf("exit code %d: %v", app.AsFailure(err).Code, err)
					}
				})
			})
		}
	}
}

// recv exits with 1 only for a drained channel.
func TestRecvFailureIsNotADrainedChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		c := cluster.Dial(client.WithTTL(time.Hour))
		queue := client.NewChan[[]byte](c, "x", 1, client.WithCodec(client.Raw()))
		_, broken := io.Pipe()
		_ = broken.Close()
		recv := func(want int) {
			t.Helper()
			f := &recvFlags{Flags: new(run.Flags), capacity: 1, codec: "raw", count: 1}
			r := &receiver{App: &app.App{Stdout: broken, Stderr: io.Discard}, recvFlags: f, waitFlags: waitFlags{wait: app.Duration(time.Minute)}, name: "x"}
			if err := r.run(t.Context(), c); app.AsFailure(err).Code != want {
				t.Errorf("%v: exit code %d, want %d", err, app.AsFailure(err).Code, want)
			}
		}
		queue.Send([]byte("element"))
		recv(app.ExitCoordctl)
		time.AfterFunc(time.Second, func() { cluster.Pause(c) })
		recv(app.ExitUnknown)
		cluster.Resume(c)
		queue.Close()
		recv(app.ExitFailed)
	})
}
