package server_test

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// This file tests the Go client's error policy against a node with access control.

// A longCall runs until ctx is done, and calls progress whenever it receives something.
type longCall func(ctx context.Context, c *client.Client, progress func()) error

func consume[T any](seq iter.Seq2[T, error], f func(T)) error {
	for v, err := range seq {
		if err != nil {
			return err
		}
		f(v)
	}
	return nil
}

var longCalls = map[string]longCall{
	"Election.Run": func(ctx context.Context, c *client.Client, progress func()) error {
		return c.Election("set/0").Run(ctx, "", func(ctx context.Context, _ client.Token) error {
			progress()
			<-ctx.Done()
			return ctx.Err()
		})
	},
	"Work": func(ctx context.Context, c *client.Client, progress func()) error {
		return client.NewChan[int](c, "work", 1).Work(ctx, 2, func(context.Context, *client.Delivery[int]) error {
			progress()
			return nil
		})
	},
	"All": func(ctx context.Context, c *client.Client, progress func()) error {
		return consume(client.NewChan[int](c, "all", 1).All(ctx), func(int) { progress() })
	},
	"Deliveries": func(ctx context.Context, c *client.Client, progress func()) error {
		return consume(client.NewChan[int](c, "deliveries", 1).Deliveries(ctx), func(d *client.Delivery[int]) {
			if d.Ack(ctx) == nil {
				progress()
			}
		})
	},
	"Map.Watch": func(ctx context.Context, c *client.Client, progress func()) error {
		return consume(client.NewMap[string, int](c, "map").Watch(ctx, 0), func(client.Event[string, int]) { progress() })
	},
	"Election.Observe": func(ctx context.Context, c *client.Client, progress func()) error {
		return consume(c.Election("set/0").Observe(ctx), func(client.Leader) { progress() })
	},
	"Shards.Observe": func(ctx context.Context, c *client.Client, progress func()) error {
		return consume(c.Shards("set", 1).Observe(ctx), func([]client.Leader) { progress() })
	},
}

// A deployment is a node with an application and an administrator.
type deployment struct {
	*securedNode
	app, root *client.Client
	tokenPath string // the application's
	appLog    testenv.Log
	dials     atomic.Int32
}

func newDeployment(t *testing.T) *deployment {
	t.Helper()
	d := &deployment{securedNode: startSecured(t, principalJSON("root", allRights()), principalJSON("app", allRights()))}
	d.root, _ = d.dialAs("root", slog.DiscardHandler)
	d.app, d.tokenPath = d.dialAs("app", slog.NewTextHandler(&d.appLog, nil))
	return d
}

func (d *deployment) dialAs(token string, log slog.Handler) (c *client.Client, tokenPath string) {
	tokenPath = filepath.Join(d.t.TempDir(), "token")
	testenv.Must(d.t, os.WriteFile(tokenPath, []byte(token), 0o600))
	c, err := client.Dial(d.t.Context(), "127.0.0.1:1", client.WithCredentialsFile(tokenPath), client.WithLogger(slog.New(log)),
		client.WithDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			d.dials.Add(1)
			return d.listener.DialContext(ctx)
		}))
	testenv.Must(d.t, err)
	d.t.Cleanup(func() { _ = c.Close() })
	return c, tokenPath
}

// setApp replaces the application's entry in the credentials file.
func (d *deployment) setApp(principal string) {
	d.writeCredentials(principalJSON("root", allRights()), principal)
	awaitReload()
}

func (d *deployment) rotateToken() {
	testenv.Must(d.t, os.WriteFile(d.tokenPath, []byte("next"), 0o600))
	d.setApp(strings.Replace(principalJSON("next", allRights()), `"next"`, `"app" `, 1))
}

// restrict replaces the application's entry for a while. It revokes the session, so that parked
// calls are sent again.
func (d *deployment) restrict(principal string) {
	d.setApp(principal)
	id, err := strconv.ParseUint(string(d.app.Session().ID), 16, 64)
	testenv.Must(d.t, err)
	_, err = coordv1.NewSessionServiceClient(d.as("root")).RevokeSession(d.t.Context(), &coordv1.RevokeSessionRequest{SessionId: id})
	testenv.Must(d.t, err)
	time.Sleep(30 * time.Second)
	d.setApp(principalJSON("app", allRights()))
}

// wantSurvival starts every long-running call as a standby or an idle receiver, calls disturb, and
// checks that each call still makes progress.
func (d *deployment) wantSurvival(disturb func()) {
	ctx := d.t.Context()
	leader, err := d.root.Election("set/0").Campaign(ctx, "")
	testenv.Must(d.t, err)
	progressed := map[string]*atomic.Bool{}
	for name, call := range longCalls {
		flag := new(atomic.Bool)
		progressed[name] = flag
		go func() { // exits with the test
			if err := call(ctx, d.app, func() { flag.Store(true) }); ctx.Err() == nil {
				d.t.Errorf("%s returned %v", name, err)
			}
		}()
	}
	time.Sleep(time.Second)
	disturb()
	for _, flag := range progressed {
		flag.Store(false)
	}
	testenv.Must(d.t, leader.Resign(ctx))
	client.NewMap[string, int](d.root, "map").Store("key", 1)
	for _, name := range []string{"work", "all", "deliveries"} {
		client.NewChan[int](d.root, name, 1).Send(1)
	}
	time.Sleep(20 * time.Second)
	for name, flag := range progressed {
		if !flag.Load() {
			d.t.Errorf("%s made no progress; the log is:\n%s", name, &d.appLog)
		}
	}
}

