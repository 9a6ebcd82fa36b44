package fence

import (
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"coordd.dev/client"
)

var (
	// ErrStale is returned when a token is lower than one seen earlier. Another process has since
	// acquired the lock, so the caller must not write.
	ErrStale = errors.New("stale fencing token")

	// ErrNoToken is returned when the token is 0, as it is for read locks and semaphore permits.
	ErrNoToken = errors.New("no fencing token")
)

// A StaleError describes a rejected token. It matches [ErrStale].
type StaleError struct {
	Resource string
	Token    client.Token // the rejected token
	Seen     client.Token // the highest token seen, or 0 if unknown
}

// Error returns a message such as "disk: stale fencing token 7 (the highest token seen is 9)".
func (e *StaleError) Error() string {
	s := fmt.Sprintf("%s: %v %s", e.Resource, ErrStale, e.Token)
	if e.Seen != 0 {
		s += fmt.Sprintf(" (the highest token seen is %s)", e.Seen)
	}
	return s
}

// Is reports whether target is [ErrStale].
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// A Guard checks fencing tokens for in-memory data. It remembers the highest token seen for each
// resource.
//
// The zero value is ready to use. A Guard is safe for concurrent use and must not be copied after
// first use.
type Guard struct {
	mu   sync.Mutex
	seen map[string]client.Token // the highest token seen for each resource
}

// Check returns a [*StaleError] if it has already seen a higher token for the resource, and
// [ErrNoToken] if t is 0. In all other cases, it records t and returns nil.
//
// The caller must make the check and the write atomic, for example by holding a mutex around both. If
// a write might depend on an earlier read, call Check before that read as well.
func (g *Guard) Check(resource string, t client.Token) error {
	if t == 0 {
		return fmt.Errorf("%s: %w", resource, ErrNoToken)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if seen := g.seen[resource]; t < seen {
		return &StaleError{Resource: resource, Token: t, Seen: seen}
	}
	if g.seen == nil {
		g.seen = make(map[string]client.Token)
	}
	g.seen[resource] = t
	return nil
}

// Changed checks the result of an UPDATE that is conditional on a token column. It returns [ErrStale]
// if no row was changed:
//
//	const update = `UPDATE orders SET state = $1, fence = $2 WHERE id = $3 AND fence <= $2`
//	return fence.Changed(db.ExecContext(ctx, update, state, token, id))
//
// If the new values depend on an earlier read, also store the token before that read. Otherwise a late
// write from the previous holder can arrive between your read and your UPDATE:
//
//	const claim = `UPDATE orders SET fence = $1 WHERE id = $2 AND fence <= $1`
//	err := fence.Changed(db.ExecContext(ctx, claim, token, id))
//
// Declare the column as BIGINT NOT NULL DEFAULT 0, because a comparison with NULL is never true.
//
// Changed also returns ErrStale if the row does not exist. By default, MySQL does not report a row as
// affected if it already contains the new values. Enable the driver's clientFoundRows option to avoid
// a false ErrStale in that case.
func Changed(res sql.Result, err error) error {
	if err != nil {
		return err
	}
	n, err := res.RowsAffected()
	if err != nil {
		return fmt.Errorf("count changed rows: %w", err)
	}
	if n == 0 {
		return fmt.Errorf("no row was changed: %w", ErrStale)
	}
	return nil
}
