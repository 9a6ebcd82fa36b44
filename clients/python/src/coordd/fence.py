"""Fencing token checks for databases with a DB-API driver.

A process can lose its lock while it is paused, then resume and write. Only the database can reject that write. To
do so, it records the highest fencing token it has seen and checks each write against it atomically.

Use `changed` for a single UPDATE that does not depend on an earlier read. Use `Table` for transactions that read
before writing or that change several rows.

Only exclusive holds have a fencing token. For shared locks and semaphore permits, the token is 0.
"""

import inspect
import re
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, Protocol

from .errors import Error, StaleToken

__all__ = ["Cursor", "Dialect", "Table", "changed"]

Dialect = Literal["postgres", "sqlite", "mysql"]

_IDENTIFIER = r"[A-Za-z_][A-Za-z0-9_]{0,62}"  # PostgreSQL truncates longer identifiers
_TABLE_NAME = re.compile(rf"(?:{_IDENTIFIER}\.)?{_IDENTIFIER}")
_MAX_RESOURCE = 256  # bytes, as in the name of a lock
_MAX_TOKEN = 2**63 - 1
_NO_SUCH_SAVEPOINT = 1305  # MySQL's error code
_PQTRANS_IDLE = 0  # libpq's status of a connection without a transaction


class Cursor(Protocol):
    """The part of a DB-API cursor that this module uses."""

    @property
    def rowcount(self) -> int:
        """The number of rows that the last statement changed, or -1 if it is not known."""

    def execute(self, statement: Any, parameters: Any = ..., /) -> object:
        """Execute a statement."""

    def fetchall(self) -> Any:
        """Return the rows of the last statement."""


def changed(cursor: Cursor) -> None:
    """Check the result of an UPDATE that is guarded by a fencing token column.

        cursor.execute("UPDATE orders SET state = %s, fence = %s WHERE id = %s AND fence <= %s",
                       (state, hold.token, order, hold.token))
        fence.changed(cursor)

    This check is not sufficient if the new values depend on an earlier read. A previous holder could write between
    the read and the UPDATE. To prevent this, record the token before reading, either with `Table.check` or with a
    similar UPDATE that sets only the `fence` column.

    Declare the column as BIGINT NOT NULL DEFAULT 0, because the condition never matches NULL. With MySQL, set the
    FOUND_ROWS client flag so that rows are counted even if their values do not change.

    Raises StaleToken if no row was updated, including when the row does not exist. Raises coordd.Error if the
    driver does not report a row count. In either case, roll back the transaction.
    """
    if _rowcount(cursor) == 0:
        raise StaleToken("no row was changed: the fencing token is stale, or the row does not exist; roll back")


class Table:
    """Checks fencing tokens in transactions that read before writing or that change several rows.

    The highest token for each resource is stored in a dedicated table. The Go package client/fence uses the same
    schema and statements, so Go and Python programs can protect the same data.

    `dialect` is "postgres" (psycopg, psycopg2), "sqlite" (sqlite3) or "mysql" (PyMySQL, mysqlclient; also for
    MariaDB). `name` is the table name, optionally qualified with a schema. Invalid values raise ValueError.

    `check` locks the resource's row until the transaction ends. If a process pauses mid-transaction, it blocks
    other writers even after losing its lock. Configure the database to abort idle transactions, using
    idle_in_transaction_session_timeout in PostgreSQL or wait_timeout in MySQL.

    - PostgreSQL: use the default isolation level, READ COMMITTED. At higher levels, `check` fails with SQLSTATE
      40001 if another transaction has checked the same resource since this one began.
    - SQLite: `check` takes a write lock on the whole database. Call it first, or use BEGIN IMMEDIATE.
    - MySQL: the storage engine must be InnoDB. This dialect is not covered by automated tests.
    """

    def __init__(self, dialect: Dialect, name: str = "coord_fence") -> None:
        """Validate the arguments without accessing the database."""
        if not _TABLE_NAME.fullmatch(name):  # the statements contain the name without quotes
            raise ValueError(
                f"fence table name {name!r} must be 1 to 63 letters, digits and underscores, "
                "optionally qualified with a schema"
            )
        self._dialect = dialect
        self._sql = _statements(dialect, name)

    def create(self, cursor: Cursor) -> None:
        """Create the table if it does not exist. The caller must commit.

        The table has two columns: `resource` (the primary key) and `token` (a 64-bit integer). It is safe to call
        this from several processes concurrently. In MySQL, creating a table implicitly commits the open
        transaction.
        """
        _execute(cursor, self._sql.create)

    def check(self, cursor: Cursor, resource: str, token: int) -> None:
        """Record the token, or raise StaleToken if a higher token has been committed for the resource.

        Call this first in the transaction. Commit only if it returns, and roll back after any exception. The check
        protects only writes in the same transaction. In autocommit mode, it raises coordd.Error unless you have begun
        a transaction.

        `resource` is any name of 1 to 256 bytes, typically the lock name. Raises ValueError if the name is invalid
        or the token is 0. Driver exceptions propagate unchanged.
        """
        _check_arguments(resource, token)
        _execute(cursor, self._sql.update, (resource, token))
        if self._dialect == "mysql":
            # The statement has stored the greater token and locked the row, but its count does not say which that is.
            seen = self._read(cursor, resource)
            if token < seen:
                raise _stale(resource, token, seen)
        elif _rowcount(cursor) == 0:
            raise _stale(resource, token, self._read(cursor, resource))
        if _loses_savepoint(cursor) if self._dialect == "mysql" else _has_no_transaction(cursor):
            raise Error(
                f"check fencing token of {resource}: the connection is in autocommit mode, so the check cannot protect "
                "later writes; begin a transaction first"
            )

    def _read(self, cursor: Cursor, resource: str) -> int:
        _execute(cursor, self._sql.read, (resource,))
        rows = cursor.fetchall()
        if not rows:
            raise Error(f"check fencing token of {resource}: its row was deleted concurrently; roll back and retry")
        return int(rows[0]["token"] if isinstance(rows[0], Mapping) else rows[0][0])


