package fence_test

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/client/fence"
)

func TestGuard(t *testing.T) {
	var g fence.Guard
	for _, step := range []struct {
		resource string
		token    client.Token
		want     error
	}{
		{"a", 5, nil},
		{"a", 5, nil}, // the same holder writes again
		{"a", 7, nil},
		{"a", 6, fence.ErrStale},
		{"a", 5, fence.ErrStale},
		{"b", 1, nil}, // another resource has tokens of its own
		{"a", 0, fence.ErrNoToken},
		{"c", 0, fence.ErrNoToken},
		{"a", 8, nil},
	} {
		if err := g.Check(step.resource, step.token); !errors.Is(err, step.want) {
			t.Errorf("Check(%s, %v) returned %v, want %v", step.resource, step.token, err, step.want)
		}
	}
	err := g.Check("a", 3)
	stale, ok := errors.AsType[*fence.StaleError](err)
	if !ok || stale.Seen != 8 || stale.Token != 3 || stale.Resource != "a" {
		t.Errorf("Check returned %#v, want a StaleError with the tokens 3 and 8", err)
	}
	if got := err.Error(); got != "a: stale fencing token 3 (the highest token seen is 8)" {
		t.Errorf("the text of the error is %q", got)
	}
}

// Several goroutines check tokens and write. The token of a write is never smaller than that of an
// earlier one.
func TestGuardIsMonotonic(t *testing.T) {
	var g fence.Guard
	var wg sync.WaitGroup
	var mu sync.Mutex
	var greatest client.Token
	for i := range 8 {
		wg.Go(func() {
			for k := range 1000 {
				token := client.Token(1 + (k*7+i*13)%997)
				mu.Lock() // makes the check and the write one atomic step
				if err := g.Check("r", token); err == nil {
					if token < greatest {
						t.Errorf("token %v was accepted after %v", token, greatest)
					}
					greatest = token
				} else if !errors.Is(err, fence.ErrStale) || token >= greatest {
					t.Errorf("token %v was refused after %v: %v", token, greatest, err)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
}

// noCount is the result of a database driver that does not count changed rows.
type noCount struct{}

var errNoCount, errFailed = errors.New("not counted"), errors.New("failed")

func (noCount) LastInsertId() (int64, error) { return 0, errNoCount }
func (noCount) RowsAffected() (int64, error) { return 0, errNoCount }

func TestChanged(t *testing.T) {
	for name, c := range map[string]struct {
		res       sql.Result
		err, want error
	}{
		"one row changed":  {driver.RowsAffected(1), nil, nil},
		"no row changed":   {driver.RowsAffected(0), nil, fence.ErrStale},
		"statement failed": {nil, errFailed, errFailed},
		"no count":         {noCount{}, nil, errNoCount},
	} {
		if err := fence.Changed(c.res, c.err); !errors.Is(err, c.want) {
			t.Errorf("%s: Changed returned %v, want %v", name, err, c.want)
		}
	}
}

func ExampleGuard() {
	var g fence.Guard
	fmt.Println(g.Check("disk", 41))
	fmt.Println(g.Check("disk", 42)) // the lock has a new holder, which writes
	fmt.Println(g.Check("disk", 41)) // a late write of the first holder
	// Output:
	// <nil>
	// <nil>
	// disk: stale fencing token 41 (the highest token seen is 42)
}

func ExampleChanged() {
	// update stands for tx.ExecContext(ctx, `UPDATE ... WHERE id = $3 AND fence <= $2`, ...)
	update := func(rows int64) (driver.Result, error) { return driver.RowsAffected(rows), nil }
	fmt.Println(fence.Changed(update(1)))
	fmt.Println(fence.Changed(update(0)))
	// Output:
	// <nil>
	// no row was changed: stale fencing token
}
