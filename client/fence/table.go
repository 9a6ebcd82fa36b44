package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"coordd.dev/client"
)

// A Dialect is the SQL dialect of a database.
type Dialect uint8

// Supported databases. MySQL includes MariaDB.
const (
	Postgres Dialect = iota + 1
	SQLite
	MySQL
)

const (
	defaultTable  = "coord_fence"
	maxIdentifier = 63  // bytes; PostgreSQL truncates longer identifiers
	maxResource   = 256 // bytes, as in the name of a lock
)

// A Table checks tokens in a database transaction. Use it if a transaction reads before it writes,
// or changes several rows.
//
// It keeps the greatest token of each resource in a table of its own, which [Table.Create] creates.
// The resource can have any name, for example that of the lock.
//
// Check locks the row of its resource until the transaction ends. Checks of the same resource in
// other transactions wait for that. If a process is paused at this point, the others have to wait
// for it even if it has lost its lock. Let the database end such transactions: PostgreSQL with
// idle_in_transaction_session_timeout, MySQL with wait_timeout. SQLite has no such setting.
//
// The databases differ in some details:
//
//   - PostgreSQL: use the isolation level READ COMMITTED, which is the default. With REPEATABLE
//     READ and SERIALIZABLE, Check fails with SQLSTATE 40001 if another transaction has checked the
//     same resource since this one began, whatever their tokens are.
//   - SQLite: Check locks the whole database for writing. If another transaction has done so, Check
//     waits for the busy_timeout and then fails with SQLITE_BUSY. It fails at once if its
//     transaction has read something and another one has written since. Call Check first, or begin
//     the transaction with BEGIN IMMEDIATE.
//   - MySQL: the storage engine must be InnoDB. Check needs two statements, because the result of
//     the first does not say whether it changed the row. The tests run on PostgreSQL and
//     SQLite only, so test this dialect with your database.
type Table struct {
	Dialect Dialect
	Name    string // name of the table, which may begin with a schema and a dot; default coord_fence
}

// Create creates the table if it does not exist. It has the columns resource, which is the primary
// key, and token, a 64-bit integer.
func (f Table) Create(ctx context.Context, db *sql.DB) error {
	s, err := f.statements()
	if err != nil {
		return err
	}
	if _, err = db.ExecContext(ctx, s.create); err != nil {
		// PostgreSQL returns an error if another client creates the table at the same time. The
		// second attempt then finds the table.
		_, err = db.ExecContext(ctx, s.create)
	}
	if err != nil {
		return fmt.Errorf("create fence table: %w", err)
	}
	return nil
}

// Check returns nil if no greater token was checked for the resource in a committed transaction,
// and otherwise a [*StaleError]. Call it before anything else in tx, and commit only if it returns
// nil. After an error, roll tx back.
//
// The name of the resource has 1 to 256 bytes. For an invalid name or token the error is
// [client.ErrInvalid], and for the token 0 it is [ErrNoToken]. After any other error the database
// has not decided; run the whole transaction again if the database says that it may succeed then.
//
// Check takes a transaction and not a *sql.DB, because it protects only reads and writes in the
// same transaction. If you read in one transaction and write in another, call Check in both, and commit
// the first one too.
func (f Table) Check(ctx context.Context, tx *sql.Tx, resource string, t client.Token) error {
	s, err := f.statements()
	if err != nil {
		return err
	}
	if err := checkArguments(resource, t); err != nil {
		return err
	}
	res, err := tx.ExecContext(ctx, s.update, resource, t)
	if f.Dialect == MySQL {
		// The statement has stored the greater token and locked the row. Reading it shows which
		// token that is.
		var seen client.Token
		if err == nil {
			seen, err = s.readToken(ctx, tx, resource)
		}
		if err == nil && t < seen {
			return &StaleError{Resource: resource, Token: t, Seen: seen}
		}
	} else if err = Changed(res, err); errors.Is(err, ErrStale) {
		seen, err := s.readToken(ctx, tx, resource)
		if err != nil {
			seen = 0 // the token is stale in any case; only the details are missing
		}
		return &StaleError{Resource: resource, Token: t, Seen: seen}
	}
	if err != nil {
		return fmt.Errorf("check fencing token of %s: %w", resource, err)
	}
	return nil
}