class _Statements(NamedTuple):
    create: str
    update: str
    read: str


def _statements(dialect: str, name: str) -> _Statements:
    create = f"CREATE TABLE IF NOT EXISTS {name}"
    # The alias f refers to the existing row, even if the table name is qualified with a schema.
    insert = f"INSERT INTO {name} AS f (resource, token) VALUES"
    upsert = "ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE f.token <= excluded.token"
    read = f"SELECT token FROM {name} WHERE resource ="
    if dialect == "postgres":
        create += ' (resource text COLLATE "C" PRIMARY KEY, token bigint NOT NULL)'
        # PostgreSQL reports an error if another client creates the table at the same time. The second attempt then
        # finds the table. It runs in the server, because an error would end the transaction of the caller.
        conflict = "unique_violation OR duplicate_table OR duplicate_object"
        return _Statements(
            f"DO $$ BEGIN {create}; EXCEPTION WHEN {conflict} THEN {create}; END $$",
            f"{insert} (%s, %s) {upsert}",
            f"{read} %s",
        )
    if dialect == "sqlite":
        return _Statements(
            f"{create} (resource text NOT NULL PRIMARY KEY, token integer NOT NULL) WITHOUT ROWID",
            f"{insert} (?, ?) {upsert}",
            f"{read} ?",
        )
    if dialect == "mysql":
        # VALUES() works in MySQL and MariaDB. Its replacement since MySQL 8.0.20, a row alias, fails in MariaDB.
        return _Statements(
            f"{create} (resource varbinary({_MAX_RESOURCE}) PRIMARY KEY, token bigint NOT NULL) ENGINE = InnoDB",
            f"INSERT INTO {name} (resource, token) VALUES (%s, %s) "
            "ON DUPLICATE KEY UPDATE token = GREATEST(token, VALUES(token))",
            f"{read} %s FOR UPDATE",
        )
    raise ValueError(f"unknown SQL dialect {dialect!r}: use 'postgres', 'sqlite' or 'mysql'")


def _check_arguments(resource: str, token: int) -> None:
    """Refuse values that the database would refuse or change. A truncated name would stand for another resource."""
    if not isinstance(resource, str):
        raise TypeError(f"the resource name must be a str, not {type(resource).__name__}")
    if not isinstance(token, int) or isinstance(token, bool):
        raise TypeError(f"the fencing token must be an int, such as hold.token, not {type(token).__name__}")
    size = len(resource.encode())
    if not 1 <= size <= _MAX_RESOURCE:
        raise ValueError(f"the resource name is {size} bytes long (must be 1 to {_MAX_RESOURCE})")
    if "\0" in resource:
        raise ValueError(f"the resource name {resource!r} contains a NUL character")
    if token == 0:
        raise ValueError(f"{resource}: shared locks and permits have no fencing token; use an exclusive lock")
    if not 0 < token <= _MAX_TOKEN:
        raise ValueError(f"the fencing token {token} is not between 1 and 2^63-1")


def _execute(cursor: Cursor, statement: str, parameters: tuple[object, ...] = ()) -> None:
    result = cursor.execute(statement, parameters)
    if inspect.isawaitable(result):  # the statement has not run, and rowcount is that of an earlier one
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("a fence table needs a DB-API cursor, not an asynchronous one; use fence.changed instead")


def _rowcount(cursor: Cursor) -> int:
    count = cursor.rowcount
    if not isinstance(count, int) or count < 0:
        raise Error(
            f"the driver did not report how many rows were changed (rowcount is {count}), so the fencing token may be "
            "stale; roll back, and pass the cursor that has just executed the statement"
        )
    return count


def _has_no_transaction(cursor: Cursor) -> bool:
    """Report whether sqlite3 or psycopg says that no transaction is open. DB-API itself has no way to ask."""
    connection = getattr(cursor, "connection", None)
    if getattr(connection, "in_transaction", None) is False:
        return True
    return getattr(getattr(connection, "info", None), "transaction_status", None) == _PQTRANS_IDLE


def _loses_savepoint(cursor: Cursor) -> bool:
    """Report whether no transaction is open in MySQL, whose drivers share no way to ask."""
    _execute(cursor, "SAVEPOINT coord_fence")
    try:
        _execute(cursor, "RELEASE SAVEPOINT coord_fence")
    except Exception as error:
        if error.args[:1] != (_NO_SUCH_SAVEPOINT,):
            raise
        return True
    return False


def _stale(resource: str, token: int, seen: int) -> StaleToken:
    message = f"{resource}: stale fencing token {token} (highest seen: {seen}); the lock has a new holder, so roll back"
    return StaleToken(message, resource=resource, token=token, seen=seen)
