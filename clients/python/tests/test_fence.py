"""Tests of coordd.fence with SQLite and a real PostgreSQL."""

import contextlib
import os
import re
import sqlite3
from pathlib import Path
from types import SimpleNamespace

import pytest

import postgres
from coordd import Error, StaleToken, fence
from support import Job, until

GO_SOURCE = Path(__file__).resolve().parents[3] / "client" / "fence" / "table.go"


@pytest.fixture(scope="module")
def postgres_server():
    reason = postgres.missing()
    if reason:
        (pytest.fail if os.environ.get("CI") else pytest.skip)(reason)
    with postgres.server() as connect:
        yield connect


@pytest.fixture
def pg(postgres_server):
    """Return a function that opens a connection to an empty PostgreSQL database."""
    with contextlib.ExitStack() as stack:
        def connect(**options):
            return stack.enter_context(contextlib.closing(postgres_server(**options)))

        with connect() as connection:
            connection.cursor().execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        yield connect


@pytest.fixture(params=["sqlite", "postgres"])
def db(request, tmp_path):
    """Return a connection to a database that has a fence table."""
    if request.param == "sqlite":
        connection = sqlite3.connect(tmp_path / "db")
        request.addfinalizer(connection.close)
    else:
        connection = request.getfixturevalue("pg")()
    table = fence.Table(request.param)
    cursor = connection.cursor()
    table.create(cursor)
    connection.commit()
    return SimpleNamespace(dialect=request.param, connection=connection, cursor=cursor, table=table)


def commit(db, resource, token):
    with db.connection:
        db.table.check(db.cursor, resource, token)


def test_table_refuses_only_smaller_tokens_of_the_same_resource(db):
    for token in 7, 7, 9:
        commit(db, "disk", token)
    commit(db, "Disk", 1)
    with pytest.raises(StaleToken, match=r"disk: stale fencing token 8 \(highest seen: 9\)") as caught:
        commit(db, "disk", 8)
    assert (caught.value.resource, caught.value.token, caught.value.seen) == ("disk", 8, 9)


def test_tokens_keep_all_their_bits(db):
    commit(db, "disk", 2**63 - 1)
    with pytest.raises(StaleToken):
        commit(db, "disk", 2**63 - 2)


def test_a_check_that_was_rolled_back_does_not_count(db):
    db.table.check(db.cursor, "disk", 9)
    db.connection.rollback()
    commit(db, "disk", 1)
    db.cursor.execute("SELECT resource, token FROM coord_fence")
    assert db.cursor.fetchall() == [("disk", 1)]


def test_creating_the_table_again_keeps_the_tokens(db):
    commit(db, "disk", 9)
    db.table.create(db.cursor)
    with pytest.raises(StaleToken):
        commit(db, "disk", 8)


@pytest.mark.parametrize("resource", ["o'brien; --", "100% ? %s $1", "é" * 128])
def test_the_resource_is_stored_as_it_is(db, resource):
    commit(db, resource, 1)
    db.cursor.execute("SELECT resource FROM coord_fence")
    assert db.cursor.fetchall() == [(resource,)]


def test_a_table_in_a_schema(db):
    db.table = fence.Table(db.dialect, {"sqlite": "main", "postgres": "public"}[db.dialect] + ".tokens_2")
    db.table.create(db.cursor)
    db.connection.commit()
    commit(db, "disk", 2)
    with pytest.raises(StaleToken):
        commit(db, "disk", 1)


def test_a_check_outside_a_transaction_is_an_error(db):
    if db.dialect == "sqlite":
        db.connection.isolation_level = None
    else:
        db.connection.autocommit = True
    with pytest.raises(Error, match="begin a transaction"):
        db.table.check(db.cursor, "disk", 1)
    db.cursor.execute("BEGIN")
    db.table.check(db.cursor, "disk", 1)


def test_changed(db):
    db.cursor.execute("CREATE TABLE orders (id integer, state text, fence bigint NOT NULL DEFAULT 0)")
    db.cursor.execute("INSERT INTO orders (id) VALUES (1)")
    update = "UPDATE orders SET state = ?, fence = ? WHERE id = ? AND fence <= ?"

    def write(order, state, token):
        db.cursor.execute(update if db.dialect == "sqlite" else update.replace("?", "%s"), (state, token, order, token))
        fence.changed(db.cursor)

    write(1, "paid", 5)
    write(1, "paid", 5)
    for order, token in (1, 4), (2, 6):
        with pytest.raises(StaleToken):
            write(order, "late", token)
    db.cursor.execute("SELECT state, fence FROM orders")
    assert db.cursor.fetchall() == [("paid", 5)]


def test_an_unknown_rowcount_is_an_error(db):
    with pytest.raises(Error, match="rowcount is -1") as caught:
        fence.changed(db.connection.cursor())
    assert not isinstance(caught.value, StaleToken)
    with pytest.raises(Error, match="rowcount is -1"):
        db.table.check(SimpleNamespace(execute=db.cursor.execute, rowcount=-1), "disk", 1)


