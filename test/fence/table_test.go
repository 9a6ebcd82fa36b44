package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/internal/testenv"
)

func TestTable(t *testing.T) {
	for name, open := range map[string]func(*testing.T) database{"SQLite": newSQLite, "PostgreSQL": newPostgres} {
		t.Run(name, func(t *testing.T) {
			d := open(t)
			tests := map[string]func(context.Context, *testing.T, database){
				"check":              testCheck,
				"resource names":     testResourceNames,
				"concurrent Create":  testConcurrentCreate,
				"refusal":            testRefusal,
				"rollback":           testRollback,
				"other errors":       testOtherErrors,
				"concurrent writers": testConcurrentWriters,
				"read, then write":   testReadThenWrite,
			}
			if d.dialect == fence.SQLite {
				tests["busy database"] = testBusyDatabase
				tests["read before check"] = testReadBeforeCheck
			} else {
				tests["waiting check"] = testWaitingCheck
			}
			for name, test := range tests {
				t.Run(name, func(t *testing.T) { test(testContext(t), t, d) })
			}
		})
	}
}

func testCheck(ctx context.Context, t *testing.T, d database) {
	db := d.open(t)
	f := d.createTable(ctx, t, db, "") // the default name, coord_fence
	for _, step := range []struct {
		resource string
		token    client.Token
		seen     client.Token // the greater token that refuses this one, or 0
	}{
		{"a", 5, 0},
		{"a", 5, 0}, // the same holder writes again
		{"a", 7, 0},
		{"a", 6, 7},
		{"a", 5, 7},
		{"b", 1, 0}, // another resource
		{"a", 8, 0},
		{"c", math.MaxInt64, 0},
		{"c", math.MaxInt64, 0},
		{"c", math.MaxInt64 - 1, math.MaxInt64},
	} {
		err := checkToken(ctx, t, db, f, step.resource, step.token)
		if step.seen == 0 {
			if err != nil {
				t.Errorf("check %s %v: %v", step.resource, step.token, err)
			}
			continue
		}
		stale, ok := errors.AsType[*fence.StaleError](err)
		if want := (fence.StaleError{Resource: step.resource, Token: step.token, Seen: step.seen}); !ok || *stale != want {
			t.Errorf("check %s %v: %v, want %v", step.resource, step.token, err, &want)
		}
	}
	if err := checkToken(ctx, t, db, f, "a", 0); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("check token 0: %v", err)
	}
	if n := queryOne[int](ctx, t, db, "SELECT count(*) FROM coord_fence"); n != 3 {
		t.Errorf("the table has %d rows for 3 resources", n)
	}
}

// Names of resources are compared byte by byte, up to their greatest length.
func testResourceNames(ctx context.Context, t *testing.T, d database) {
	db := d.open(t)
	f := d.createTable(ctx, t, db, d.schema+".fence_names")
	long := strings.Repeat("x", 253)
	for i, name := range []string{
		"a", "A", "a ", " a", "á", "a\u0301", "", "'; DROP TABLE fence_names; --", "%", "1", "01",
		long + "001", long + "002", strings.Repeat("語", 85), strings.Repeat("語", 84) + "x",
	} {
		want := error(nil)
		if name == "" {
			want = client.ErrInvalid
		}
		// The tokens fall, so a name that is taken for an earlier one is refused.
		if err := checkToken(ctx, t, db, f, name, client.Token(1000-i)); !errors.Is(err, want) {
			t.Errorf("check of resource %q: %v, want %v", name, err, want)
		}
	}
}

// All nodes of a service may call Create when they start, also if the table exists.
func testConcurrentCreate(ctx context.Context, t *testing.T, d database) {
	f := fence.Table{Dialect: d.dialect, Name: "fence_create"}
	errs := make([]error, 8)
	var running sync.WaitGroup
	for i := range errs {
		db := d.open(t)
		testenv.Must(t, db.PingContext(ctx))
		running.Go(func() { errs[i] = f.Create(ctx, db) })
	}
	running.Wait()
	testenv.Must(t, errs...)
	db := d.open(t)
	testenv.Must(t, checkToken(ctx, t, db, f, "a", 5))
	testenv.Must(t, f.Create(ctx, db))
	if err := checkToken(ctx, t, db, f, "a", 4); !errors.Is(err, fence.ErrStale) {
		t.Errorf("after a second Create the table accepts an old token: %v", err)
	}
}

