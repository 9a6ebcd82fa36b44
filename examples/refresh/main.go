// Refresh shows how replicas can share a single-use refresh token. When several replicas need a new
// access token, only one of them performs the refresh.
//
//	go run ./examples/refresh
//
// Three replicas find that three users' access tokens have expired. The first replica starts all three
// refreshes and is then killed. At that point, each refresh is at a different stage:
//
//   - The refresh for user-1 has completed. All replicas receive the new tokens.
//   - The request for user-2 has not reached the provider. Another replica performs the refresh when the lease
//     expires.
//   - The token for user-3 has been redeemed, but the response was not stored. The provider rejects another replica's
//     attempt to reuse the token, so the user must sign in again.
//
// A lock cannot prevent user-3's problem, because no transaction spans both the provider and the
// database. You can avoid the problem only if the provider allows a refresh token to be reused during
// a grace period that is longer than the lease TTL. The problem does not arise in a graceful shutdown.
//
// The code to copy is in refresher.go. Also copy the Shutdown call in replicaRole.
package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

func main() {
	os.Exit(demo.Run(demo.Program{Name: "refresh", Scenario: scenario, Roles: map[string]demo.Role{"replica": replicaRole}}))
}

func users() []string { return []string{"user-1", "user-2", "user-3"} }

// replicaRole serves one request of each user. Its argument is the URL of the backends.
func replicaRole(ctx context.Context, p demo.Env) (err error) {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(3*time.Second))
	if err != nil {
		return err
	}
	defer func() { // unlike Close, Shutdown waits for a refresh whose callers have left
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), refreshTimeout)
		defer cancel()
		err = errors.Join(err, c.Shutdown(ctx))
	}()
	r := refresher{
		flight:   client.NewFlight[int64](c, p.Object("refresh")),
		load:     demo.Remote[string, row](p.Args[0] + "/load"),
		claim:    demo.Remote[row, row](p.Args[0] + "/claim"),
		save:     demo.Remote[row, row](p.Args[0] + "/save"),
		exchange: demo.Remote[string, tokens](p.Args[0] + "/exchange/" + p.Name),
	}
	var requests errgroup.Group
	for _, user := range users() {
		requests.Go(func() error {
			switch now, err := r.refresh(ctx, user, 1); {
			case errors.Is(err, errSignedOut):
				p.Say("%s: %v", user, err)
			case err != nil:
				return err
			default:
				p.Say("%s continues with version %d", user, now.Version)
			}
			return nil
		})
	}
	return requests.Wait()
}

// serve starts an HTTP server for the database and the OAuth provider. The server makes replica-a's
// token requests hang, so that the example can kill that replica in the middle of a refresh. Each
// hanging request is reported on the stalled channel. The request for user-1 resumes when proceed is
// closed; the others hang until ctx is cancelled.
func serve(ctx context.Context, db *database, oauth *provider, stalled chan<- struct{}, proceed <-chan struct{}) *httptest.Server {
	mux := http.NewServeMux()
	mux.Handle("/load", demo.Handler(db.load))
	mux.Handle("/claim", demo.Handler(db.claim))
	mux.Handle("/save", demo.Handler(db.save))
	mux.Handle("/exchange/", demo.Handler(oauth.exchange))
	mux.Handle("/exchange/replica-a", demo.Handler(func(_ context.Context, refresh string) (tokens, error) {
		var mine <-chan struct{}
		switch refresh {
		case firstToken("user-1"):
			mine = proceed
		case firstToken("user-3"):
			_, _ = oauth.exchange(ctx, refresh) // the answer never arrives
		}
		select {
		case stalled <- struct{}{}:
		case <-ctx.Done():
		}
		select {
		case <-mine:
			return oauth.exchange(ctx, refresh)
		case <-ctx.Done():
			return tokens{}, ctx.Err()
		}
	}))
	return httptest.NewServer(mux)
}

func scenario(ctx context.Context, s *demo.Runner) error {
	db, oauth := newBackends(users()...)
	stalled, proceed := make(chan struct{}), make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	server := serve(ctx, db, oauth, stalled, proceed)
	defer server.Close()
	defer cancel()

	first, err := s.Start(ctx, "replica", "replica-a", server.URL)
	if err != nil {
		return err
	}
	for range users() {
		select {
		case <-stalled:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	s.Say("replica-a is refreshing the tokens of three users")
	var others []*demo.Process
	for _, name := range []string{"replica-b", "replica-c"} {
		p, err := s.Start(ctx, "replica", name, server.URL)
		if err != nil {
			return err
		}
		others = append(others, p)
	}
	if err := awaitWaiters(ctx, s, "user-1", len(others)); err != nil {
		return err
	}
	s.Say("two more replicas wait for it, and the provider answers for user-1")
	close(proceed)
	for _, p := range append(others, first) {
		if _, err := p.Await(ctx, "user-1"); err != nil {
			return err
		}
	}
	s.Say("replica-a is killed: before it has spent the token of user-2, and after it has spent that of user-3")
	if err := errors.Join(first.Kill(), others[0].Wait(), others[1].Wait()); err != nil {
		return err
	}
	for _, user := range users() {
		s.Say("requests to the provider with the token of %s: %d", user, oauth.presented(firstToken(user)))
	}
	return nil
}

// awaitWaiters returns when n replicas wait for the refresh of a user.
func awaitWaiters(ctx context.Context, s *demo.Runner, user string, n int) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	for demo.Work(ctx, 20*time.Millisecond) == nil {
		if d, err := c.Describe(ctx, client.KindOnce, s.Object("refresh/"+user)); err != nil || d.Waiting >= n {
			return err
		}
	}
	return context.Cause(ctx)
}
