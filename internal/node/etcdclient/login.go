package etcdclient

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

const (
	// loginRetryInterval is the backoff after etcd has rejected the password. Checking a password is expensive for
	// etcd.
	loginRetryInterval = time.Second

	// slowLogin is how long a login may take before another connection starts its own.
	slowLogin = 3 * time.Second
)

// A login holds the auth token for an endpoint. All calls to that endpoint share the token until etcd rejects it. By
// itself, clientv3 would log in for each stream, and each lease renewal opens a stream.
type login struct {
	mu   sync.Mutex
	last *loginAttempt // nil if the next call has to log in
}

// A loginAttempt is one Authenticate call. Several calls may wait for it.
type loginAttempt struct {
	conn    *conn
	started time.Time

	done    chan struct{} // closed once the following fields are set
	token   string        // empty if etcd has authentication disabled
	err     error
	retryAt time.Time // before this time, calls fail with err instead of starting a new attempt
}

// usableBy reports whether a call on c should use this attempt's result instead of logging in. A slow login on another
// connection is not usable, because that connection may lead to a member that has failed.
func (a *loginAttempt) usableBy(c *conn) bool {
	select {
	case <-a.done:
		return a.err == nil || time.Now().Before(a.retryAt)
	default:
		return a.conn == c || time.Since(a.started) < slowLogin
	}
}

// finish publishes the result of login attempt a. If a succeeded, it becomes the current attempt, even if a newer
// attempt started while a was running.
func (l *login) finish(a *loginAttempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.err == nil {
		l.last = a
	} else if IsPermanent(a.err) {
		a.retryAt = time.Now().Add(loginRetryInterval)
	}
	close(a.done)
}

// forget makes the next call log in again, unless a newer attempt has already replaced the given one.
func (l *login) forget(a *loginAttempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == a {
		l.last = nil
	}
}

// authorize adds the user's token to ctx, and logs in if necessary. The login continues if ctx is
// cancelled, because it may take longer than the timeout of any one call.
func (c *conn) authorize(ctx context.Context) (context.Context, *loginAttempt, error) {
	if c.client.cfg.Username == "" {
		return ctx, nil, nil
	}
	a, err := c.startLogin()
	if err != nil {
		return nil, nil, err
	}
	select {
	case <-a.done:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	if a.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, a.token)
	}
	return ctx, a, a.err
}

// startLogin returns the endpoint's current login attempt, or starts a new one on this connection.
func (c *conn) startLogin() (*loginAttempt, error) {
	l := &c.endpoint.login
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.closed.Load() {
		return nil, errAbandoned
	}
	if l.last == nil || !l.last.usableBy(c) {
		a := &loginAttempt{conn: c, started: time.Now(), done: make(chan struct{})}
		l.last = a
		c.logins.Go(func() {
			a.token, a.err = c.authenticate()
			l.finish(a)
		})
	}
	return l.last, nil
}

// authenticate gets a token. The call must not carry an old one, which etcd 3.4 would reject.
func (c *conn) authenticate() (string, error) {
	password, err := readPassword(c.client.cfg.PasswordFile) // it may have been rotated
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(context.Background()), attemptTimeout)
	defer cancel()
	res, err := etcdserverpb.NewAuthClient(c.grpc).Authenticate(ctx, &etcdserverpb.AuthenticateRequest{Name: c.client.cfg.Username, Password: password})
	switch {
	case errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled):
		return "", nil
	case err != nil:
		return "", c.translate(err)
	}
	return res.GetToken(), nil
}

// rejectsToken reports whether an error message, or the reason for cancelling a watch, means that a new token
// is needed. This happens when a member restarts, when the token expires, and when users or roles change.
func rejectsToken(message string) bool {
	for _, e := range []error{rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty} {
		if strings.Contains(message, e.Error()) {
			return true
		}
	}
	return false
}