// The renamed principal cannot replace the session of its old name, so the client must open an unrelated session.
func TestClientSurvivesRenamedPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		old, err := d.app.Mutex("held").LockContext(t.Context())
		testenv.Must(t, err)
		received := make(chan error)
		go func() {
			_, _, err := client.NewChan[int](d.app, "jobs", 1).RecvContext(t.Context())
			received <- err
		}()
		synctest.Wait()
		d.setApp(strings.Replace(principalJSON("app", allRights()), `"app"`, `"new"`, 1))
		<-old.Lost()
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second) // the old session expires within 10 s
		defer cancel()
		_, err = d.app.Mutex("held").LockContext(ctx)
		testenv.Must(t, err)
		if err := <-received; !errors.Is(err, client.ErrUnknown) {
			t.Errorf("a receive in the old session returned %v", err)
		}
	})
}

func TestLongCallsSurviveTokenRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		hold, err := d.app.Mutex("held").LockContext(t.Context())
		testenv.Must(d.t, err)
		d.wantSurvival(d.rotateToken)
		testenv.Must(d.t, hold.Unlock(t.Context()))
		if log := d.appLog.String(); strings.Contains(log, `call="watch`) {
			t.Errorf("a watch logged a routine rotation:\n%s", log)
		}
	})
}

// On a slow network, reconnecting could take longer than the session's lease.
func TestTokenRotationKeepsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		before := d.dials.Load()
		d.rotateToken()
		_, err := d.app.Mutex("m").LockContext(t.Context())
		testenv.Must(d.t, err)
		if n := d.dials.Load() - before; n != 0 {
			t.Errorf("the client opened %d new connections", n)
		}
	})
}

func TestLongCallsSurviveRestrictions(t *testing.T) {
	for name, tt := range map[string]struct {
		principal, message string
		atLeast            int
	}{
		"no rights": {principalJSON("app", ruleJSON("lock", "x", "read", "")), "retrying after an error", len(longCalls)},
		"no token":  {principalJSON("other", allRights()), "retrying after an error", 1},
		"quota":     {withQuota(principalJSON("app", allRights()), `"waits":1`), "because of a limit", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDeployment(t)
				d.wantSurvival(func() { d.restrict(tt.principal) })
				if n := strings.Count(d.appLog.String(), tt.message); n < tt.atLeast || n > len(longCalls)+1 { // and one for the session
					t.Errorf("%q was logged %d times:\n%s", tt.message, n, &d.appLog)
				}
			})
		})
	}
}

// The standby is elected and revoked while it is disconnected, so its function never runs.
func TestStandbySurvivesDenialAfterALostGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		leader, err := d.root.Election("set/0").Campaign(t.Context(), "")
		testenv.Must(d.t, err)
		returned := make(chan error, 1)
		go func() { returned <- longCalls["Election.Run"](t.Context(), d.app, func() {}) }()
		time.Sleep(time.Second)
		d.setApp(principalJSON("other", allRights()))
		testenv.Must(d.t, leader.Resign(t.Context()))
		list, err := coordv1.NewInspectServiceClient(d.as("root")).ListObjects(t.Context(), &coordv1.ListObjectsRequest{})
		testenv.Must(d.t, err)
		holder := list.GetObjects()[0].GetHolder()
		_, err = coordv1.NewObjectServiceClient(d.as("root")).RevokeHold(t.Context(), &coordv1.RevokeHoldRequest{
			Kind: coordv1.Kind_KIND_ELECTION, Name: "set/0", SessionId: holder.GetSessionId(), Seq: holder.GetSeq(),
		})
		testenv.Must(d.t, err)
		d.setApp(principalJSON("app", ruleJSON("lock", "x", "read", "")))
		if time.Sleep(30 * time.Second); len(returned) > 0 {
			t.Errorf("Run returned %v", <-returned)
		}
	})
}

func TestLongCallsFailFastWithoutRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		d.setApp(principalJSON("app", ruleJSON("lock", "x", "read", "")))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for name, call := range longCalls {
			if err := call(ctx, d.app, func() {}); !errors.Is(err, client.ErrForbidden) {
				t.Errorf("%s returned %v, want ErrForbidden", name, err)
			}
		}
	})
}

func TestTaskFinishesOnceItsRightIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDeployment(t)
		d.app.WaitGroup("batch").Go(func() { d.setApp(principalJSON("app", ruleJSON("lock", "x", "read", ""))) })
		time.Sleep(10 * time.Second)
		d.setApp(principalJSON("app", allRights()))
		testenv.Must(d.t, d.root.WaitGroup("batch").WaitContext(t.Context()))
	})
}
