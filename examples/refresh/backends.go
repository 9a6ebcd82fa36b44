package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"

	"coordd.dev/client"
	"coordd.dev/client/fence"
)

// tokens are an answer of the provider.
type tokens struct {
	Access, Refresh string
	Refused         bool // OAuth's invalid_grant; there are no tokens then
}

// A provider stands for an OAuth server that accepts each refresh token once.
type provider struct {
	mu   sync.Mutex
	uses map[string]int
}

func (p *provider) exchange(_ context.Context, refresh string) (tokens, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.uses[refresh]++; p.uses[refresh] > 1 || refresh == "" {
		return tokens{Refused: true}, nil
	}
	return tokens{Access: rand.Text(), Refresh: rand.Text()}, nil
}

// presented returns how often the provider has got a refresh token.
func (p *provider) presented(refresh string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.uses[refresh]
}

// A row has the tokens of a user.
type row struct {
	User    string
	Tokens  tokens
	Version int64        // rises with each refresh and each sign-in
	Fence   client.Token // the greatest fencing token that the row has seen
}

// A database stands for the one in which the service keeps its users.
type database struct {
	mu   sync.Mutex
	rows map[string]row
}

// firstToken returns the refresh token with which a user begins, in version 1.
func firstToken(user string) string { return "secret-of-" + user }

func newBackends(users ...string) (*database, *provider) {
	db := &database{rows: map[string]row{}}
	for _, user := range users {
		db.rows[user] = row{User: user, Tokens: tokens{Refresh: firstToken(user)}, Version: 1}
	}
	return db, &provider{uses: map[string]int{}}
}

func (d *database) load(_ context.Context, user string) (row, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rows[user], nil
}

// claim returns the row of r.User, and refuses fencing tokens below r.Fence from now on:
//
//	UPDATE users SET fence = $1 WHERE id = $2 AND fence <= $1 RETURNING *
func (d *database) claim(ctx context.Context, r row) (row, error) {
	return d.save(ctx, row{User: r.User, Fence: r.Fence})
}

// save is like claim, and also stores r if it is newer than the row. So it can be repeated, and does not
// overwrite a sign-in that came in between.
func (d *database) save(_ context.Context, r row) (row, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, ok := d.rows[r.User]
	switch {
	case !ok:
		return row{}, fmt.Errorf("no user has the id %q", r.User)
	case r.Fence < now.Fence:
		return row{}, fence.ErrStale
	case r.Version > now.Version:
		now = r
	}
	now.Fence = r.Fence
	d.rows[r.User] = now
	return now, nil
}
