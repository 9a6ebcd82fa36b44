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

// A Table checks fencing tokens inside a database transaction. Use it for transactions that read
// before they write, or that change several rows.
//
// The highest token for each resource is stored in a dedicated table, created by [Table.Create].
// Resource names are arbitrary; the lock name is a natural choice.
//
// Check locks the resource's row until the transaction ends. If a process stalls mid-transaction,
// other checks of that resource block. They remain blocked even after the stalled process loses its
// coordd lock. To limit the wait, configure the database to abort idle transactions. Use
// idle_in_transaction_session_timeout in PostgreSQL or wait_timeout in MySQL. SQLite has no equivalent
// setting.
//
// Each database has its own requirements:
//
//   - PostgreSQL: use the default READ COMMITTED isolation level. Under REPEATABLE READ or
//     SERIALIZABLE, Check fails with SQLSTATE 40001 if a concurrent transaction has checked the same
//     resource, regardless of the tokens.
//   - SQLite: Check takes the database's write lock. If that lock is in use, Check waits up to
//     busy_timeout and then fails with SQLITE_BUSY. It fails immediately if the database has changed
//     since the transaction's first read. To avoid that, call Check first or use BEGIN IMMEDIATE.
//   - MySQL: use the InnoDB storage engine. MySQL does not reliably report whether a write changed a
//     row. Check therefore reads the token back with a second statement. This package is tested only
//     against PostgreSQL and SQLite, so test this dialect against your own database.
type Table struct {
	Dialect Dialect
	Name    string // table name, optionally schema-qualified; defaults to coord_fence
}

// Create creates the table if it does not exist. The table has two columns: resource (the primary key)
// and token (a 64-bit integer).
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

// Check returns a [*StaleError] if a higher token has already been committed for the resource.
// Otherwise it records t. Call Check before anything else in tx, and roll back if it returns an error.
//
// The resource name must be 1 to 256 bytes long. Check returns [client.ErrInvalid] for an invalid name
// or token, and [ErrNoToken] if t is 0. Any other error comes from the database and means that the
// token was not checked. If that error is transient, retry the whole transaction.
//
// Check protects only the reads and writes in tx, which is why it does not accept a *sql.DB. If you
// read in one transaction and write in another, call Check in both and commit both.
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
		// The statement locked the row and kept the higher of the two tokens. Read the row back to see
		// which token was kept.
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

// Statement returns the SQL statement that Check executes, for programs that do not use database/sql.
// Its parameters are the resource and the token. If it affects no rows, the token is stale.
//
// With MySQL, the number of affected rows is not conclusive. Instead, read the stored token afterwards
// with SELECT ... FOR UPDATE. Your token is stale if the stored one is higher.
//
// Statement panics if Dialect or Name is invalid.
func (f Table) Statement() string {
	s, err := f.statements()
	if err != nil {
		panic(err)
	}
	return s.update
}

// statements contains the SQL for one Table.
type statements struct{ create, update, read string }

func (f Table) statements() (statements, error) {
	name := f.Name
	if name == "" {
		name = defaultTable
	}
	if !isTableName(name) {
		return statements{}, fmt.Errorf("%w: fence table name %q must consist of letters, digits and underscores, with an optional schema prefix", client.ErrInvalid, name)
	}
	// The alias f refers to the existing row, even if the table name is schema-qualified.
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
		return statements{}, fmt.Errorf("%w: unknown fence table dialect %d", client.ErrInvalid, f.Dialect)
	}
}

// readToken returns the highest token recorded for the resource.
func (s statements) readToken(ctx context.Context, tx *sql.Tx, resource string) (client.Token, error) {
	var seen uint64
	err := tx.QueryRowContext(ctx, s.read, resource).Scan(&seen)
	return client.Token(seen), err
}

// checkArguments rejects values that the database would reject or alter. A database error could abort
// the transaction, and a truncated name could collide with another resource.
func checkArguments(resource string, t client.Token) error {
	switch {
	case resource == "" || len(resource) > maxResource:
		return fmt.Errorf("%w: the resource name is %d bytes long (must be 1 to %d)", client.ErrInvalid, len(resource), maxResource)
	case !utf8.ValidString(resource) || strings.ContainsRune(resource, 0):
		return fmt.Errorf("%w: resource name %q contains a NUL character or is not valid UTF-8", client.ErrInvalid, resource)
	case t == 0:
		return fmt.Errorf("%s: %w", resource, ErrNoToken)
	case t > math.MaxInt64:
		return fmt.Errorf("%w: the fencing token %s is greater than 2^63-1", client.ErrInvalid, t)
	}
	return nil
}

// isTableName reports whether name is a plain or schema-qualified identifier, and therefore safe to
// use unquoted in SQL.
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
