"""Ways to write a transaction. Each inserts two rows with the number of its job; `db.execute` runs a statement."""

import contextlib
import logging
import traceback

row = "INSERT INTO ledger VALUES ({})".format
log = logging.Logger("idioms", logging.CRITICAL)


def rollback(db, job):
    try:
        db.execute(row(job))
        db.execute(row(job))
        db.commit()
    except Exception:
        traceback.format_exc(limit=1)
        db.rollback()
        raise


def commit_in_else(db, job):
    db.execute("BEGIN")
    try:
        db.execute(row(job))
        db.execute(row(job))
    except (Exception, KeyError):
        db.execute("ROLLBACK")
        raise
    else:
        db.commit()


def commit_afterwards(db, job):
    db.execute("BEGIN")
    try:
        for _ in range(2):
            db.execute(row(job))
    except BaseException:
        db.rollback()
        raise
    db.execute("COMMIT")


def rollback_in_finally(db, job):
    committed = False
    try:
        no_handler(db, job)
        committed = True
    finally:
        if not committed:
            db.rollback()


def optional_step(db, job):
    try:
        db.execute(row(job))
        try:
            log.info("a metric")
        except Exception:
            pass
        db.execute(row(job))
        db.commit()
    except KeyError:
        raise
    except Exception as error:
        if db:
            with contextlib.suppress(Exception):
                db.rollback()
        raise RuntimeError("the transaction failed") from error


def failing(db, job):
    try:
        db.execute(row(job))
        if job < 0:  # the loss may arrive while this error is being handled
            raise KeyError
        db.execute(row(job))
        db.commit()
    except KeyError as error:
        str(error)
        db.rollback()
    except Exception:
        db.rollback()


@contextlib.contextmanager
def managed(db):
    db.execute("BEGIN")
    try:
        yield
        db.commit()
    except Exception:
        db.rollback()
        raise


def context_manager(db, job):
    with managed(db):
        db.execute(row(job))
        db.execute(row(job))


def two_rollbacks(db, job):
    try:
        context_manager(db, job)
    except Exception as error:
        db.rollback()
        record_failure(db, error and job)


def block(db, job):
    with db.transaction():
        db.execute(row(job))
        db.execute(row(job))


def exit_stack(db, job):
    with contextlib.ExitStack() as stack:
        stack.enter_context(db.transaction())
        db.execute(row(job))
        db.execute(row(job))


def logs_errors(db, job):
    with db.transaction():
        try:
            db.execute(row(job))
            db.execute(row(job))
        except Exception:
            log.exception("failed")


def record_failure(db, job):
    """Write a third row, which must not happen without the hold."""
    db.execute(row(job))
    db.commit()


def records_failure(db, job):
    try:
        block(db, job)
    except Exception:
        record_failure(db, job)


def undoes_and_records(db, job):
    try:
        no_handler(db, job)
    except Exception:
        db.rollback()
        record_failure(db, job)


def caller_records_failure(db, job):
    try:
        optional_step(db, job)
    except Exception:
        record_failure(db, job)


def no_handler(db, job):
    db.execute(row(job))
    db.execute(row(job))
    db.commit()


def narrow_except(db, job):
    try:
        no_handler(db, job)
    except OSError:
        db.rollback()
        raise


def undoes_elsewhere(db, job):
    def undo():
        db.rollback()

    try:
        no_handler(db, job)
    except Exception:
        undo()
        raise


async def async_block(db, job):
    async with db.transaction():
        await db.execute(row(job))
        await db.execute(row(job))


async def async_rollback(db, job):
    try:
        await db.execute(row(job))
        await db.execute(row(job))
        await db.commit()
    except Exception:
        await db.rollback()
        await db.execute(row(job))
        await db.commit()


SAFE = [
    rollback, commit_in_else, commit_afterwards, rollback_in_finally, optional_step, failing, context_manager, block,
    two_rollbacks, exit_stack, logs_errors, records_failure, undoes_and_records, caller_records_failure,
]
UNSAFE = [no_handler, narrow_except, undoes_elsewhere]  # the manual lists these