// A refusal does not end the transaction. If the caller commits it, its other writes take effect,
// so the caller has to roll it back.
func testRefusal(ctx context.Context, t *testing.T, d database) {
	db := d.open(t)
	f := d.createTable(ctx, t, db, "fence_refused")
	execute(ctx, t, db, "CREATE TABLE refused_writes (n integer)")
	testenv.Must(t, checkToken(ctx, t, db, f, "a", 7))
	for _, test := range []struct {
		end    func(*sql.Tx) error
		writes int
	}{{(*sql.Tx).Rollback, 0}, {(*sql.Tx).Commit, 1}} {
		tx := begin(ctx, t, db, sql.LevelDefault)
		if err := f.Check(ctx, tx, "a", 6); !errors.Is(err, fence.ErrStale) {
			t.Fatalf("check 6 after 7: %v", err)
		}
		if got := queryOne[int](ctx, t, tx, "SELECT token FROM fence_refused"); got != 7 {
			t.Errorf("the table has token %d after it has refused 6, want 7", got)
		}
		execute(ctx, t, tx, "INSERT INTO refused_writes VALUES (1)")
		testenv.Must(t, test.end(tx))
		if got := queryOne[int](ctx, t, db, "SELECT count(*) FROM refused_writes"); got != test.writes {
			t.Errorf("%d writes took effect, want %d", got, test.writes)
		}
	}
}

// A token whose transaction was rolled back refuses no other: the holder of a smaller token may
// still be the valid one.
func testRollback(ctx context.Context, t *testing.T, d database) {
	db := d.open(t)
	f := d.createTable(ctx, t, db, "fence_rolled_back")
	for _, next := range []client.Token{1, 5} { // first without and then with a row for the resource
		tx := begin(ctx, t, db, sql.LevelDefault)
		testenv.Must(t, f.Check(ctx, tx, "a", 9))
		testenv.Must(t, tx.Rollback())
		testenv.Must(t, checkToken(ctx, t, db, f, "a", next))
	}
}

// Other errors are not ErrStale, because callers would give up a write that they may repeat.
func testOtherErrors(ctx context.Context, t *testing.T, d database) {
	db := d.open(t)
	f := fence.Table{Dialect: d.dialect, Name: "fence_missing"}
	err := checkToken(ctx, t, db, f, "a", 1)
	if err == nil || errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "check fencing token of a: ") {
		t.Errorf("check without the table: %v", err)
	}
	ended, cancel := context.WithCancel(ctx)
	tx := begin(ctx, t, db, sql.LevelDefault)
	cancel()
	if err := f.Check(ended, tx, "a", 1); !errors.Is(err, context.Canceled) || errors.Is(err, fence.ErrStale) {
		t.Errorf("check with a context that has ended: %v", err)
	}
}

// Concurrent transactions append their tokens to a list. With the check the list is sorted. Without
// it the list is not, which shows that the test would notice a failure.
func testConcurrentWriters(ctx context.Context, t *testing.T, d database) {
	levels := []sql.IsolationLevel{sql.LevelDefault}
	if d.dialect == fence.Postgres {
		levels = append(levels, sql.LevelRepeatableRead, sql.LevelSerializable)
	}
	for i, level := range levels {
		if list := appendTokens(ctx, t, d, fmt.Sprint("list", i), level, true); !slices.IsSorted(list) || len(list) == 0 {
			t.Errorf("%v: the tokens were written in the order %v", level, list)
		}
	}
	if list := appendTokens(ctx, t, d, "unfenced", sql.LevelDefault, false); slices.IsSorted(list) {
		t.Errorf("the tokens are sorted without a check: %v", list)
	}
}

