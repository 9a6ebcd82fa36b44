"""Fencing for databases with a DB-API driver.

A process can be paused after it has acquired a lock, lose the lock, and then continue and write. Only the database can
refuse that write. It remembers the greatest fencing token that it has seen, and compares it with the token of each
write in one atomic step. Use `changed` for one UPDATE that depends on no earlier read. Use a `Table` if you read and
then write, or change several rows.

Only exclusive holds have a token. Shared locks and permits have the token 0, which means none.
"""

from __future__ import annotations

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
_PQTRANS_IDLE = 0  # libpq's status of a connection without a transaction


class Cursor(Protocol):
    """The part of a DB-API cursor that this module uses."""

    @property
    def rowcount(self) -> int:
        """Return the number of rows that the last statement changed, or -1 if it is not known."""

    def execute(self, statement: Any, parameters: Any = ..., /) -> object:
        """Execute a statement."""

    def fetchall(self) -> Any:
        """Return the rows of the last statement."""


def changed(cursor: Cursor) -> None:
    """Check the result of an UPDATE that compares the token with a column of the same row.

        cursor.execute("UPDATE orders SET state = %s, fence = %s WHERE id = %s AND fence <= %s",
                       (state, hold.token, order, hold.token))
        fence.changed(cursor)

    This is not enough if the new values come from an earlier read, because a former holder can still write between
    that read and the UPDATE. Present the token before you read: with `Table.check`, or with an UPDATE like this one
    that sets only the column fence.

    Declare the column as BIGINT NOT NULL DEFAULT 0. If it were NULL, the condition would never be true. MySQL drivers
    need the client flag FOUND_ROWS, because they do not count rows that already have the new values otherwise.

    Raises StaleToken if the UPDATE changed no row, which includes that the row does not exist. Raises coordd.Error if
    the driver does not know how many rows were changed. Roll the transaction back after either.
    """
    if _rowcount(cursor) == 0:
        raise StaleToken("no row was changed: the fencing token is stale, or the row does not exist; roll back")


class Table:
    """Checks tokens in a database transaction. Use it to read and then write, or to change several rows.

    It keeps the greatest token of each resource in a table of its own. The table and the statements are those of the
    Go package client/fence, so programs in both languages can guard the same data.

    `dialect` is "postgres" (psycopg, psycopg2), "sqlite" (sqlite3) or "mysql" (PyMySQL, mysqlclient; also for MariaDB).
    `name` is the name of the table, which may begin with a schema and a dot. Other values raise ValueError.

    `check` locks the row of its resource until the transaction ends. If a process is paused at this point, others wait
    for it even if it has lost its lock. Let the database end such transactions: PostgreSQL with
    idle_in_transaction_session_timeout, MySQL with wait_timeout. The databases also differ as follows:

    - PostgreSQL: use the isolation level READ COMMITTED, which is the default. With a higher one, `check` fails with
      SQLSTATE 40001 if another transaction has checked the same resource since this one began.
    - SQLite: `check` locks the whole database for writing. Call it first, or begin with BEGIN IMMEDIATE.
    - MySQL: the storage engine must be InnoDB. No automatic test covers this dialect.
    """

    def __init__(self, dialect: Dialect, name: str = "coord_fence") -> None:
        """Validate the arguments. This does not use the database."""
        if not _TABLE_NAME.fullmatch(name):  # the statements contain the name without quotes
            raise ValueError(
                f"the name {name!r} of the fence table must have 1 to 63 letters, digits and underscores, "
                "optionally after a schema and a dot"
            )
        self._dialect = dialect
        self._sql = _statements(dialect, name)

    def create(self, cursor: Cursor) -> None:
        """Create the table if it does not exist. The caller commits.

        The table has the columns resource, which is the primary key, and token, a 64-bit integer. Several processes
        may create it at the same time. MySQL commits the open transaction when it creates a table.
        """
        _execute(cursor, self._sql.create)

    def check(self, cursor: Cursor, resource: str, token: int) -> None:
        """Raise StaleToken if a greater token was checked for the resource in a committed transaction.

        Call it before anything else in the transaction, commit only if it returns, and roll back after any exception.
        It protects only writes in the same transaction. With sqlite3 and psycopg it therefore raises coordd.Error in
        autocommit mode unless you have begun a transaction; with MySQL you have to make sure of that yourself.

        `resource` is any name of 1 to 256 bytes, for example that of the lock. Raises ValueError for another name and
        for the token 0. Errors of the driver pass through.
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
        if _has_no_transaction(cursor):
            raise Error(
                f"check fencing token of {resource}: the connection is in autocommit mode, so the check protects "
                "no later write; begin a transaction first"
            )

    def _read(self, cursor: Cursor, resource: str) -> int:
        _execute(cursor, self._sql.read, (resource,))
        rows = cursor.fetchall()
        if not rows:
            raise Error(f"check fencing token of {resource}: its row was deleted meanwhile; roll back and try again")
        return int(rows[0]["token"] if isinstance(rows[0], Mapping) else rows[0][0])


class _Statements(NamedTuple):
    create: str
    update: str
    read: str


def _statements(dialect: str, name: str) -> _Statements:
    create = f"CREATE TABLE IF NOT EXISTS {name}"
    # The alias f names the existing row, also if the name of the table has a schema.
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
    raise ValueError(f"the fence table has the unknown dialect {dialect!r}: use 'postgres', 'sqlite' or 'mysql'")


def _check_arguments(resource: str, token: int) -> None:
    """Refuse values that the database would refuse or change. A truncated name would stand for another resource."""
    if not isinstance(resource, str):
        raise TypeError(f"the name of the resource must be a str, not {type(resource).__name__}")
    if not isinstance(token, int) or isinstance(token, bool):
        raise TypeError(f"the fencing token must be an int, such as hold.token, not {type(token).__name__}")
    size = len(resource.encode())
    if not 1 <= size <= _MAX_RESOURCE:
        raise ValueError(f"the name of the resource has {size} bytes, not 1 to {_MAX_RESOURCE}")
    if "\0" in resource:
        raise ValueError(f"the name {resource!r} of the resource has a NUL character")
    if token == 0:
        raise ValueError(f"{resource}: no fencing token: shared locks and permits have none; use an exclusive lock")
    if not 0 < token <= _MAX_TOKEN:
        raise ValueError(f"the fencing token {token} is not between 1 and 2^63-1")


def _execute(cursor: Cursor, statement: str, parameters: tuple[object, ...] = ()) -> None:
    result = cursor.execute(statement, parameters)
    if inspect.isawaitable(result):  # the statement has not run, and rowcount is that of an earlier one
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("a fence table needs a DB-API cursor, not an asynchronous one; use fence.changed with that")


def _rowcount(cursor: Cursor) -> int:
    count = cursor.rowcount
    if not isinstance(count, int) or count < 0:
        raise Error(
            f"the driver does not say how many rows were changed (rowcount is {count}), so the fencing token may be "
            "stale; roll back, and pass the cursor that has just executed the statement"
        )
    return count


def _has_no_transaction(cursor: Cursor) -> bool:
    """Report whether sqlite3 or psycopg says that no transaction is open. DB-API itself has no way to ask."""
    connection = getattr(cursor, "connection", None)
    if getattr(connection, "in_transaction", None) is False:
        return True
    return getattr(getattr(connection, "info", None), "transaction_status", None) == _PQTRANS_IDLE


def _stale(resource: str, token: int, seen: int) -> StaleToken:
    message = f"{resource}: stale fencing token {token}: {seen} was seen; the lock has a new holder, so roll back"
    return StaleToken(message, resource=resource, token=token, seen=seen)