// Statement returns the SQL statement that Check executes, for programs that do not use
// database/sql. Its parameters are the resource and the token. If it changes no row, the token is
// stale.
//
// That is different with MySQL, where the number of changed rows does not tell. There, read the
// token of the resource with SELECT ... FOR UPDATE afterwards. If it is greater than yours, yours
// is stale.
//
// Statement panics if the Dialect or the Name is invalid.
func (f Table) Statement() string {
	s, err := f.statements()
	if err != nil {
		panic(err)
	}
	return s.update
}

// statements has the SQL for one Table.
type statements struct{ create, update, read string }

func (f Table) statements() (statements, error) {
	name := f.Name
	if name == "" {
		name = defaultTable
	}
	if !isTableName(name) {
		return statements{}, fmt.Errorf("%w: the name %q of the fence table must have letters, digits and underscores, optionally after a schema and a dot", client.ErrInvalid, name)
	}
	// The alias f names the existing row, also if the name of the table has a schema.
	const insert, upsert = "INSERT INTO %s AS f (resource, token) VALUES (%s) ",
		"ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE f.token <= excluded.token"
	switch f.Dialect {
	case Postgres:
		return statements{
			create: fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %s (resource text COLLATE "C" PRIMARY KEY, token bigint NOT NULL)`, name),
			update: fmt.Sprintf(insert+upsert, name, "$1, $2"),
			read:   fmt.Sprintf("SELECT token FROM %s WHERE resource = $1", name),
		}, nil
	case SQLite:
		return statements{
			create: fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (resource text NOT NULL PRIMARY KEY, token integer NOT NULL) WITHOUT ROWID", name),
			update: fmt.Sprintf(insert+upsert, name, "?, ?"),
			read:   fmt.Sprintf("SELECT token FROM %s WHERE resource = ?", name),
		}, nil
	case MySQL:
		// VALUES() works in MySQL and MariaDB. Its replacement since MySQL 8.0.20, a row alias,
		// does not work in MariaDB.
		return statements{
			create: fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (resource varbinary(%d) PRIMARY KEY, token bigint NOT NULL) ENGINE = InnoDB", name, maxResource),
			update: fmt.Sprintf("INSERT INTO %s (resource, token) VALUES (?, ?) ON DUPLICATE KEY UPDATE token = GREATEST(token, VALUES(token))", name),
			read:   fmt.Sprintf("SELECT token FROM %s WHERE resource = ? FOR UPDATE", name),
		}, nil
	default:
		return statements{}, fmt.Errorf("%w: the fence table has the unknown dialect %d", client.ErrInvalid, f.Dialect)
	}
}

// readToken returns the greatest token of the resource.
func (s statements) readToken(ctx context.Context, tx *sql.Tx, resource string) (client.Token, error) {
	var seen uint64
	err := tx.QueryRowContext(ctx, s.read, resource).Scan(&seen)
	return client.Token(seen), err
}

// checkArguments refuses values that the database would refuse or change. An error of the database
// could end the transaction, and a truncated name would stand for another resource.
func checkArguments(resource string, t client.Token) error {
	switch {
	case resource == "" || len(resource) > maxResource:
		return fmt.Errorf("%w: the name of the resource has %d bytes, not 1 to %d", client.ErrInvalid, len(resource), maxResource)
	case !utf8.ValidString(resource) || strings.ContainsRune(resource, 0):
		return fmt.Errorf("%w: the name %q of the resource has a NUL character, or is not UTF-8", client.ErrInvalid, resource)
	case t == 0:
		return fmt.Errorf("%s: %w", resource, ErrNoToken)
	case t > math.MaxInt64:
		return fmt.Errorf("%w: the fencing token %s is greater than 2^63-1", client.ErrInvalid, t)
	}
	return nil
}

// isTableName reports whether name is an identifier, optionally after a schema and a dot. The
// statements contain it without quotes.
func isTableName(name string) bool {
	schema, table, hasSchema := strings.Cut(name, ".")
	return isIdentifier(schema) && (!hasSchema || isIdentifier(table))
}

func isIdentifier(s string) bool {
	for i, c := range []byte(s) {
		letter := c == '_' || 'a' <= c|0x20 && c|0x20 <= 'z'
		if !letter && (i == 0 || c < '0' || c > '9') {
			return false
		}
	}
	return s != "" && len(s) <= maxIdentifier
}