// appendTokens returns the list that concurrent clients have written.
func appendTokens(ctx context.Context, t *testing.T, d database, list string, level sql.IsolationLevel, fenced bool) (written []client.Token) {
	t.Helper()
	db := d.open(t)
	f := d.createTable(ctx, t, db, "fence_"+list)
	execute(ctx, t, db, "CREATE TABLE "+list+" (place integer PRIMARY KEY, token bigint)")
	const clients, writes = 6, 20
	errs := make([]error, clients)
	var running sync.WaitGroup
	for i := range errs {
		r := rand.New(rand.NewPCG(1, uint64(i)))
		running.Go(func() {
			for n := range writes {
				token := client.Token(10*n + 1 + r.IntN(40)) // mostly greater than the one before
				err := appendToken(ctx, db, f, list, level, token, fenced)
				for isSerializationFailure(err) || isBusy(err) || isDuplicateKey(err) {
					err = appendToken(ctx, db, f, list, level, token, fenced)
				}
				if err != nil && !errors.Is(err, fence.ErrStale) {
					errs[i] = errors.Join(errs[i], fmt.Errorf("token %v: %w", token, err))
				}
			}
		})
	}
	running.Wait()
	testenv.Must(t, errs...)
	rows, err := db.QueryContext(ctx, "SELECT token FROM "+list+" ORDER BY place")
	testenv.Must(t, err)
	defer rows.Close()
	for rows.Next() {
		var token uint64
		testenv.Must(t, rows.Scan(&token))
		written = append(written, client.Token(token))
	}
	testenv.Must(t, rows.Err())
	return written
}

// appendToken reads the end of the list and writes behind it. That is only correct if no other
// transaction does so at the same time.
func appendToken(ctx context.Context, db *sql.DB, f fence.Table, list string, level sql.IsolationLevel, token client.Token, fenced bool) error {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if fenced {
		if err := f.Check(ctx, tx, "list", token); err != nil {
			return err
		}
	}
	var place int
	if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(place), 0) + 1 FROM "+list).Scan(&place); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, "INSERT INTO "+list+" VALUES ($1, $2)", place, token); err != nil {
		if fenced && isDuplicateKey(err) {
			return fmt.Errorf("two transactions wrote at the same time: %v", err) //nolint:errorlint // the caller must not repeat it
		}
		return err
	}
	return tx.Commit()
}

// In PostgreSQL, a check waits while another transaction has checked the same resource. Then it
// decides by what that transaction has committed.
func testWaitingCheck(ctx context.Context, t *testing.T, d database) {
	const accepted, stale, repeat = "accepted", "stale", "repeat"
	result := func(err error) string {
		switch {
		case err == nil:
			return accepted
		case errors.Is(err, fence.ErrStale):
			return stale
		case isSerializationFailure(err):
			return repeat
		}
		return err.Error()
	}
	db := d.open(t)
	f := d.createTable(ctx, t, db, "fence_waits")
	for _, test := range []struct {
		level            sql.IsolationLevel
		commit           bool
		smaller, greater string // results for the tokens 6 and 8 after token 7
	}{
		{sql.LevelDefault, true, stale, accepted}, // READ COMMITTED
		{sql.LevelDefault, false, accepted, accepted},
		{sql.LevelRepeatableRead, true, repeat, repeat},
		{sql.LevelRepeatableRead, false, accepted, accepted},
		{sql.LevelSerializable, true, repeat, repeat},
		{sql.LevelSerializable, false, accepted, accepted},
	} {
		for _, newResource := range []bool{true, false} {
			for token, want := range map[client.Token]string{6: test.smaller, 8: test.greater} {
				t.Run(fmt.Sprintf("%v commit=%v new=%v %v after 7", test.level, test.commit, newResource, token), func(t *testing.T) {
					execute(ctx, t, db, "DELETE FROM fence_waits")
					if !newResource {
						testenv.Must(t, checkToken(ctx, t, db, f, "a", 1))
					}
					got := result(checkWhileLocked(ctx, t, db, f, test.level, test.commit, token))
					if got != want {
						t.Errorf("the result is %s, want %s", got, want)
					}
					if got == repeat { // the repeated transaction knows token 7
						want := map[client.Token]string{6: stale, 8: accepted}[token]
						if again := result(checkToken(ctx, t, db, f, "a", token)); again != want {
							t.Errorf("the result of the repeated transaction is %s, want %s", again, want)
						}
					}
				})
			}
		}
	}
}

