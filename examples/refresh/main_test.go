package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/examples/internal/demo"
	"coordd.dev/examples/internal/demo/demotest"
)

func TestMain(m *testing.M) { demotest.Main(m, main) }

const user = "user-1"

type fixture struct {
	*testing.T
	cluster *coordtest.Cluster
	db      *database
	oauth   *provider
	callers sync.WaitGroup
}

// check runs a test in virtual time, and then checks how often the provider has got the user's first token.
func check(t *testing.T, presented int, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{T: t, cluster: coordtest.New(t)}
		f.db, f.oauth = newBackends(user)
		test(f)
		f.callers.Wait()
		if got := f.oauth.presented(firstToken(user)); got != presented {
			t.Errorf("the token was presented %d times, want %d", got, presented)
		}
	})
}

// slow delays the answer of a call for longer than a lease.
func slow[In, Out any](call demo.Func[In, Out]) demo.Func[In, Out] {
	return func(ctx context.Context, in In) (Out, error) {
		out, err := call(ctx, in)
		return out, errors.Join(err, demo.Work(ctx, 20*time.Second))
	}
}

func (f *fixture) replica() (*refresher, *client.Client) {
	c := f.cluster.Dial()
	return &refresher{client.NewFlight[int64](c, "refresh"), f.db.load, f.db.claim, f.db.save, slow(f.oauth.exchange)}, c
}

// ask begins a refresh that must end with the next version, or with the error want.
func (f *fixture) ask(ctx context.Context, r *refresher, expired int64, want error) {
	f.callers.Go(func() {
		if got, err := r.refresh(ctx, user, expired); !errors.Is(err, want) || err == nil && (got.Version != expired+1 || got.Tokens.Access == "") {
			f.Errorf("the refresh of version %d returned %+v, %v; want the error %v", expired, got, err, want)
		}
	})
	time.Sleep(time.Second)
}

func TestManyCallers(t *testing.T) {
	check(t, 1, func(f *fixture) {
		for range 15 { // the last ones come after the run
			r, _ := f.replica()
			f.ask(f.Context(), r, 1, nil)
			f.ask(f.Context(), r, 1, nil)
		}
	})
}

func TestCallerJoinsRunForOlderVersion(t *testing.T) {
	check(t, 1, func(f *fixture) {
		a, _ := f.replica()
		b, _ := f.replica()
		f.ask(f.Context(), a, 1, nil)
		f.callers.Wait()
		b.claim = slow(b.claim)
		f.ask(f.Context(), b, 1, nil)
		f.ask(f.Context(), a, 2, nil)
	})
}

func TestOrderlyStop(t *testing.T) {
	check(t, 1, func(f *fixture) {
		a, c := f.replica()
		b, _ := f.replica()
		ctx, stop := context.WithCancel(f.Context())
		f.ask(ctx, a, 1, context.Canceled)
		f.ask(f.Context(), b, 1, nil)
		stop()
		if err := c.Shutdown(f.Context()); err != nil {
			f.Error(err)
		}
	})
}

func TestDatabaseFailsAfterExchange(t *testing.T) {
	check(t, 1, func(f *fixture) {
		a, _ := f.replica()
		a.save = func(context.Context, row) (row, error) {
			a.save = f.db.save
			return row{}, errors.New("connection refused")
		}
		f.ask(f.Context(), a, 1, nil)
	})
}

func TestLostLease(t *testing.T) {
	for name, test := range map[string]struct {
		spent, successor bool
		presented        int
		want             error
	}{
		"before the exchange":           {false, true, 1, nil},
		"after it, without a successor": {true, false, 1, nil},
		"after it, with a successor":    {true, true, 2, errSignedOut},
	} {
		t.Run(name, func(t *testing.T) {
			check(t, test.presented, func(f *fixture) {
				a, c := f.replica()
				b, _ := f.replica()
				if !test.spent {
					a.claim = slow(a.claim)
				}
				f.ask(f.Context(), a, 1, test.want)
				f.cluster.Pause(c)
				if test.successor {
					f.ask(f.Context(), b, 1, test.want)
				}
				time.Sleep(time.Minute)
				f.cluster.Resume(c)
			})
		})
	}
}

func TestWrongArguments(t *testing.T) {
	check(t, 0, func(f *fixture) {
		r, _ := f.replica()
		for id, want := range map[string]string{"nobody": "no user has the id", user: "older than 7"} {
			if _, err := r.refresh(f.Context(), id, 7); err == nil || !strings.Contains(err.Error(), want) {
				f.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

func TestExample(t *testing.T) {
	out := demotest.Run(t)
	for text, want := range map[string]int{
		"user-1 continues with version 2":    3,
		"user-2 continues with version 2":    2,
		"user-3: the refresh token is spent": 2,
		"token of user-1: 1":                 1,
		"token of user-2: 1":                 1,
		"token of user-3: 2":                 1,
	} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%q is printed %d times, want %d:\n%s", text, got, want, out)
		}
	}
}
