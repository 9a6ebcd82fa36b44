"""Transactions survive a loss. tests/libraries repeats the sweep with other database libraries."""

import contextlib
import sqlite3
import sys
import time
import types

import pytest

import coordd
import idioms
from support import BRIEF, lose, work
from sweep import sweep
from test_force import expire
from test_interrupt import in_finally, installed


class Connection(sqlite3.Connection):
    def transaction(self):
        return self


@pytest.fixture
def ledger(tmp_path, monkeypatch):
    """Yield a connection, and a function that counts the committed rows of a job."""
    monkeypatch.setattr("coordd.sync._interrupt._CLEANUP_TIME", 0)  # as on a stalled machine
    db, observer = (sqlite3.connect(tmp_path / "db", factory=Connection, check_same_thread=False) for _ in range(2))
    with contextlib.closing(db), contextlib.closing(observer):
        db.executescript("PRAGMA synchronous=OFF; PRAGMA journal_mode=WAL; CREATE TABLE ledger (job int)")
        yield db, lambda job: len(observer.execute("SELECT 1 FROM ledger WHERE job = ?", [job]).fetchall())


@pytest.mark.parametrize("idiom", idioms.SAFE)
def test_a_loss_at_any_line_is_safe(connect, ledger, idiom):
    assert next(sweep(connect(ttl=3600), idiom, *ledger), None) is None


@pytest.mark.parametrize("idiom", idioms.UNSAFE)
def test_the_sweep_finds_the_documented_partial_commits(connect, ledger, idiom):
    assert "(1, 2) rows" in next(sweep(connect(ttl=3600), idiom, *ledger))


def test_an_expiry_during_the_last_statement_prevents_the_commit(client, name, ledger):
    db, count = ledger
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        with db:
            db.execute(idioms.row(1))
            hold._grant.session.lose("the test wants it", over=True)
    assert count(1) == 0


def recorder(done, *methods):
    return types.SimpleNamespace(**{name: lambda *_, name=name: done.append(name) for name in methods})


def test_a_clause_runs_up_to_its_last_rollback(client, name):
    done = []
    app = types.SimpleNamespace(db=recorder(done, "commit", "rollback"))
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            expire(hold)
            work()
        except Exception as error:
            done.append(isinstance(error, Exception))
            app.db.rollback()
            time.sleep(BRIEF)
            for each in app.db, app.db:
                each.rollback()
            done.append("late")
    assert done == [False, "rollback", "rollback", "rollback"]


def failed_rollback(db, done, lose_hold):
    db.close()
    try:
        lose_hold()
    except Exception:
        db.rollback()


def other_branch(db, done, lose_hold):
    try:
        lose_hold()
    except Exception as error:
        db.rollback() if isinstance(error, sqlite3.Error) else done.append("failed")


@pytest.mark.parametrize("job", [failed_rollback, other_branch])
def test_no_failure_is_recorded_if_the_rollback_does_not_happen(client, name, ledger, job):
    done = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            job(ledger[0], done, lambda: lose(hold) or work())
        except Exception:
            done.append("failed")
    assert not done


def test_clauses_that_end_no_transaction_are_skipped(client, name):
    done = []
    release = recorder(done, "rollback", "run")

    def deploy():
        try:
            db = lose(hold) or work()
        except Exception:
            db.rollback()  # not assigned yet

    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            deploy()
        except Exception:
            release.rollback()
            release.run("rollback")
            for step in [release]:
                step.rollback()
    assert not done


def test_a_clause_for_all_exceptions_keeps_precedence_and_runs_to_its_end(client, name):
    done = []
    db = recorder(done, "commit", "rollback")
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        try:
            expire(hold)
            work()
        except Exception:
            db.rollback()
        except BaseException:
            db.rollback()
            done.append("closed")
            raise
    assert done == ["rollback", "closed"]


def test_a_rollback_runs_between_two_lost_blocks(client, name):
    done = []
    db = recorder(done, "commit", "rollback")
    with pytest.raises(coordd.HoldLost), client.lock(name) as outer:
        try:
            with client.lock(f"{name}/inner") as inner:
                in_finally(lambda: lose(inner) or lose(outer))
                work()
        except Exception:
            db.rollback()
            done.append("late")
    assert done == ["rollback"]


@pytest.mark.parametrize("over", [False, True])
def test_a_driver_is_interrupted_only_in_a_generator_that_supplies_its_rows(client, name, monkeypatch, over):
    monkeypatch.setitem(sys.modules, "driver", types.SimpleNamespace(apilevel="2.0"))
    query = installed("driver", """
        def query(session, over, listener, rows):
            session.lose("the test wants it", over=over)
            listener()
            list(rows)
    """)["query"]
    done = []
    with pytest.raises(coordd.HoldLost), client.lock(name) as hold:
        query(hold._grant.session, over, lambda: done.append(True), (work() for _ in range(1)))
    assert done