def test_the_token_of_an_earlier_hold_is_stale(db, client, name):
    with client.lock(name) as first:
        commit(db, name, first.token)
    with client.lock(name) as second:
        commit(db, name, second.token)
    with pytest.raises(StaleToken):
        commit(db, name, first.token)


def wait_for_blocked_statement(pg):
    cursor = pg().cursor()

    def blocked():
        cursor.execute("SELECT count(*) FROM pg_locks WHERE NOT granted")
        return cursor.fetchone()[0]

    until(blocked)


def test_postgres_makes_a_smaller_token_wait_for_an_open_transaction(pg):
    from psycopg2.extras import RealDictCursor

    table, first, second = fence.Table("postgres"), pg(), pg(cursor_factory=RealDictCursor)
    table.create(first.cursor())
    first.commit()
    table.check(first.cursor(), "disk", 9)
    late = Job(table.check, second.cursor(), "disk", 8)
    wait_for_blocked_statement(pg)
    first.commit()
    with pytest.raises(StaleToken, match="highest seen: 9"):
        late.result()


def test_postgres_lets_two_clients_create_the_table_at_once(pg):
    table, first, second = fence.Table("postgres"), pg(), pg()
    table.create(first.cursor())
    creating = Job(table.create, second.cursor())
    wait_for_blocked_statement(pg)
    first.commit()
    creating.result()
    table.check(second.cursor(), "disk", 1)


class RecordingCursor:
    """Answers as if the greatest token were 9, and no row had changed."""

    rowcount = 0

    def __init__(self):
        self.statements = []

    def execute(self, statement, parameters):
        self.statements.append(statement)

    def fetchall(self):
        return [(9,)]


def test_mysql_decides_by_the_stored_token_and_not_by_the_rowcount():
    table = fence.Table("mysql")
    table.check(RecordingCursor(), "disk", 9)
    with pytest.raises(StaleToken):
        table.check(RecordingCursor(), "disk", 8)


@pytest.mark.parametrize("code, kind", [(1305, Error), (2013, OSError)], ids=["autocommit", "another error"])
def test_mysql_is_asked_for_its_transaction_with_a_savepoint(code, kind):
    def execute(statement, _):
        if statement.startswith("RELEASE SAVEPOINT"):
            raise OSError(code, "from the driver")

    with pytest.raises(kind):
        fence.Table("mysql").check(SimpleNamespace(execute=execute, fetchall=lambda: [(9,)]), "disk", 9)


@pytest.mark.parametrize("dialect", ["postgres", "sqlite", "mysql"])
def test_the_statements_are_those_of_the_go_client(dialect):
    table, cursor = fence.Table(dialect), RecordingCursor()
    table.create(cursor)
    with pytest.raises(StaleToken):
        table.check(cursor, "disk", 8)

    source = GO_SOURCE.read_text(encoding="utf-8")
    upsert = "".join(re.search(r'insert, upsert = "(.*)",\s*"(.*)"', source).groups())
    branch = re.search(rf"case {dialect}:.*?}}, nil", source, re.I | re.S).group()
    branch = branch.replace("insert+upsert", '"' + upsert.replace("(%s)", "(?, ?)") + '"')
    expected = [sql for _, sql in re.findall(r'Sprintf\((["`])(.*?)\1', branch)]
    assert len(expected) == len(cursor.statements) == 3
    for go, python in zip(expected, cursor.statements):
        go = go.replace("%s", "coord_fence").replace("%d", "256").replace("$1", "?")
        assert go in python.replace("%s", "?")


@pytest.mark.parametrize("resource, token, error", [
    ("disk", 0, ValueError), ("disk", -1, ValueError), ("disk", 2**63, ValueError),
    ("disk", 1.0, TypeError), ("disk", "1", TypeError), ("disk", True, TypeError), ("disk", None, TypeError),
    ("", 1, ValueError), ("é" * 129, 1, ValueError), ("a\0b", 1, ValueError), ("\ud800", 1, ValueError),
    (b"disk", 1, TypeError),
], ids=lambda value: ascii(value)[:20])
def test_bad_arguments_do_not_reach_the_database(resource, token, error):
    cursor = RecordingCursor()
    with pytest.raises(error):
        fence.Table("sqlite").check(cursor, resource, token)
    assert cursor.statements == []


@pytest.mark.parametrize("table", ["", "1a", "a b", "a;b", "a\n", "a.", ".a", "a.b.c", '"a"', "é", "a" * 64, "a%s"])
def test_bad_table_names_are_refused(table):
    with pytest.raises(ValueError, match="letters, digits and underscores"):
        fence.Table("sqlite", table)


def test_an_unknown_dialect_is_refused():
    with pytest.raises(ValueError, match="use 'postgres', 'sqlite' or 'mysql'"):
        fence.Table("oracle")


def test_an_asynchronous_cursor_is_refused():
    async def execute(statement, parameters):
        pytest.fail("the statement was awaited")

    with pytest.raises(TypeError, match="asynchronous"):
        fence.Table("postgres").check(SimpleNamespace(execute=execute, rowcount=1), "disk", 1)
