package client_test

import (
	"context"
	"errors"
	"time"

	"coordd.dev/client"
)

// This file has the calls of elections and shards for sweptCalls.

func (x *scene) election(c *client.Client, opts ...client.HandleOption) *client.Election {
	x.kind = client.KindElection
	return c.Election(x.name, opts...)
}

func (x *scene) lead(e *client.Election) *client.Leadership {
	l, err := e.Campaign(background, "first")
	x.must(err)
	return l
}

func (x *scene) blockElection() (grant func()) {
	l := x.lead(x.peer.Election(x.name))
	return func() { x.must(l.Resign(background)) }
}

func electionCalls() callTable {
	read := func(do func(context.Context, *client.Election) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			e := x.election(x.c)
			return sweptCall{do: func(ctx context.Context) error { return do(ctx, e) }}
		}
	}
	return callTable{
		"Election.Campaign": func(x *interruptedScene) sweptCall {
			e := x.election(x.c)
			return sweptCall{block: x.blockElection, do: func(ctx context.Context) error {
				l, err := e.Campaign(ctx, "")
				if err == nil {
					x.keep(l.Resign)
				}
				return err
			}}
		},
		"Election.Run": func(x *interruptedScene) sweptCall {
			e := x.election(x.c)
			return sweptCall{block: x.blockElection, callsBack: true, do: func(ctx context.Context) error { return e.Run(ctx, "", x.fencedCallback) }}
		},
		"Election.IsLeader": func(x *interruptedScene) sweptCall {
			e := x.election(x.c)
			x.keep(x.lead(e).Resign)
			return sweptCall{do: e.IsLeader}
		},
		"Election.Leader":     read(func(ctx context.Context, e *client.Election) error { return errOf(e.Leader(ctx)) }),
		"Election.Candidates": read(func(ctx context.Context, e *client.Election) error { return errOf(e.Candidates(ctx)) }),
		"Election.Observe":    read(func(ctx context.Context, e *client.Election) error { return first(e.Observe(ctx)) }),
		"Election.LeaderStale": read(func(ctx context.Context, e *client.Election) error {
			_, _, err := e.LeaderStale(ctx)
			return err
		}),
		"Leadership.Resign": func(x *interruptedScene) sweptCall {
			return sweptCall{releases: true, do: x.lead(x.election(x.c)).Resign}
		},
		"Leadership.Proclaim": func(x *interruptedScene) sweptCall {
			l := x.lead(x.election(x.c))
			x.keep(l.Resign)
			return sweptCall{do: func(ctx context.Context) error {
				err := l.Proclaim(ctx, "second")
				time.Sleep(200 * time.Millisecond)
				if now, _ := x.peer.Election(x.name).Leader(background); !now.Vacant && !errors.Is(err, client.ErrUnknown) && (now.Value == "second") != (err == nil) {
					x.errorf("Proclaim returned %v, but the value is %q", err, now.Value)
				}
				return err
			}}
		},
		"Leadership.TransferTo": transferCall,
	}
}

func transferCall(x *interruptedScene) sweptCall {
	l, successor := x.lead(x.election(x.c)), x.peer.Election(x.name)
	x.keep(l.Resign)
	go successor.Campaign(background, "") //nolint:errcheck // it ends with the peer
	settle()
	return sweptCall{do: func(ctx context.Context) error {
		err := l.TransferTo(ctx, x.peer.Session().ID)
		if err == nil && successor.IsLeader(background) != nil && x.describe().Holders[0].Name == x.name {
			x.errorf("TransferTo succeeded, but the client is still the leader")
		}
		if l.Err() == nil && x.describe().Holders[0].Name != x.name {
			x.errorf("TransferTo returned %v, and now there are two leaders", err)
		}
		return err
	}}
}

func shardsCalls() callTable {
	read := func(do func(context.Context, *client.Shards) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			return sweptCall{do: func(ctx context.Context) error { return do(ctx, x.c.Shards(x.name, 1)) }}
		}
	}
	return callTable{
		"Shards.Owner":   read(func(ctx context.Context, s *client.Shards) error { return errOf(s.Owner(ctx, 0)) }),
		"Shards.Workers": read(func(ctx context.Context, s *client.Shards) error { return errOf(s.Workers(ctx)) }),
		"Shards.Observe": read(func(ctx context.Context, s *client.Shards) error { return first(s.Observe(ctx)) }),
		"Shards.Run": func(x *interruptedScene) sweptCall {
			x.kind = client.KindSemaphore
			return sweptCall{
				callsBack: true,
				do: func(ctx context.Context) error {
					return x.c.Shards(x.name, 1).Run(ctx, "", func(context.Context, int, client.Token) error { return x.callback() })
				},
				check: func(error) {
					if owner, err := x.peer.Shards(x.name, 1).Owner(background, 0); err != nil || !owner.Vacant {
						x.errorf("the shard still has the owner %v, error: %v", owner.Who, err)
					}
				},
			}
		},
	}
}
