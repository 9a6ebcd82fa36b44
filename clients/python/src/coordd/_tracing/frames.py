"""Tells which library a frame belongs to, and whether it is running cleanup code."""

from __future__ import annotations

import dis
import functools
import inspect
import os
import sys
from itertools import islice
from types import FrameType

from .._core.native import stack
from .bytecode import Rollback, analyse, rollbacks

_STANDARD_DIRECTORY = os.path.dirname(inspect.unwrap.__code__.co_filename)  # empty in a frozen executable
CONTEXT_METHODS = ("__enter__", "__exit__", "__aenter__", "__aexit__", "enter_context")

# These manage locks, and do no other work.
LOCKING_PACKAGES = (
    "threading", "queue", "logging", "asyncio", "gevent", "contextlib", "importlib", "weakref", "_weakrefset")

# These track the state of a connection or transaction, but are not PEP 249 drivers.
_DATABASE_MODULES = (
    "sqlalchemy", "django.db.backends", "django.db.transaction", "psycopg_pool", "asyncpg", "aiosqlite", "aiomysql")


def package(frame: FrameType) -> str:
    """Return the name of the frame's top-level package."""
    name = frame.f_globals.get("__name__")
    return str(name == "__main__" and frame.f_globals.get("__package__") or name).partition(".")[0]


def line_of(frame: FrameType) -> int:
    """Return the frame's current line. Python 3.9 does not update `f_lineno` in a frame that is no longer traced."""
    if sys.version_info < (3, 10) and frame.f_trace:
        return max(start for start in dis.findlinestarts(frame.f_code) if start[0] <= max(frame.f_lasti, 0))[1]
    return frame.f_lineno


def is_standard(frame: FrameType) -> bool:
    """Report whether the frame belongs to the standard library."""
    if not _STANDARD_DIRECTORY:
        return package(frame) in getattr(sys, "stdlib_module_names", ("concurrent", *LOCKING_PACKAGES))
    return _is_standard_file(frame.f_code.co_filename)


def is_installed(frame: FrameType) -> bool:
    """Report whether the frame may belong to an installed package or to generated code."""
    path = frame.f_code.co_filename
    return not _STANDARD_DIRECTORY or "-packages" in path or path.startswith("<")


def is_database(frame: FrameType) -> bool:
    """Report whether the frame belongs to a database library. psycopg's `notifies` is excluded: it waits forever."""
    return _is_database_module(str(frame.f_globals.get("__name__"))) and not (
        package(frame) == "psycopg" and any(each.f_code.co_name == "notifies" for each in islice(stack(frame), 3)))


def starts_commit(frame: FrameType) -> bool:
    """Report whether SQLAlchemy is about to commit, perhaps after a long flush. It expects any exception there."""
    return frame.f_code.co_name == "do_commit" and package(frame) == "sqlalchemy"


def handled_errors(outer: BaseException | None) -> list[BaseException]:
    """Return the exceptions that the caller has begun to handle since `outer`, the latest first."""
    errors: list[BaseException] = []
    error = sys.exc_info()[1]
    while error is not None and error is not outer and len(errors) < 100:
        errors.append(error)
        error = error.__context__
    return errors


def in_finally(frame: FrameType, block_line: int) -> bool:
    """Report whether the frame is in a `finally` clause, other than one around the block that starts on that line."""
    return any(line_of(frame) in lines and block_line not in lines for lines in analyse(frame.f_code).finally_clauses)


def rolls_back(frame: FrameType, block_line: int) -> bool:
    """Like `in_finally`, but for a clause that is rolling back a transaction or has yet to do so."""
    return any(line_of(frame) in clause.lines and block_line not in clause.lines and ends_transaction(frame, clause)
               for clause in rollbacks(frame.f_code))


def ends_transaction(frame: FrameType, clause: Rollback) -> bool:
    """Report whether the clause rolls back something that can also commit.

    Other `rollback` methods, such as that of a deployment, make compensating writes, which require the hold.
    """
    return clause.uses_sql or any(
        _can_commit(frame, *path) if path else "commit" in frame.f_code.co_names for path in clause.receivers)


def _can_commit(frame: FrameType, variable: str, *attributes: str) -> bool:
    variables = frame.f_locals if variable in frame.f_locals else frame.f_globals
    try:
        return hasattr(functools.reduce(getattr, attributes, variables[variable]), "commit")
    except Exception:  # the clause would fail in the same way
        return False


@functools.lru_cache(maxsize=1_024)
def _is_standard_file(path: str) -> bool:
    path = os.path.normpath(path)  # the first imports keep any `..` in the interpreter's path
    return path.startswith((os.path.normpath(_STANDARD_DIRECTORY) + os.sep, "<frozen ")) and "-packages" not in path


@functools.lru_cache(maxsize=1_024)
def _is_database_module(name: str) -> bool:
    members = getattr(sys.modules.get(name), "__dict__", {})
    # A module that imports `*` from a driver also has its `apilevel`.
    origin = str(getattr(members.get("connect"), "__module__", None) or name).partition(".")[0]
    is_driver = "apilevel" in members and origin.lstrip("_") == name.partition(".")[0]
    return is_driver or name in _DATABASE_MODULES or "." in name and _is_database_module(name.rpartition(".")[0])
