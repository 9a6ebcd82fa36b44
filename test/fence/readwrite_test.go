package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"regexp"
	"testing"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/internal/testenv"
)

// An orderAccess is a way to read and write the total of an order with a fencing token.
type orderAccess struct {
	read  func(token client.Token) (total int, err error)
	write func(token client.Token, total int) error
}

// Two holders add to a total of 100. The first one is paused after its read, and writes between the read and
// the write of the second one. That write is lost unless the second one has presented its token to read.
func testReadThenWrite(ctx context.Context, t *testing.T, d database) {
	const first, second = 33, 34
	db := d.open(t)
	column, table := columnAccess(ctx, t, db), tableAccess(ctx, t, db, d.createTable(ctx, t, db, "fence_orders"))
	plainRead := func(client.Token) (int, error) { return queryOne[int](ctx, t, db, selectTotal), nil }
	for name, test := range map[string]struct {
		orderAccess
		late error // the result of the late write
	}{
		"column":                  {column, fence.ErrStale},
		"column, for writes only": {orderAccess{plainRead, column.write}, nil},
		"Table":                   {table, fence.ErrStale},
		"Table, for writes only":  {orderAccess{plainRead, table.write}, nil},
	} {
		execute(ctx, t, db, "UPDATE orders SET total = 100, fence = 0")
		execute(ctx, t, db, "DELETE FROM fence_orders")
		ofFirst, err := test.read(first)
		testenv.Must(t, err)
		ofSecond, err := test.read(second)
		testenv.Must(t, err)
		if err := test.write(first, ofFirst+10); !errors.Is(err, test.late) {
			t.Errorf("%s: the late write returned %v, want %v", name, err, test.late)
		}
		testenv.Must(t, test.write(second, ofSecond+1))
		if got := queryOne[int](ctx, t, db, selectTotal); got != 101 {
			t.Errorf("%s: the total is %d, want 101, without the late write", name, got)
		}
	}
}

const selectTotal = "SELECT total FROM orders WHERE id = 42"

// columnAccess creates the order, and uses the statements of docs/semantics.md.
func columnAccess(ctx context.Context, t *testing.T, db *sql.DB) orderAccess {
	t.Helper()
	page, err := os.ReadFile("../../docs/semantics.md")
	testenv.Must(t, err)
	statements := regexp.MustCompile(`(?m)^(?:ALTER TABLE|UPDATE) orders [^;]*`).FindAllString(string(page), -1)
	if len(statements) != 3 {
		t.Fatalf("docs/semantics.md has the statements %q, want one each to add the column, to read and to write", statements)
	}
	execute(ctx, t, db, "CREATE TABLE orders (id integer PRIMARY KEY, total integer)")
	execute(ctx, t, db, "INSERT INTO orders VALUES (42, 0)")
	execute(ctx, t, db, statements[0])
	return orderAccess{
		read: func(token client.Token) (total int, err error) {
			err = db.QueryRowContext(ctx, statements[1], token).Scan(&total)
			return total, err
		},
		write: func(token client.Token, total int) error {
			return fence.Changed(db.ExecContext(ctx, statements[2], token, total))
		},
	}
}

// tableAccess reads in one transaction and writes in another. Each begins with the check.
func tableAccess(ctx context.Context, t *testing.T, db *sql.DB, f fence.Table) orderAccess {
	checked := func(token client.Token, use func(*sql.Tx)) error {
		tx := begin(ctx, t, db, sql.LevelDefault)
		if err := f.Check(ctx, tx, "orders/42", token); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		use(tx)
		return tx.Commit()
	}
	return orderAccess{
		read: func(token client.Token) (total int, err error) {
			err = checked(token, func(tx *sql.Tx) { total = queryOne[int](ctx, t, tx, selectTotal) })
			return total, err
		},
		write: func(token client.Token, total int) error {
			return checked(token, func(tx *sql.Tx) { execute(ctx, t, tx, "UPDATE orders SET total = $1 WHERE id = 42", total) })
		},
	}
}