// checkWhileLocked checks a token while another transaction has checked token 7. It commits or
// rolls back the other one, and returns the result of the check.
func checkWhileLocked(ctx context.Context, t *testing.T, db *sql.DB, f fence.Table, level sql.IsolationLevel, commit bool, token client.Token) error {
	t.Helper()
	first := begin(ctx, t, db, level)
	testenv.Must(t, f.Check(ctx, first, "a", 7))
	testenv.Must(t, checkToken(ctx, t, db, f, "b", 1)) // another resource does not wait
	second := begin(ctx, t, db, level)
	pid := queryOne[int](ctx, t, second, "SELECT pg_backend_pid()")
	checked := make(chan error, 1)
	go func() { checked <- f.Check(ctx, second, "a", token) }()
	testenv.Eventually(t, func() error {
		if len(checked) > 0 {
			t.Fatalf("the check did not wait: %v", <-checked)
		}
		if !queryOne[bool](ctx, t, db, "SELECT cardinality(pg_blocking_pids($1)) > 0", pid) {
			return errors.New("the check does not wait yet")
		}
		return nil
	})
	if commit {
		testenv.Must(t, first.Commit())
	} else {
		testenv.Must(t, first.Rollback())
	}
	if err := <-checked; err != nil {
		_ = second.Rollback()
		return err
	}
	return second.Commit()
}

// A check in SQLite locks the whole database. A transaction that does not get the lock in time gets
// an error that is not ErrStale.
func testBusyDatabase(ctx context.Context, t *testing.T, d database) {
	db, impatient := d.open(t), d.open(t, "_busy_timeout=0")
	f := d.createTable(ctx, t, db, "fence_busy")
	for _, resource := range []string{"a", "b"} {
		tx := begin(ctx, t, db, sql.LevelDefault)
		testenv.Must(t, f.Check(ctx, tx, "a", 7))
		if err := checkToken(ctx, t, impatient, f, resource, 8); !isBusy(err) || errors.Is(err, fence.ErrStale) {
			t.Errorf("check of %s while another transaction writes: %v", resource, err)
		}
		if err := f.Check(ctx, tx, "a", 6); !errors.Is(err, fence.ErrStale) {
			t.Errorf("check 6 after 7 in the same transaction: %v", err)
		}
		testenv.Must(t, tx.Commit())
		if err := checkToken(ctx, t, impatient, f, "a", 6); !errors.Is(err, fence.ErrStale) {
			t.Errorf("check 6 after 7 was committed: %v", err)
		}
	}
	refused := begin(ctx, t, db, sql.LevelDefault)
	if err := f.Check(ctx, refused, "a", 6); !errors.Is(err, fence.ErrStale) {
		t.Fatalf("check 6 after 7: %v", err)
	}
	if err := checkToken(ctx, t, impatient, f, "a", 9); !isBusy(err) {
		t.Errorf("a refused transaction has to keep the lock until its end: %v", err)
	}
	testenv.Must(t, refused.Rollback())
	testenv.Must(t, checkToken(ctx, t, impatient, f, "a", 9))
}

// In SQLite, a deferred transaction that has read before its check fails at once if another
// transaction has written meanwhile, however long it may wait. An immediate transaction does not.
func testReadBeforeCheck(ctx context.Context, t *testing.T, d database) {
	db, immediate := d.open(t), d.open(t, "_txlock=immediate")
	f := d.createTable(ctx, t, db, "fence_read")
	const read = "SELECT count(*) FROM fence_read"
	tx := begin(ctx, t, db, sql.LevelDefault)
	queryOne[int](ctx, t, tx, read)
	testenv.Must(t, checkToken(ctx, t, db, f, "a", 7))
	if err := f.Check(ctx, tx, "a", 8); !isBusy(err) || errors.Is(err, fence.ErrStale) {
		t.Errorf("check after a read in a deferred transaction: %v", err)
	}
	testenv.Must(t, tx.Rollback())
	tx = begin(ctx, t, immediate, sql.LevelDefault)
	queryOne[int](ctx, t, tx, read)
	testenv.Must(t, f.Check(ctx, tx, "a", 8))
	testenv.Must(t, tx.Commit())
}
