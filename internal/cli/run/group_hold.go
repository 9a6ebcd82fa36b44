package run

import (
	"context"
	"errors"
	"time"

	"coordd.dev/client"
)

// JoinGroup returns a function that increments a wait group. If the session is lost during the call, the hold's
// Err method reports that.
func JoinGroup(name string) AcquireFunc {
	return func(ctx context.Context, c *client.Client) (Hold, error) {
		h := groupHold{client: c, group: c.WaitGroup(name), session: c.Session()}
		if err := h.group.AddContext(ctx, 1); err != nil {
			return nil, err
		}
		return h, nil
	}
}

// A groupHold is the increment made by waitgroup run. It belongs to the session.
type groupHold struct {
	client  *client.Client
	group   *client.WaitGroup
	session client.Session
}

func (h groupHold) Token() client.Token { return 0 }

func (h groupHold) Context() context.Context { return h.session.Context() }

func (h groupHold) Lost() <-chan struct{} { return h.session.Context().Done() }

// Err returns an error once the lease deadline has passed, even if the client has not detected the
// expiry yet.
func (h groupHold) Err() error {
	if cause := context.Cause(h.session.Context()); cause != nil {
		return errors.Join(client.ErrLost, cause)
	}
	if now := h.client.Session(); now.ID != h.session.ID || !time.Now().Before(now.Deadline) {
		return client.ErrLost
	}
	return nil
}

// Unlock does nothing. If the task is not complete, closing the session cuts the group short.
func (h groupHold) Unlock(context.Context) error { return nil }

// complete decrements the group. If the session is lost, the cluster has already done so, and another
// decrement would remove another process's work.
func (h groupHold) complete(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.session.Context(), cancel)()
	if err := h.Err(); err != nil {
		return err
	}
	return errors.Join(h.group.AddContext(ctx, -1), h.Err())
}
