"""The sweep of losses, with psycopg, SQLAlchemy and Django on PostgreSQL."""

import contextlib
import threading
from types import SimpleNamespace

import django
import psycopg
import pytest
import sqlalchemy
from django.conf import settings
from django.db import connections, models, transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import coordd
import idioms
import postgres
from support import Job, until
from sweep import event_loop, sweep
from test_force import expire

URL = "postgresql+psycopg://"


@pytest.fixture(scope="module")
def server():
    with postgres.server("psycopg") as connect:
        with connect() as db:
            db.execute("CREATE TABLE ledger (job int, id serial PRIMARY KEY); CREATE INDEX ON ledger (job)")
        yield connect


@pytest.fixture
def check(server, connect, aclient, monkeypatch):
    """Return a function that sweeps an idiom."""
    def check(idiom, db, *wait):
        assert next(sweep(aclient if wait else connect(ttl=3600), idiom, db, count, *wait), None) is None

    def count(job):
        return observer.execute("SELECT FROM ledger WHERE job = %s", [job]).rowcount

    monkeypatch.setattr("coordd.sync._interrupt._CLEANUP_TIME", 0)  # as on a stalled machine
    with server(autocommit=True) as observer:
        yield check


@pytest.mark.parametrize("idiom", [idioms.rollback, idioms.records_failure, idioms.commit_in_else])
def test_psycopg(server, check, idiom):
    with contextlib.closing(server(autocommit=idiom is not idioms.rollback)) as db:
        check(idiom, db)


@pytest.mark.parametrize("idiom", [idioms.async_block, idioms.async_rollback])
def test_psycopg_with_asyncio(server, check, idiom):
    with event_loop() as wait:
        db = wait(psycopg.AsyncConnection.connect(**server.keywords))
        check(idiom, db, wait)
        wait(db.close())


def test_a_slow_query_is_finished_and_rolled_back(server, client, name):
    def hold_up():
        until(lambda: other.execute("SELECT FROM pg_locks WHERE NOT granted").rowcount)
        expire(hold)
        threading.Event().wait(0.3)  # the driver wakes up ten times a second
        other.execute("SELECT pg_advisory_unlock(1)")

    with server(autocommit=True) as db, server(autocommit=True) as other:
        other.execute("SELECT pg_advisory_lock(1)")
        with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
            job = Job(hold_up)
            with db.transaction():
                db.execute("CREATE TABLE late ()")
                db.execute("SELECT pg_advisory_lock(1)")
        job.result()
        assert db.execute("SELECT to_regclass('late')").fetchone() == (None,)


def test_a_wait_for_notifications_is_interrupted(server, client, name):
    with server(autocommit=True) as db:
        with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
            Job(lambda: until(db.lock.locked) and expire(hold))
            list(db.notifies())
        db.execute("SELECT 1")


class Entry(orm.declarative_base()):
    __tablename__ = "ledger"
    id = orm.mapped_column(sqlalchemy.Integer, primary_key=True)
    job = orm.mapped_column(sqlalchemy.Integer)


def like_a_connection(session):
    return SimpleNamespace(
        execute=lambda statement: session.execute(sqlalchemy.text(statement)), transaction=session.begin,
        commit=session.commit, rollback=session.rollback)


def unit_of_work(session, job):
    with session.begin():
        session.add(Entry(job=job))
        session.flush()
        session.add(Entry(job=job))


@pytest.mark.parametrize(
    "idiom", [idioms.rollback, idioms.records_failure, idioms.exit_stack, idioms.commit_in_else, unit_of_work])
def test_sqlalchemy(server, check, idiom):
    engine = sqlalchemy.create_engine(URL, connect_args=server.keywords, pool_size=1, max_overflow=0)
    with orm.Session(engine) as session:
        check(idiom, session if idiom is unit_of_work else like_a_connection(session))
    engine.dispose()


def test_sqlalchemy_does_not_commit_after_an_expiry_during_its_flush(server, client, name):
    engine = sqlalchemy.create_engine(URL, connect_args=server.keywords)
    with orm.Session(engine) as session:
        sqlalchemy.event.listen(session, "after_flush", lambda *_: expire(hold))
        with pytest.raises(coordd.HoldLost), client.lock(name) as hold, session.begin():
            session.add(Entry(id=-1))
        assert not session.get(Entry, -1)
    engine.dispose()


@pytest.mark.parametrize("idiom", [idioms.async_block, idioms.async_rollback])
def test_sqlalchemy_with_asyncio(server, check, idiom):
    engine = create_async_engine(URL, connect_args=server.keywords, pool_size=1, max_overflow=0)
    with event_loop() as wait:
        check(idiom, like_a_connection(AsyncSession(engine)), wait)
        wait(engine.dispose())


def test_django(server, check, monkeypatch):
    settings.configure(DATABASES={"default": {
        "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "OPTIONS": server.keywords}})
    django.setup()

    class Row(models.Model):
        job = models.IntegerField()

        class Meta:
            app_label, db_table = "test", "ledger"

    def atomic(_, job):
        with transaction.atomic():
            Row.objects.create(job=job)
            with transaction.atomic():
                Row.objects.bulk_create([Row(job=job)])

    with contextlib.closing(connections["default"]) as db:
        db.inc_thread_sharing()  # the next transaction must use the worker's connection
        monkeypatch.setattr(connections, "_connections", SimpleNamespace(default=db))
        check(atomic, db)
