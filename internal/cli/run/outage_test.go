package run

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/testenv"
)

// contendedClaims returns a claim for each command. Only one runner at a time can acquire it.
func contendedClaims() map[string]func(r *runner) Claim {
	return map[string]func(r *runner) Claim{
		"lock":  func(r *runner) Claim { return lockClaim("x", false, r.nonblock, 0) },
		"sem":   func(r *runner) Claim { return semaphoreClaim("x", share{count: 1, limit: 1}, r.nonblock) },
		"elect": func(*runner) Claim { return electionClaim("x", "", 0) },
		"once":  func(r *runner) Claim { return (&onceJob{name: "x"}).claim(r.nonblock) },
		"limit": func(r *runner) Claim { return r.tokenClaim(tokenRequest{name: "x", rate: 1e-6, burst: 1, weight: 1}) },
		"recv": func(r *runner) Claim {
			w := &elementWorker{runner: r, source: ElementSource{Codec: client.Raw()}, capacity: Capacity{Given: 1}}
			return Claim{Kind: client.KindChan, Name: "x", Acquire: w.receive, words: channelWording("x")}
		},
	}
}

// The conflict exit code requires confirmation from the cluster.
func TestOutageIsNotAConflict(t *testing.T) {
	const wait = 10 * time.Second
	for _, tt := range []struct {
		name     string
		options  Options
		held     bool
		from, to time.Duration // the outage
		code     int
	}{
		{"outage", Options{wait: wait}, true, wait / 2, time.Minute, app.ExitCoordctl},
		{"outage with -n", Options{nonblock: true}, true, 0, time.Minute, app.ExitCoordctl},
		{"free after outage", Options{wait: wait}, false, 0, wait + 4*time.Second, app.ExitCoordctl},
		{"interruption in the middle", Options{wait: wait}, true, time.Second, wait / 2, app.ExitNotAcquired},
		{"interruption at the end", Options{wait: wait}, true, wait - time.Second, wait + 3*time.Second, app.ExitNotAcquired},
	} {
		for command, claim := range contendedClaims() {
			t.Run(tt.name+"/"+command, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster := coordtest.NewCluster(t, 1)
					other, c := cluster.Dial(client.WithTTL(time.Hour)), cluster.Dial(client.WithTTL(time.Hour))
					testenv.Must(t, client.NewChan[[]byte](other, "x", 1, client.WithCodec(client.Raw())).SendContext(t.Context(), nil))
					acquire := func(o Options, c *client.Client) (Hold, error) {
						r := newTestRunner(o, Claim{})
						r.Stderr, r.claim = new(strings.Builder), claim(r)
						return r.waitForHold(t.Context(), c)
					}
					if tt.held {
						hold, err := acquire(Options{}, other)
						if testenv.Must(t, err); hold != nil {
							defer func() { testenv.Must(t, hold.Unlock(t.Context())) }()
						}
					}
					if tt.from == 0 {
						cluster.Pause(c)
					} else {
						time.AfterFunc(tt.from, func() { cluster.Pause(c) })
					}
					defer cluster.Heal()
					defer time.AfterFunc(tt.to, cluster.Heal).Stop()
					_, err := acquire(tt.options, c)
					if err == nil && !tt.held && command == "limit" {
						return // the cluster granted the tokens before the cancellation arrived
					}
					if f, ok := errors.AsType[*app.Failure](err); !ok || f.Code != tt.code {
						t.Errorf("got %+v, want exit code %d", err, tt.code)
					}
				})
			})
		}
	}
}

func TestLeaderChangeIsStillAConflict(t *testing.T) {
	const wait = 10 * time.Second
	for _, at := range []time.Duration{wait / 2, wait - time.Second, wait - time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			cluster := coordtest.NewCluster(t, 3)
			hold, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex("deploy").LockContext(t.Context())
			testenv.Must(t, err)
			r := newTestRunner(Options{wait: wait}, Claim{})
			r.Stderr = new(strings.Builder)
			c := cluster.Dial(client.WithTTL(time.Hour))
			time.AfterFunc(at, cluster.Leader().Kill)
			if _, err := r.waitForHold(t.Context(), c); err == nil || app.AsFailure(err).Code != app.ExitNotAcquired {
				t.Errorf("leader killed after %v: %v", at, err)
			}
			testenv.Must(t, hold.Unlock(t.Context()))
		})
	}
}
