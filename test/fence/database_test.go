package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib" // driver pgx
	_ "github.com/mattn/go-sqlite3"    // driver sqlite3

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/internal/testenv"
)

const testTimeout = 5 * time.Minute // ends a test that hangs

func testContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// A database is a new SQLite file or a PostgreSQL server.
type database struct {
	dialect  fence.Dialect
	driver   string
	source   string
	settings []string // of a SQLite file
	schema   string   // an existing one
}

// newSQLite makes a database that waits long for its lock.
func newSQLite(t *testing.T) database {
	t.Helper()
	d := database{
		dialect:  fence.SQLite,
		driver:   "sqlite3",
		source:   "file:" + filepath.Join(t.TempDir(), "test.db"),
		settings: []string{"_journal_mode=WAL", "_synchronous=OFF", "_busy_timeout=120000"},
		schema:   "main",
	}
	if err := d.open(t).PingContext(t.Context()); err != nil {
		if strings.Contains(err.Error(), "requires cgo") {
			testenv.Missing(t, "%v", err)
		}
		t.Fatal(err)
	}
	return d
}

func newPostgres(t *testing.T) database {
	t.Helper()
	return database{dialect: fence.Postgres, driver: "pgx", source: startPostgres(t).URL(), schema: "public"}
}

// dataSource returns the source with its settings. Those in the arguments override the others.
func (d database) dataSource(settings ...string) string {
	if settings = append(settings, d.settings...); len(settings) > 0 {
		return d.source + "?" + strings.Join(settings, "&") // SQLite uses the first of several
	}
	return d.source
}

func (d database) open(t *testing.T, settings ...string) *sql.DB {
	t.Helper()
	db, err := sql.Open(d.driver, d.dataSource(settings...))
	testenv.Must(t, err)
	db.SetMaxIdleConns(8) // with the default of 2, PostgreSQL starts processes again and again
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

func (d database) createTable(ctx context.Context, t *testing.T, db *sql.DB, name string) fence.Table {
	t.Helper()
	f := fence.Table{Dialect: d.dialect, Name: name}
	testenv.Must(t, f.Create(ctx, db))
	return f
}

// begin begins a transaction, which the end of the test rolls back if nothing else has ended it.
func begin(ctx context.Context, t *testing.T, db *sql.DB, level sql.IsolationLevel) *sql.Tx {
	t.Helper()
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
	testenv.Must(t, err)
	t.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

// checkToken checks a token in a transaction of its own, and commits it if the check succeeds.
func checkToken(ctx context.Context, t *testing.T, db *sql.DB, f fence.Table, resource string, token client.Token) error {
	t.Helper()
	tx := begin(ctx, t, db, sql.LevelDefault)
	if err := f.Check(ctx, tx, resource, token); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

// isBusy reports whether SQLite did not get its lock in time. Without cgo the driver has no error
// type, so only the text can tell.
func isBusy(err error) bool {
	return err != nil && strings.Contains(err.Error(), "database is locked")
}

// isSerializationFailure reports whether PostgreSQL asks to repeat the transaction.
func isSerializationFailure(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == "40001"
}

func isDuplicateKey(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pg.Code == "23505" || err != nil && strings.Contains(err.Error(), "UNIQUE constraint failed")
}

// execute runs a statement on a database or in a transaction.
func execute(ctx context.Context, t *testing.T, db interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}, query string, args ...any) {
	t.Helper()
	if _, err := db.ExecContext(ctx, query, args...); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
}

// queryOne returns the single value of a query.
func queryOne[T any](ctx context.Context, t *testing.T, db interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}, query string, args ...any) (v T) {
	t.Helper()
	if err := db.QueryRowContext(ctx, query, args...).Scan(&v); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return v
}
