package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/examples/internal/demo"
)

// refreshTimeout limits a run. The deadlines of the callers do not.
const refreshTimeout = time.Minute

var errSignedOut = errors.New("the refresh token is spent: sign in again")

// A refresher gets new tokens for users. Share one between the goroutines of a process.
type refresher struct {
	// Operators see the keys of a flight, and its values and errors reach the cluster's log and backups.
	// So the key is the user's id, and the value only the version of the user's row.
	flight *client.Flight[int64]

	load        demo.Func[string, row] // see database
	claim, save demo.Func[row, row]
	exchange    demo.Func[string, tokens] // see provider
}

// refresh returns a row of the user that is newer than the version whose access token has expired.
func (r *refresher) refresh(ctx context.Context, user string, expired int64) (row, error) {
	// Do can return the result of a run that began earlier, for an older version. Then ask again.
	for version := expired; version <= expired; {
		var err error
		version, err = r.flight.Do(ctx, user, func(ctx context.Context, t client.Token) (int64, error) {
			return r.rotate(ctx, user, expired, t)
		})
		if err != nil {
			return row{}, fmt.Errorf("refresh the tokens of %s: %w", user, err)
		}
	}
	now, err := r.load(ctx, user)
	if err == nil && now.Tokens.Refused {
		return row{}, errSignedOut
	}
	return now, err
}

// rotate spends the user's refresh token, unless an earlier run has replaced it. It returns the version of the row.
func (r *refresher) rotate(held context.Context, user string, expired int64, t client.Token) (int64, error) {
	// The provider's answer is the only copy of the new tokens, so a lost lease must not interrupt the
	// exchange or the write. The database decides by the fencing token whether the write is too late.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(held), refreshTimeout)
	defer cancel()
	now, err := r.claim(ctx, row{User: user, Fence: t})
	switch {
	case err != nil || now.Version > expired:
		return now.Version, err
	case now.Version < expired:
		return 0, fmt.Errorf("the database has version %d, which is older than %d", now.Version, expired)
	case held.Err() != nil: // the provider checks no fencing token
		return 0, context.Cause(held)
	}
	// A refusal is stored too. As an error, other processes would get only its text, and each later
	// caller would present the spent token again.
	if now.Tokens, err = r.exchange(ctx, now.Tokens.Refresh); err != nil {
		return 0, err
	}
	now.Version++
	for { // if the process dies here, the new tokens are lost
		stored, err := r.save(ctx, now)
		if err == nil || errors.Is(err, fence.ErrStale) || demo.Work(ctx, time.Second) != nil {
			return stored.Version, err
		}
	}
}
