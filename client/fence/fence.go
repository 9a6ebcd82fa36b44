package fence

import (
	"database/sql"
	"errors"
	"fmt"
	"sync"

	"coordd.dev/client"
)

var (
	// ErrStale is returned for a token that is smaller than one seen before. The caller has lost
	// its lock to another one and must not write.
	ErrStale = errors.New("stale fencing token")

	// ErrNoToken is returned for the token 0, which stands for no token. Shared holds have none.
	ErrNoToken = errors.New("no fencing token")
)

// A StaleError is an [ErrStale] with details.
type StaleError struct {
	Resource string
	Token    client.Token // the token that was refused
	Seen     client.Token // the greatest token seen before, or 0 if it is not known
}

// Error returns a text such as "disk: stale fencing token 7: 9 was seen".
func (e *StaleError) Error() string {
	s := fmt.Sprintf("%s: %v %s", e.Resource, ErrStale, e.Token)
	if e.Seen != 0 {
		s += fmt.Sprintf(": %s was seen", e.Seen)
	}
	return s
}

// Is reports whether target is [ErrStale].
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// A Guard checks tokens for data in the memory of this process. It remembers the greatest token of
// each resource.
//
// The zero value is ready to use. A Guard must not be copied after first use. Several goroutines
// may use it at once.
type Guard struct {
	mu   sync.Mutex
	seen map[string]client.Token // the greatest token by resource
}

// Check returns nil if no greater token was checked for the resource before, and otherwise a
// [*StaleError]. It returns [ErrNoToken] if t is 0.
//
// The caller must not let another writer in between Check and its write, for example by holding a
// mutex around both. Call Check for reads too if their caller may write what it has computed from them.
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

// Changed checks the result of an UPDATE that compares the token with a column of the same row. It
// returns [ErrStale] if the UPDATE changed no row:
//
//	const update = `UPDATE orders SET state = $1, fence = $2 WHERE id = $3 AND fence <= $2`
//	return fence.Changed(db.ExecContext(ctx, update, state, token, id))
//
// That is enough if the new values depend on no earlier read. Otherwise store the token before you
// read, or a late write of the previous holder can land between your read and your UPDATE:
//
//	const claim = `UPDATE orders SET fence = $1 WHERE id = $2 AND fence <= $1`
//	err := fence.Changed(db.ExecContext(ctx, claim, token, id))
//
// Declare the column as BIGINT NOT NULL DEFAULT 0. If it were NULL, the condition would never be
// true.
//
// Changed also returns ErrStale if the row does not exist. The MySQL driver needs the option
// clientFoundRows, because it does not count rows that already have the new values otherwise.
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
